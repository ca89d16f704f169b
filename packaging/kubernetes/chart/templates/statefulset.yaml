{{- $name := include "quorate.name" . -}}
{{- $maintenance := .Values.maintenance.enabled -}}
{{- $secure := empty (.Values.secure).enabled | ternary list (list "server" "client-admin") -}}
{{- $persistence := .Values.persistence -}}
{{- if and $persistence.existingClaim (or (not $persistence.enabled) (gt (int .Values.replicaCount) 1)) }}
{{- fail (printf "persistence.existingClaim needs persistence.enabled and at most one replica, because servers cannot share a volume. For more, create claims named data-%s-0, data-%s-1 and so on" $name $name) }}
{{- end -}}
{{- if and $maintenance (not $persistence.enabled) }}
{{- fail "maintenance.enabled needs persistence.enabled: without volumes, replacing the pods deletes the data" }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "quorate.metadata" (dict "root" $) | nindent 2 }}
spec:
  serviceName: {{ $name }}-members
  # The servers read this number from the API, so changing it restarts none of them.
  replicas: {{ .Values.replicaCount }}
  # An ensemble is founded only when all of its pods run, so they cannot start one at a time.
  podManagementPolicy: Parallel
  updateStrategy: {{ .Values.updateStrategy | default (dict "type" "RollingUpdate") | toJson }}
  minReadySeconds: 10
  {{- with .Values.persistentVolumeClaimRetentionPolicy }}
  {{- if dig "enabled" true . }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: {{ .whenDeleted | default "Retain" }}
    {{- /* Size 0 only stops the ensemble, as before maintenance. */}}
    whenScaled: {{ empty $.Values.replicaCount | ternary "Retain" (.whenScaled | default "Retain") }}
  {{- end }}
  {{- end }}
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      {{- include "quorate.metadata" (dict "root" $ "isPod" true "labels" .Values.podLabels "annotations" .Values.podAnnotations) | nindent 6 }}
    spec:
      serviceAccountName: {{ include "quorate.serviceAccount" . | quote }}
      automountServiceAccountToken: true
      # Covers the preStop hook's maximum wait plus the server's shutdown.
      terminationGracePeriodSeconds: {{ if $maintenance }}10{{ else }}300{{ end }}
      {{- include "quorate.pod" . | nindent 6 }}
      {{- include "quorate.fields" (dict "from" .Values "indent" 6 "keys" (list "priorityClassName" "topologySpreadConstraints")) }}
      affinity: {{- include "quorate.affinity" . | nindent 8 }}
      {{- with .Values.initContainers }}
      initContainers: {{- tpl (toYaml .) $ | nindent 8 }}
      {{- end }}
      containers:
        - name: quorate
          {{- include "quorate.image" . | nindent 10 }}
          env: {{- include "quorate.variables" . | nindent 12 }}
          {{- if or .Values.extraEnvVarsCM .Values.extraEnvVarsSecret }}
          envFrom:
            {{- with .Values.extraEnvVarsCM }}
            - configMapRef: {name: {{ quote . }}}
            {{- end }}
            {{- with .Values.extraEnvVarsSecret }}
            - secretRef: {name: {{ quote . }}}
            {{- end }}
          {{- end }}
          {{- if $maintenance }}
          # The entrypoint still writes zoo.cfg. Without named ports, the pod gets no clients from the Service.
          args: {{ include "quorate.idle" . }}
          readinessProbe:
            exec:
              command: [test, -e, /conf/zoo.cfg]
            periodSeconds: 2
          {{- else }}
          # An image from before --join rejects the option. It would ignore the variable, and start standalone.
          args: [quorate, serve, /conf/zoo.cfg, --join, $(QUORATE_JOIN)]
          ports:
            {{- if not $secure }}
            - {name: client, containerPort: 2181}
            {{- end }}
            {{- if include "quorate.hasTlsPort" . }}
            - {name: client-tls, containerPort: 3181}
            {{- end }}
            - {name: quorum, containerPort: 2888}
            - {name: election, containerPort: 3888}
            - {name: admin, containerPort: 8080}
            {{- if .Values.metrics.enabled }}
            - {name: metrics, containerPort: 7000}
            {{- end }}
          {{- if .Values.startupProbe.enabled }}
          {{- include "quorate.probe" (dict "name" "startupProbe" "command" "health" "values" .Values.startupProbe "defaults" (dict "timeoutSeconds" 5)) }}
          {{- end }}
          # Restarts a server that is hung. A server without a quorum still passes this probe.
          {{- include "quorate.probe" (dict "name" "livenessProbe" "command" "health" "values" .Values.livenessProbe "defaults" (dict "timeoutSeconds" 5)) }}
          # Only a synchronised voter is ready. Clients are routed to such servers, and rolling updates wait for them.
          {{- include "quorate.probe" (dict "name" "readinessProbe" "command" "ready" "values" .Values.readinessProbe "defaults" (dict "timeoutSeconds" 5 "periodSeconds" 5 "failureThreshold" 2)) }}
          lifecycle:
            preStop:
              exec:
                command: [quorate, may-stop, --config, /conf/zoo.cfg, --wait, 280s]
          {{- end }}
          {{- include "quorate.containerSecurity" . | nindent 10 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: scratch, mountPath: /conf, subPath: conf}
            - {name: scratch, mountPath: /logs, subPath: logs}
            - {name: scratch, mountPath: /tmp, subPath: tmp}
            {{- range $kind, $tls := .Values.tls }}
            {{- if $tls.enabled }}
            - {name: {{ $kind }}-tls, mountPath: /tls/{{ $kind }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- range $secure }}
            - {name: secure-{{ . }}, mountPath: /tls/{{ . }}, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- tpl (toYaml .) $ | nindent 8 }}
        {{- end }}
      volumes:
        - name: scratch
          emptyDir: {}
        {{- if not $persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- else if $persistence.existingClaim }}
        - name: data
          persistentVolumeClaim: {claimName: {{ quote $persistence.existingClaim }}}
        {{- end }}
        {{- range $kind, $tls := .Values.tls }}
        {{- if $tls.enabled }}
        - name: {{ $kind }}-tls
          secret: {secretName: {{ quote $tls.existingSecret }}}
        {{- end }}
        {{- end }}
        {{- range $secure }}
        - name: secure-{{ . }}
          secret: {secretName: {{ $name }}-secure-{{ . }}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if and $persistence.enabled (not $persistence.existingClaim) }}
  {{- $existing := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "volumeClaimTemplates" (list dict) | first }}
  # Kubernetes does not let these change, so they lack the labels of the other objects.
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- include "quorate.fields" (dict "from" $persistence "indent" 8 "keys" (list "labels" "annotations")) }}
      spec: {{- include "quorate.claim" (dict "root" $ "persistence" $persistence "existing" $existing.spec) | nindent 8 }}
  {{- end }}

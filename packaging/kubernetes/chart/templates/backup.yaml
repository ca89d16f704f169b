{{- if .Values.backup.enabled }}
{{- $name := include "quorate.name" . }}
{{- $isSecure := not (empty (.Values.secure).enabled) }}
{{- $admins := list }}
{{- range until (max 1 .Values.replicaCount | int) }}
{{- $admins = append $admins (printf "%s-%d.%s-members:8080" $name . $name) }}
{{- end }}
{{- with .Values.backup }}
{{- $destination := .destination | default "/backup/quorate" }}
{{- $hasVolume := hasPrefix "/" $destination }}
{{- if and .persistence.existingClaim (not $hasVolume) }}
{{- fail "backup.persistence.existingClaim has no use with a backup.destination in object storage: unset one of them" }}
{{- end }}
{{- if and $hasVolume (not .persistence.existingClaim) }}
{{- $existing := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "%s-backup" $name) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-backup
  {{- include "quorate.metadata" (dict "root" $ "component" "backup" "annotations" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
spec: {{- include "quorate.claim" (dict "root" $ "persistence" .persistence "existing" $existing.spec) | nindent 2 }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-backup
  {{- include "quorate.metadata" (dict "root" $ "component" "backup") | nindent 2 }}
spec:
  # A destination has one writer, so the old pod must end before the new one starts.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: {{ $name }}-backup}
  template:
    metadata:
      {{- include "quorate.metadata" (dict "root" $ "component" "backup" "isPod" true "labels" .podLabels "annotations" .podAnnotations) | nindent 6 }}
    spec:
      {{- with .serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      {{- include "quorate.pod" $ | nindent 6 }}
      containers:
        - name: backup
          {{- include "quorate.image" $ | nindent 10 }}
          {{- if $.Values.maintenance.enabled }}
          command: {{ include "quorate.idle" $ }}
          {{- else }}
          command: [quorate, backup, $(BACKUP), --follow, --keep-for, {{ .keepFor }}, --admin, $(ADMIN)]
          {{- end }}
          env:
            # A directory, or an s3://, gs:// or az:// address.
            - {name: BACKUP, value: {{ include "quorate.literal" $destination }}}
            - name: ADMIN
              value: {{ join "," $admins }}
            - name: QUORATE_LOGIN
              valueFrom:
                secretKeyRef: {name: {{ include "quorate.loginSecret" $ }}, key: login}
            # For an online restore.
            - {name: SERVERS, value: {{ join "," $admins | replace ":8080" (ternary ":3181" ":2181" $isSecure) | quote }}}
            {{- if $isSecure }}
            - {name: QUORATE_PROFILE, value: /tls/client-admin}
            {{- end }}
            {{- if and $.Values.auth.client.enabled $.Values.auth.client.clientUser }}
            {{- include "quorate.clientUser" $.Values.auth.client | nindent 12 }}
            {{- end }}
          # The variables of docs/object-storage.md.
          envFrom:
            - secretRef: {name: {{ .existingSecret | default (printf "%s-backup-s3" $name) | quote }}, optional: {{ empty .existingSecret }}}
          {{- include "quorate.containerSecurity" $ | nindent 10 }}
          resources: {{- include "quorate.backupResources" $ | nindent 12 }}
          volumeMounts:
            {{- if $hasVolume }}
            - {name: backup, mountPath: /backup}
            {{- end }}
            # A snapshot for object storage is checked here before it is uploaded.
            - {name: scratch, mountPath: /tmp}
            {{- if $isSecure }}
            - {name: profile, mountPath: /tls/client-admin, readOnly: true}
            {{- end }}
      volumes:
        {{- if $isSecure }}
        - name: profile
          secret: {secretName: {{ $name }}-secure-client-admin}
        {{- end }}
        {{- if $hasVolume }}
        - name: backup
          persistentVolumeClaim: {claimName: {{ .persistence.existingClaim | default (printf "%s-backup" $name) | quote }}}
        {{- end }}
        - name: scratch
          emptyDir: {}
{{- end }}
{{- end }}

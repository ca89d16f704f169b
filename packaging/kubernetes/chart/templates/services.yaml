{{- $name := include "quorate.name" . -}}
{{- $service := .Values.service -}}
{{- if and $service.disableBaseClientPort (not (include "quorate.hasTlsPort" .)) }}
{{- fail "service.disableBaseClientPort leaves no port for clients: set tls.client.enabled too" }}
{{- end -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "quorate.metadata" (dict "root" $ "annotations" $service.annotations) | nindent 2 }}
spec:
  {{- include "quorate.fields" (dict "from" $service "indent" 2 "keys" (list "type" "clusterIP" "loadBalancerIP" "loadBalancerSourceRanges" "externalTrafficPolicy" "sessionAffinity")) }}
  selector: {app: {{ $name }}}
  ports:
    {{- if include "quorate.hasPlainPort" . }}
    - name: client
      port: {{ ($service.ports).client | default 2181 }}
      targetPort: client
      {{- with ($service.nodePorts).client }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
    {{- if include "quorate.hasTlsPort" . }}
    - name: client-tls
      port: {{ ($service.ports).tls | default 3181 }}
      targetPort: client-tls
      {{- with ($service.nodePorts).tls }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
---
# Gives each server a DNS name, such as {{ $name }}-0.{{ $name }}-members.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-members
  {{- include "quorate.metadata" (dict "root" $ "annotations" ($service.headless).annotations) | nindent 2 }}
spec:
  clusterIP: None
  # The servers must resolve each other's names to form a quorum, before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
    {{- if (.Values.secure).enabled }}
    - {name: client-tls, port: 3181}
    {{- else }}
    - {name: client, port: 2181}
    {{- end }}
    - {name: quorum, port: 2888}
    - {name: election, port: 3888}
    - {name: admin, port: 8080}
    {{- if .Values.metrics.enabled }}
    - {name: metrics, port: 7000}
    {{- end }}

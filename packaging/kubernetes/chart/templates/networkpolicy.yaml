{{- if .Values.networkPolicy.enabled }}
{{- $name := include "quorate.name" . -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  {{- include "quorate.metadata" (dict "root" $) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {app: {{ $name }}}
  policyTypes: [Ingress]
  ingress:
    # The servers reach all of each other's ports.
    - from:
        - podSelector:
            matchLabels: {app: {{ $name }}}
    - from:
        - podSelector:
            matchLabels: {app: {{ $name }}-backup}
      ports:
        - port: 8080
        # For an online restore.
        - port: {{ if (.Values.secure).enabled }}3181{{ else }}2181{{ end }}
    - ports:
        {{- if include "quorate.hasPlainPort" . }}
        - port: 2181
        {{- end }}
        {{- if include "quorate.hasTlsPort" . }}
        - port: 3181
        {{- end }}
      {{- if not .Values.networkPolicy.allowExternal }}
      from:
        - podSelector:
            matchLabels: {{ dict (printf "%s-client" $name) "true" | toJson }}
      {{- end }}
    {{- if .Values.metrics.enabled }}
    - ports:
        - port: 7000
    {{- end }}
    {{- with .Values.networkPolicy.extraIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}

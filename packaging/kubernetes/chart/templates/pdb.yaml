{{- if .Values.pdb.create }}
{{- $name := include "quorate.name" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "quorate.metadata" (dict "root" $) | nindent 2 }}
spec:
  {{- with .Values.pdb.minAvailable }}
  minAvailable: {{ . }}
  {{- else }}
  maxUnavailable: {{ .Values.pdb.maxUnavailable }}
  {{- end }}
  selector:
    matchLabels: {app: {{ $name }}}
{{- end }}

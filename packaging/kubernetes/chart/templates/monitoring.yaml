{{- $name := include "quorate.name" . -}}
{{- with .Values.metrics.serviceMonitor }}
{{- if .enabled }}
{{- if not $.Values.metrics.enabled }}
{{- fail "metrics.serviceMonitor.enabled needs metrics.enabled" }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  {{- include "quorate.fields" (dict "from" . "indent" 2 "keys" (list "namespace")) }}
  {{- include "quorate.metadata" (dict "root" $ "labels" .additionalLabels) | nindent 2 }}
spec:
  selector:
    matchLabels: {app: {{ $name }}}
  {{- if .namespace }}
  namespaceSelector:
    matchNames: [{{ quote $.Release.Namespace }}]
  {{- end }}
  endpoints:
    - port: metrics
      {{- include "quorate.fields" (dict "from" . "indent" 6 "keys" (list "interval" "scrapeTimeout" "honorLabels" "metricRelabelings")) }}
      # The labels that the alert rules and the dashboard expect.
      relabelings:
        - {targetLabel: job, replacement: quorate}
        - {targetLabel: ensemble, replacement: "{{ $.Release.Namespace }}/{{ $name }}"}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        {{- with .relabelings }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
{{- end }}
{{- with .Values.metrics.prometheusRule }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  {{- include "quorate.fields" (dict "from" . "indent" 2 "keys" (list "namespace")) }}
  {{- include "quorate.metadata" (dict "root" $ "labels" .additionalLabels) | nindent 2 }}
spec: {{- $.Files.Get "alerts.yml" | nindent 2 }}
{{- end }}
{{- end }}

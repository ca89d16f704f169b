{{- $name := include "quorate.name" . -}}
{{- $account := .Values.serviceAccount | default dict -}}
{{- if dig "create" true $account }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "quorate.serviceAccount" . | quote }}
  {{- include "quorate.metadata" (dict "root" $ "annotations" $account.annotations) | nindent 2 }}
{{- if hasKey $account "automountServiceAccountToken" }}
automountServiceAccountToken: {{ $account.automountServiceAccountToken }}
{{- end }}
{{- end }}
{{- if .Values.rbac.create }}
---
# The servers may read the number of their own replicas, and nothing else.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  {{- include "quorate.metadata" (dict "root" $) | nindent 2 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ $name }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  {{- include "quorate.metadata" (dict "root" $) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "quorate.serviceAccount" . | quote }}}
{{- end }}

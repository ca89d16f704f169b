{{- /* What `quorate init` writes, as Secrets. An upgrade keeps those that exist, and issues those that do not. */ -}}
{{- if (.Values.secure).enabled }}
{{- if or .Values.tls.client.enabled .Values.tls.quorum.enabled }}
{{- fail "secure.enabled issues its own certificates: unset tls.client.enabled and tls.quorum.enabled, or use only those" }}
{{- end }}
{{- $name := include "quorate.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $ca := (lookup "v1" "Secret" $namespace (printf "%s-secure-ca" $name)).data }}
{{- if not $ca }}
{{- if lookup "apps/v1" "StatefulSet" $namespace $name | dig "status" "replicas" 0 }}
{{- fail "running servers would reject those with new certificates: to turn secure.enabled on, or to replace its CAs, first stop the ensemble with replicaCount=0" }}
{{- end }}
{{- $ca = dict "login" (printf "super:%s" (randAlphaNum 32) | b64enc) }}
{{- range list "servers" "clients" }}
{{- $new := genCA (printf "Quorate %s %s" . (randAlphaNum 8)) 10950 }}
{{- $_ := merge $ca (dict (printf "%s.crt" .) (b64enc $new.Cert) (printf "%s.key" .) (b64enc $new.Key)) }}
{{- end }}
{{- end }}
{{- $secrets := dict "ca" $ca }}

{{- $hosts := list "localhost" }}
{{- range $host := list $name (printf "*.%s-members" $name) }}
{{- $hosts = concat $hosts (list $host (printf "%s.%s" $host $namespace) (printf "%s.%s.svc" $host $namespace) (printf "%s.%s.svc.cluster.local" $host $namespace)) }}
{{- end }}
{{- $members := list }}
{{- range until (max 1 .Values.replicaCount | int) }}
{{- $members = append $members (printf "%s-%d.%s-members:3181" $name . $name) }}
{{- end }}
{{- $holders := dict "server" (dict "by" "servers" "name" $name "ips" (list "127.0.0.1" "::1") "hosts" $hosts "files" (dict "clients-ca.crt" (get $ca "clients.crt"))) }}
{{- range append (.Values.secure.clients | default list) "admin" }}
{{- /* The commands in the pods must reach servers that are not ready, too. */}}
{{- $servers := eq . "admin" | ternary (join "," $members) (printf "%s.%s:%v" $name $namespace (($.Values.service.ports).tls | default 3181)) }}
{{- $_ := set $holders (printf "client-%s" .) (dict "by" "clients" "name" . "ips" list "hosts" list "files" (dict "servers" (b64enc $servers))) }}
{{- end }}
{{- range $suffix, $holder := $holders }}
{{- $data := (lookup "v1" "Secret" $namespace (printf "%s-secure-%s" $name $suffix)).data | default dict }}
{{- if ne (get $data "ca.crt") (get $ca "servers.crt") }}
{{- $issuer := buildCustomCert (get $ca (printf "%s.crt" $holder.by)) (get $ca (printf "%s.key" $holder.by)) }}
{{- $new := genSignedCert $holder.name $holder.ips $holder.hosts 730 $issuer }}
{{- $data = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) "ca.crt" (get $ca "servers.crt") }}
{{- end }}
{{- $_ := set $secrets $suffix (mergeOverwrite $data $holder.files) }}
{{- end }}

{{- range $suffix, $data := $secrets }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-secure-{{ $suffix }}
  {{- include "quorate.metadata" (dict "root" $) | nindent 2 }}
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}

{{- define "quorate.name" -}}
{{- $chart := .Values.nameOverride | default "quorate" -}}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (contains $chart .Release.Name)) -}}
{{- /* Kubernetes appends 11 characters to a StatefulSet's name for a label of at most 63. */ -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) -}}
{{- fail (printf "%q cannot name a StatefulSet and a Service: set fullnameOverride to at most 52 letters, digits and hyphens, starting with a letter" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "quorate.serviceAccount" -}}
{{- $account := .Values.serviceAccount | default dict -}}
{{- $account.name | default (ternary (include "quorate.name" .) "default" (dig "create" true $account)) -}}
{{- end -}}

{{- /*
The labels and annotations of an object or a pod. Takes `root`, and optionally `component`, `labels`, `annotations` and
`isPod`. Selectors use only the label `app`, because those of a StatefulSet and a Deployment cannot change.
*/ -}}
{{- define "quorate.metadata" -}}
{{- $root := .root -}}
{{- $component := .component | default "server" -}}
{{- $labels := dict "app.kubernetes.io/name" ($root.Values.nameOverride | default "quorate") "app.kubernetes.io/instance" $root.Release.Name "app.kubernetes.io/component" $component -}}
{{- /* On a pod, these would restart the servers when only the chart changes. */ -}}
{{- if not .isPod -}}
{{- $_ := set $labels "app.kubernetes.io/version" $root.Chart.AppVersion -}}
{{- $_ := set $labels "app.kubernetes.io/managed-by" $root.Release.Service -}}
{{- $_ := set $labels "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_") -}}
{{- end -}}
{{- $app := printf "%s%s" (include "quorate.name" $root) (ternary "-backup" "" (eq $component "backup")) -}}
labels: {{- mergeOverwrite $labels ($root.Values.commonLabels | default dict) (.labels | default dict) (dict "app" $app) | toYaml | nindent 2 }}
{{- with mergeOverwrite (dict) ($root.Values.commonAnnotations | default dict) (.annotations | default dict) }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- /* Copies those of `keys` that are set in `from`, each on a new line. */ -}}
{{- define "quorate.fields" -}}
{{- range $key := .keys }}
{{- with get ($.from | default dict) $key }}
{{- dict $key . | toYaml | nindent $.indent }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "quorate.image" -}}
{{- $image := .Values.image -}}
{{- $path := splitList "/" $image.repository -}}
{{- with .Values.global.imageRegistry | default $image.registry -}}
{{- $hasRegistry := and (rest $path) (regexMatch "[.:]|^localhost$" (first $path)) -}}
{{- $path = prepend (ternary (rest $path) $path (not (empty $hasRegistry))) . -}}
{{- end -}}
{{- $version := empty $image.digest | ternary (printf ":%s" ($image.tag | default .Chart.AppVersion)) (printf "@%s" $image.digest) -}}
image: {{ printf "%s%s" (join "/" $path) $version | quote }}
imagePullPolicy: {{ $image.pullPolicy }}
{{- end -}}

{{- /* The part of a pod's specification that the servers and the backup share. */ -}}
{{- define "quorate.pod" -}}
enableServiceLinks: false
{{- with .Values.podSecurityContext }}
{{- if dig "enabled" true . }}
securityContext: {{- omit . "enabled" | toYaml | nindent 2 }}
{{- end }}
{{- end }}
{{- with concat (.Values.global.imagePullSecrets | default list) (.Values.image.pullSecrets | default list) }}
imagePullSecrets:
  {{- range . }}
  - {{ kindIs "string" . | ternary (dict "name" .) . | toYaml }}
  {{- end }}
{{- end }}
{{- include "quorate.fields" (dict "from" .Values "indent" 0 "keys" (list "nodeSelector" "tolerations" "schedulerName" "hostAliases" "dnsPolicy" "dnsConfig")) }}
{{- end -}}

{{- define "quorate.containerSecurity" -}}
{{- $own := .Values.containerSecurityContext | default dict -}}
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
securityContext: {{- dig "enabled" true $own | ternary (mergeOverwrite $context (omit $own "enabled")) (dict) | toYaml | nindent 2 }}
{{- end -}}

{{- /*
The specification of a claim. Takes `root`, `persistence`, and `existing`, the specification that the cluster has. A
storage class cannot change, so a global one applies only to a new claim.
*/ -}}
{{- define "quorate.claim" -}}
{{- $class := (.root.Values.global).storageClass | default (.root.Values.global).defaultStorageClass -}}
{{- if and $class .existing -}}
{{- $class = hasKey .existing "storageClassName" | ternary (.existing.storageClassName | default "-") "" -}}
{{- end -}}
accessModes: {{ .persistence.accessModes | default (list "ReadWriteOnce") | toJson }}
{{- with .persistence.storageClass | default $class }}
storageClassName: {{ eq . "-" | ternary "" . | quote }}
{{- end }}
{{- include "quorate.fields" (dict "from" .persistence "indent" 0 "keys" (list "selector")) }}
resources:
  requests: {storage: {{ .persistence.size }}}
{{- end -}}

{{- /*
Whether two servers may share a node: `hard` or `soft`. An installed StatefulSet that allows it keeps doing so by default,
because its cluster may have too few nodes, or its volumes may be tied to one.
*/ -}}
{{- define "quorate.antiAffinity" -}}
{{- $name := include "quorate.name" . -}}
{{- $existing := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "template" dict -}}
{{- /* To grow volumes, the user deletes the StatefulSet and keeps its pods. */ -}}
{{- if and .Release.IsUpgrade (empty $existing) -}}
{{- $existing = lookup "v1" "Pod" .Release.Namespace (printf "%s-0" $name) -}}
{{- end -}}
{{- $required := dig "spec" "affinity" "podAntiAffinity" "requiredDuringSchedulingIgnoredDuringExecution" list $existing -}}
{{- .Values.podAntiAffinityPreset | default (ternary "hard" "soft" (or (empty $existing) (not (empty $required)))) -}}
{{- end -}}

{{- define "quorate.affinity" -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (dict "app" (include "quorate.name" .))) -}}
{{- $hard := dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) -}}
{{- $soft := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) -}}
{{- if not (hasKey $affinity "podAntiAffinity") -}}
{{- $_ := set $affinity "podAntiAffinity" (eq (include "quorate.antiAffinity" .) "hard" | ternary $hard $soft) -}}
{{- end -}}
{{- toYaml $affinity -}}
{{- end -}}

{{- /* A probe of the admin server. Takes `name`, `command`, `defaults` and the user's `values`. */ -}}
{{- define "quorate.probe" -}}
{{- $probe := mergeOverwrite .defaults (.values | default dict) -}}
{{- if dig "enabled" true $probe }}
{{- $_ := set $probe "httpGet" (dict "path" (printf "/commands/%s" .command) "port" "admin") }}
{{- dict .name (omit $probe "enabled") | toYaml | nindent 10 }}
{{- end }}
{{- end -}}

{{- /* The command of a container in maintenance mode. A first process ignores SIGTERM unless it has a handler. */ -}}
{{- define "quorate.idle" -}}
[bash, -c, 'trap "exit 0" TERM; echo "Maintenance mode: this pod runs nothing (docs/kubernetes-recovery.md)."; sleep infinity & wait']
{{- end -}}

{{- /* The backup's resources. Unless they name any memory, it requests the most that a server's tree may take. */ -}}
{{- define "quorate.backupResources" -}}
{{- $own := deepCopy (.Values.backup.resources | default dict) -}}
{{- $servers := .Values.resources | default dict -}}
{{- $memory := ($servers.limits).memory | default ($servers.requests).memory -}}
{{- if and $memory (not ($own.requests).memory) (not ($own.limits).memory) -}}
{{- $mib := get (dict "Mi" 1 "Gi" 1024 "M" 0.954 "G" 954) (regexReplaceAll "^[0-9.]+" (toString $memory) "") -}}
{{- if $mib -}}
{{- $memory = printf "%dMi" (mulf (regexFind "^[0-9.]+" $memory) $mib 0.7 | ceil | int) -}}
{{- end -}}
{{- $_ := set $own "requests" (merge (dict "memory" $memory) ($own.requests | default dict)) -}}
{{- end -}}
{{- toYaml $own -}}
{{- end -}}

{{- /* Each of these is empty if clients do not get that port. */ -}}
{{- define "quorate.hasTlsPort" -}}
{{- if or (.Values.secure).enabled .Values.tls.client.enabled }}true{{ end -}}
{{- end -}}
{{- define "quorate.hasPlainPort" -}}
{{- if not (or (.Values.secure).enabled .Values.service.disableBaseClientPort) }}true{{ end -}}
{{- end -}}

{{- /* The Secret with the super user. */ -}}
{{- define "quorate.loginSecret" -}}
{{- .Values.auth.existingSecret | default (printf "%s%s" (include "quorate.name" .) (empty (.Values.secure).enabled | ternary "" "-secure-ca")) | quote -}}
{{- end -}}

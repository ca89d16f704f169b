{{- /* The value of a variable. Kubernetes would expand $(NAME) in it, and takes $$ for $. */ -}}
{{- define "quorate.literal" -}}
{{- replace "$" "$$" . | quote -}}
{{- end -}}

{{- /* Helm reads a number as a float, and would print a large one with an exponent. */ -}}
{{- define "quorate.text" -}}
{{- kindIs "string" . | ternary . (toJson .) -}}
{{- end -}}

{{- /* The SASL user of the commands in a pod. Takes auth.client. */ -}}
{{- define "quorate.clientUser" -}}
- {name: ZOO_CLIENT_USER, value: {{ include "quorate.literal" .clientUser }}}
- name: ZOO_CLIENT_PASSWORD
  valueFrom:
    secretKeyRef: {name: {{ quote .existingSecret }}, key: client-password}
{{- end -}}

{{- /* The variables from which the image's entrypoint writes zoo.cfg (docs/installing.md#container-image). */ -}}
{{- define "quorate.variables" -}}
{{- $name := include "quorate.name" . -}}
- {name: QUORATE_JOIN, value: "{{ $name }}-{ordinal}.{{ $name }}-members"}
- {name: QUORATE_JOIN_SIZE, value: kubernetes}
# With these, a program that does not know --join refuses this zoo.cfg instead of serving alone.
{{- $guards := dict "ZOO_STANDALONE_ENABLED" "false" "ZOO_RECONFIG_ENABLED" "true" }}
{{- range .Values.extraEnvVars }}
{{- $_ := unset $guards .name }}
{{- end }}
{{- range $variable, $value := $guards }}
- {name: {{ $variable }}, value: {{ quote $value }}}
{{- end }}
# The super user, as super:PASSWORD.
- name: QUORATE_LOGIN
  valueFrom:
    secretKeyRef: {name: {{ include "quorate.loginSecret" . }}, key: login, optional: {{ empty .Values.auth.existingSecret }}}
# Keep snapshots and transaction logs on the same volume.
- {name: ZOO_DATA_LOG_DIR, value: /data}
- {name: ZOO_AUTOPURGE_PURGEINTERVAL, value: "{{ dig "purgeInterval" 24 (.Values.autopurge | default dict) | int }}"}
{{- with (.Values.autopurge).snapRetainCount }}
- {name: ZOO_AUTOPURGE_SNAPRETAINCOUNT, value: "{{ int . }}"}
{{- end }}
{{- range $key, $variable := dict "tickTime" "ZOO_TICK_TIME" "initLimit" "ZOO_INIT_LIMIT" "syncLimit" "ZOO_SYNC_LIMIT" "preAllocSize" "ZOO_PRE_ALLOC_SIZE" "snapCount" "ZOO_SNAPCOUNT" "maxClientCnxns" "ZOO_MAX_CLIENT_CNXNS" "maxSessionTimeout" "ZOO_MAX_SESSION_TIMEOUT" "fourlwCommandsWhitelist" "ZOO_4LW_COMMANDS_WHITELIST" "logLevel" "ZOO_LOG_LEVEL" "jvmFlags" "JVMFLAGS" }}
{{- if hasKey $.Values $key }}
- {name: {{ $variable }}, value: {{ get $.Values $key | include "quorate.text" | include "quorate.literal" }}}
{{- end }}
{{- end }}
# A pod's own DNS name may not resolve yet when it starts.
- {name: ZOO_LISTEN_ALLIPS_ENABLED, value: "true"}
{{- if .Values.metrics.enabled }}
- {name: ZOO_ENABLE_PROMETHEUS_METRICS, value: "true"}
{{- end }}
{{- with .Values.auth.client }}
{{- if .enabled }}
- {name: ZOO_ENABLE_AUTH, value: "true"}
- {name: ZOO_SERVER_USERS, value: {{ include "quorate.literal" .serverUsers }}}
- name: ZOO_SERVER_PASSWORDS
  valueFrom:
    secretKeyRef: {name: {{ quote .existingSecret }}, key: server-password}
{{- if .clientUser }}
{{ include "quorate.clientUser" . }}
- {name: CLIENT_JVMFLAGS, value: -Djava.security.auth.login.config=/conf/zoo_jaas.conf}
{{- end }}
{{- end }}
{{- end }}
{{- if .Values.auth.quorum.enabled }}
- {name: ZOO_ENABLE_QUORUM_AUTH, value: "true"}
- {name: ZOO_QUORUM_SERVER_USERS, value: quorum}
- {name: ZOO_QUORUM_LEARNER_USER, value: quorum}
{{- range list "ZOO_QUORUM_SERVER_PASSWORDS" "ZOO_QUORUM_LEARNER_PASSWORD" }}
- name: {{ . }}
  valueFrom:
    secretKeyRef: {name: {{ quote $.Values.auth.quorum.existingSecret }}, key: quorum-password}
{{- end }}
{{- end }}
{{- range $kind, $tls := .Values.tls }}
{{- if $tls.enabled }}
- {name: ZOO_TLS_{{ upper $kind }}_ENABLE, value: "true"}
- {name: ZOO_TLS_{{ upper $kind }}_KEYSTORE_FILE, value: /tls/{{ $kind }}/tls.crt}
- {name: ZOO_TLS_{{ upper $kind }}_TRUSTSTORE_FILE, value: /tls/{{ $kind }}/ca.crt}
{{- end }}
{{- end }}
{{- if .Values.tls.client.enabled }}
# The servers and their backup still use the plaintext ports.
- {name: ZOO_PORT_NUMBER, value: "2181"}
- {name: ZOO_TLS_CLIENT_AUTH, value: {{ .Values.tls.client.auth }}}
{{- end }}
{{- $config := deepCopy .Values.config }}
{{- if (.Values.secure).enabled }}
- {name: QUORATE_PROFILE, value: /tls/client-admin}
{{- $own := dict "secureClientPort" 3181 "sslQuorum" true "sslQuorumReloadCertFiles" true "admin.portUnification" true "admin.needClientAuth" true }}
{{- $_ := merge $own (dict "ssl.keyStore.location" "/tls/server/tls.crt" "ssl.trustStore.location" "/tls/server/clients-ca.crt") }}
{{- $_ := merge $own (dict "ssl.quorum.keyStore.location" "/tls/server/tls.crt" "ssl.quorum.trustStore.location" "/tls/server/ca.crt") }}
{{- $config = mergeOverwrite $own $config }}
{{- end }}
{{- if and .Values.tls.quorum.enabled (not (hasKey $config "sslQuorumReloadCertFiles")) }}
{{- $_ := set $config "sslQuorumReloadCertFiles" true }}
{{- end }}
{{- with $config }}
{{- $lines := list }}
{{- range $key, $value := . }}
{{- $text := include "quorate.text" $value | replace "\\" "\\\\" }}
{{- $lines = append $lines (printf "%s=%s" $key $text) }}
{{- end }}
- {name: QUORATE_CONFIG, value: {{ include "quorate.literal" (join "\n" $lines) }}}
{{- end }}
{{- with .Values.extraEnvVars }}
{{ toYaml . }}
{{- end }}
{{- end -}}

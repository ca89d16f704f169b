# shellcheck shell=bash disable=SC2034,SC2154
# Sourced by the entrypoint: what each variable means.

# Variables that end up in zoo.cfg or in the JAAS file. ZOO_CFG_* does too.
config_variables=(
    ZOO_SERVERS ZOO_PORT_NUMBER ZOO_PORT ZOO_PEER_TYPE ZOO_STANDALONE_ENABLED ZOO_RECONFIG_ENABLED ZOO_LISTEN_ALLIPS_ENABLED
    ZOO_TICK_TIME ZOO_INIT_LIMIT ZOO_SYNC_LIMIT ZOO_MAX_CNXNS ZOO_MAX_CLIENT_CNXNS ZOO_MAX_SESSION_TIMEOUT
    ZOO_AUTOPURGE_{PURGEINTERVAL,INTERVAL,SNAPRETAINCOUNT,RETAIN_COUNT} ZOO_PRE_ALLOC_SIZE ZOO_SNAPCOUNT
    ZOO_4LW_COMMANDS_WHITELIST ZOO_ADMINSERVER_ENABLED ZOO_ENABLE_ADMIN_SERVER ZOO_ADMIN_SERVER_{ADDRESS,PORT_NUMBER}
    ZOO_ENABLE_PROMETHEUS_METRICS ZOO_PROMETHEUS_METRICS_PORT_NUMBER ZOO_FIPS_MODE
    ZOO_ENABLE_AUTH ZOO_SERVER_{USERS,PASSWORDS} ZOO_CLIENT_{USER,PASSWORD}
    ZOO_ENABLE_QUORUM_AUTH ZOO_QUORUM_SERVER_{USERS,PASSWORDS} ZOO_QUORUM_LEARNER_{USER,PASSWORD}
    ZOO_TLS_{CLIENT,QUORUM}_ENABLE ZOO_TLS_PORT_NUMBER ZOO_TLS_CLIENT_AUTH ZOO_TLS_QUORUM_CLIENT_AUTH
    ZOO_TLS_{CLIENT,QUORUM}_{KEYSTORE,TRUSTSTORE}_{FILE,TYPE,PASSWORD}
    QUORATE_JOIN QUORATE_JOIN_SIZE QUORATE_CONFIG
)
# Variables that apply with any zoo.cfg.
other_variables=(
    ZOO_MY_ID ZOO_SERVER_ID ZOO_{CONF,DATA,DATA_LOG,LOG}_DIR ZOO_LOG_FILE ZOO_LOG_LEVEL ZOO_LOG4J_PROP ZOO_HC_TIMEOUT
    ZOO_DATADIR_AUTOCREATE_DISABLE ZOO_HEAP_SIZE JVMFLAGS ALLOW_ANONYMOUS_LOGIN ALLOW_EMPTY_PASSWORD
)

# NAME_FILE names a file that holds the value of NAME.
read_variable_files() {
    local name file
    for name in "${config_variables[@]}" "${other_variables[@]}"; do
        file=${name}_FILE
        if [[ -n ${!file-} ]]; then
            [[ -r ${!file} && ! -d ${!file} ]] || refuse "$file: cannot read ${!file}"
            export "$name=$(<"${!file}")"
        fi
        unset "$file"
    done
}

# Kubernetes sets these for a Service whose name starts with `zoo`.
is_service_link() { [[ $1 =~ _SERVICE_(HOST|PORT)|_PORT_[0-9]+_(TCP|UDP) || ${!1} == tcp://* ]]; }

config_variables_in_use() {
    local name names=()
    for name in "${config_variables[@]}" "${!ZOO_CFG_@}"; do
        [[ -z ${!name-} ]] || is_service_link "$name" || names+=("$name")
    done
    echo "${names[*]}"
}

check_variable_names() {
    local name security='AUTH|TLS|SSL|SASL|JAAS|KERBEROS|KRB|PASS|USER|LOGIN|ANONYMOUS|KEY|TRUST|CERT|SECUR|SECRET|ACL|DIGEST|SUPER|FIPS|CRYPT'
    for name in "${!ZOO_@}"; do
        if [[ " ${config_variables[*]} ${other_variables[*]} " == *" $name "* || $name == ZOO_CFG_?* ]] || is_service_link "$name"; then
            continue
        elif [[ ${name^^} =~ $security && $name != ZOO_DAEMON_USER ]]; then
            refuse "$name is unknown and looks like a security setting; correct its name or unset it (docs/installing.md lists the variables)"
        fi
        warn "$name is unknown and has no effect"
    done
    [[ -z ${ZOO_HEAP_SIZE-} ]] || warn 'ZOO_HEAP_SIZE has no effect, because there is no JVM'
    for name in ALLOW_ANONYMOUS_LOGIN ALLOW_EMPTY_PASSWORD; do
        if [[ -n ${!name-} ]] && ! is_on "$name" && ! is_on ZOO_ENABLE_AUTH; then
            refuse "$name is off, but so is ZOO_ENABLE_AUTH; turn one of them on"
        fi
    done
}

# Whether a boolean variable is on. A value that is neither on nor off is refused.
is_on() {
    local value=${!1-}
    case ${value,,} in
        yes | true | 1) return 0 ;;
        no | false | 0 | '') return 1 ;;
        *) refuse "$1 is '$value'; expected yes, true, 1, no, false or 0" ;;
    esac
}

# variable RESULT NAME...: assigns the first of these variables that is set, and its name to $chosen.
variable() {
    local result=$1 name
    shift
    chosen=''
    for name in "$@"; do
        if [[ -z ${!name-} ]] || is_service_link "$name"; then
            continue
        elif [[ -z $chosen ]]; then
            chosen=$name
        elif [[ ${!name} != "${!chosen}" ]]; then
            warn "$name has no effect, because $chosen is set"
        fi
    done
    printf -v "$result" %s "${chosen:+${!chosen}}"
}

# setting KEY DEFAULT NAME...: adds a line to zoo.cfg, unless it would be empty.
setting() {
    local key=$1 default=$2 value
    variable value "${@:3}"
    value=${value:-$default}
    [[ $value != *[$'\n\r']* ]] || refuse "$chosen contains a line break"
    [[ -z $value ]] || settings+=("$key=${value//\\/\\\\}")
}

# switch KEY DEFAULT NAME...: the same for a boolean.
switch() {
    local key=$1 value=$2 ignored
    variable ignored "${@:3}"
    if [[ -n $chosen ]]; then
        if is_on "$chosen"; then value=true; else value=false; fi
    fi
    [[ -z $value ]] || settings+=("$key=$value")
}

# feature SWITCH NAME...: whether SWITCH is on. If it is off, warns of the variables that depend on it.
feature() {
    local name unused=()
    ! is_on "$1" || return 0
    for name in "${@:2}"; do
        [[ -z ${!name-} ]] || unused+=("$name")
    done
    [[ ${#unused[@]} -eq 0 ]] || warn "$1 is off, so these variables have no effect: ${unused[*]}"
    return 1
}

require() {
    local name
    for name in "${@:2}"; do
        [[ -n ${!name-} ]] || refuse "$1 is on, but $name is not set"
    done
}

set_log_level() {
    local level
    variable level ZOO_LOG_LEVEL ZOO_LOG4J_PROP
    [[ ${level^^} != *FILE* ]] || warn "$chosen: the log goes to standard output, not to a file"
    level=${level%%,*}
    case ${level,,} in
        '') return ;;
        all) level=trace ;;
        fatal) level=error ;;
        trace | debug | info | warn | error | off) ;;
        *) refuse "$chosen: unknown log level '$level'; expected TRACE, DEBUG, INFO, WARN, ERROR or OFF" ;;
    esac
    export RUST_LOG=${RUST_LOG:-${level,,}}
}

# tls_stores KEY_PREFIX VARIABLE_PREFIX
tls_stores() {
    local store
    require "$2_ENABLE" "$2_KEYSTORE_FILE"
    for store in keyStore trustStore; do
        setting "$1.$store.location" '' "$2_${store^^}_FILE"
        setting "$1.$store.type" '' "$2_${store^^}_TYPE"
        setting "$1.$store.password" '' "$2_${store^^}_PASSWORD"
    done
}

# jaas_section NAME OPTION VALUE...
jaas_section() {
    local value
    jaas_text+="$1 {"$'\n    org.apache.zookeeper.server.auth.DigestLoginModule required'
    shift
    while [[ $# -gt 0 ]]; do
        value=${2//\\/\\\\}
        jaas_text+=$'\n'"    $1=\"${value//\"/\\\"}\""
        shift 2
    done
    jaas_text+=$';\n};\n'
}

# jaas_users SECTION USERS_VARIABLE PASSWORDS_VARIABLE
jaas_users() {
    local users passwords options=() i
    read -r -d '' -a users <<<"${!2//[,;]/ }" || :
    read -r -d '' -a passwords <<<"${!3//[,;]/ }" || :
    [[ ${#users[@]} -eq ${#passwords[@]} ]] ||
        refuse "$2 has ${#users[@]} entries, but $3 has ${#passwords[@]}; commas, semicolons and spaces separate entries"
    for i in "${!users[@]}"; do
        options+=("user_${users[i]}" "${passwords[i]}")
    done
    jaas_section "$1" "${options[@]}"
}

security_settings() {
    switch fips-mode '' ZOO_FIPS_MODE
    if feature ZOO_TLS_CLIENT_ENABLE ZOO_TLS_CLIENT_{KEYSTORE,TRUSTSTORE}_FILE; then
        setting secureClientPort 3181 ZOO_TLS_PORT_NUMBER
        setting ssl.clientAuth need ZOO_TLS_CLIENT_AUTH
        tls_stores ssl ZOO_TLS_CLIENT
    fi
    if feature ZOO_TLS_QUORUM_ENABLE ZOO_TLS_QUORUM_{KEYSTORE,TRUSTSTORE}_FILE; then
        settings+=(sslQuorum=true)
        setting ssl.quorum.clientAuth need ZOO_TLS_QUORUM_CLIENT_AUTH
        tls_stores ssl.quorum ZOO_TLS_QUORUM
    fi
    jaas_text=''
    if feature ZOO_ENABLE_AUTH ZOO_SERVER_{USERS,PASSWORDS} ZOO_CLIENT_{USER,PASSWORD}; then
        require ZOO_ENABLE_AUTH ZOO_SERVER_{USERS,PASSWORDS}
        # Bitnami's image keeps anonymous clients out with an ACL on the root znode, which it sets at the first start. Requiring
        # authentication does not depend on that start, and also covers znodes with open ACLs.
        settings+=(authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider sessionRequireClientSASLAuth=true)
        jaas_users Server ZOO_SERVER_USERS ZOO_SERVER_PASSWORDS
        [[ -z ${ZOO_CLIENT_USER-} ]] || jaas_section Client username "$ZOO_CLIENT_USER" password "${ZOO_CLIENT_PASSWORD-}"
    fi
    if feature ZOO_ENABLE_QUORUM_AUTH ZOO_QUORUM_SERVER_{USERS,PASSWORDS} ZOO_QUORUM_LEARNER_{USER,PASSWORD}; then
        require ZOO_ENABLE_QUORUM_AUTH ZOO_QUORUM_SERVER_{USERS,PASSWORDS} ZOO_QUORUM_LEARNER_{USER,PASSWORD}
        settings+=(quorum.auth.{enableSasl,learnerRequireSasl,serverRequireSasl}"=true")
        jaas_users QuorumServer ZOO_QUORUM_SERVER_USERS ZOO_QUORUM_SERVER_PASSWORDS
        jaas_section QuorumLearner username "$ZOO_QUORUM_LEARNER_USER" password "$ZOO_QUORUM_LEARNER_PASSWORD"
    fi
    [[ -z $jaas_text ]] || settings+=("java.security.auth.login.config=$jaas")

    # `quorate members` authenticates with QUORATE_LOGIN, so one secret configures both the server and the command.
    if [[ ${QUORATE_LOGIN-} == super:?* && "${JVMFLAGS-} ${SERVER_JVMFLAGS-}" != *superDigest* ]]; then
        local bytes
        bytes=$(printf %s "$QUORATE_LOGIN" | sha1sum | sed 's/ .*//; s/../\\x&/g')
        settings+=("DigestAuthenticationProvider.superDigest=super:$(printf %b "$bytes" | base64)")
    fi
}

# Sets the arrays `settings` and `extra`, which come before and after the members in zoo.cfg, and $jaas_text.
read_settings() {
    local name key
    settings=("dataDir=$ZOO_DATA_DIR" "dataLogDir=$ZOO_DATA_LOG_DIR")
    setting tickTime 2000 ZOO_TICK_TIME
    setting initLimit 5 ZOO_INIT_LIMIT
    setting syncLimit 2 ZOO_SYNC_LIMIT
    setting autopurge.snapRetainCount 3 ZOO_AUTOPURGE_SNAPRETAINCOUNT ZOO_AUTOPURGE_RETAIN_COUNT
    setting autopurge.purgeInterval 0 ZOO_AUTOPURGE_PURGEINTERVAL ZOO_AUTOPURGE_INTERVAL
    setting maxClientCnxns 60 ZOO_MAX_CLIENT_CNXNS
    if $joins; then
        setting quorate.join '' QUORATE_JOIN
        setting quorate.join.id '' ZOO_MY_ID ZOO_SERVER_ID
        ! is_on ZOO_STANDALONE_ENABLED || refuse 'ZOO_STANDALONE_ENABLED is on, but the server joins by itself; unset it'
        [[ -z ${ZOO_RECONFIG_ENABLED-} ]] || is_on ZOO_RECONFIG_ENABLED ||
            refuse 'ZOO_RECONFIG_ENABLED is off, but the server joins by itself; unset it'
        # With these, a program that does not know --join refuses this file instead of serving alone.
        settings+=(standaloneEnabled=false reconfigEnabled=true)
    else
        switch standaloneEnabled true ZOO_STANDALONE_ENABLED
    fi
    setting quorate.join.size '' QUORATE_JOIN_SIZE
    switch admin.enableServer true ZOO_ADMINSERVER_ENABLED ZOO_ENABLE_ADMIN_SERVER
    setting admin.serverAddress '' ZOO_ADMIN_SERVER_ADDRESS
    setting admin.serverPort '' ZOO_ADMIN_SERVER_PORT_NUMBER
    setting maxCnxns '' ZOO_MAX_CNXNS
    setting maxSessionTimeout '' ZOO_MAX_SESSION_TIMEOUT
    setting preAllocSize '' ZOO_PRE_ALLOC_SIZE
    setting snapCount '' ZOO_SNAPCOUNT
    setting peerType '' ZOO_PEER_TYPE
    $joins || switch reconfigEnabled '' ZOO_RECONFIG_ENABLED
    switch quorumListenOnAllIPs '' ZOO_LISTEN_ALLIPS_ENABLED
    if feature ZOO_ENABLE_PROMETHEUS_METRICS ZOO_PROMETHEUS_METRICS_PORT_NUMBER; then
        settings+=(metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider)
        setting metricsProvider.httpPort 7000 ZOO_PROMETHEUS_METRICS_PORT_NUMBER
    fi
    security_settings
    setting 4lw.commands.whitelist srvr,ruok,isro,mntr,conf ZOO_4LW_COMMANDS_WHITELIST

    # The last line of a key wins, so these override all of the above.
    for name in "${!ZOO_CFG_@}"; do
        key=${name#ZOO_CFG_}
        [[ $key == EXTRA ]] || setting "${key//_/.}" '' "$name"
    done
    read -r -d '' -a extra <<<"${ZOO_CFG_EXTRA-}" || :
    [[ -z ${QUORATE_CONFIG-} ]] || extra+=("$QUORATE_CONFIG")
}

# Sets the array `members`.
read_members() {
    local client_port stored=$ZOO_DATA_DIR/quorate/members
    variable client_port ZOO_PORT_NUMBER ZOO_PORT
    if ! $joins; then
        if [[ -z ${ZOO_SERVERS-} && -f $stored.cfg && $(grep -c '^server\.' "$stored.cfg") -gt 1 ]]; then
            refuse "this server has joined an ensemble, and must not serve alone; set QUORATE_JOIN, or set" \
                "ZOO_SERVERS to the lines in $stored.cfg (docs/installing.md, \"From QUORATE_JOIN to ZOO_SERVERS\")"
        fi
        parse_servers
        return
    fi
    # A member that adopts --join learns its ensemble from the server lines, and then stores it.
    if [[ -n ${ZOO_SERVERS-} && -e $ZOO_DATA_DIR/version-2/currentEpoch && ! -s $stored ]]; then
        parse_servers
        replace_wildcard_host
        return
    fi
    [[ -z ${ZOO_SERVERS-} ]] || warn 'ZOO_SERVERS has no effect, because the server joins by itself'
    members=()
    [[ -z $client_port ]] || settings+=("clientPort=$client_port")
}

# Users of the official image give each server the host 0.0.0.0 in its own line. A server that joins passes its lines on
# to others, so it gets its host from QUORATE_JOIN, and listens on all addresses as before.
replace_wildcard_host() {
    local i entry=${QUORATE_JOIN-}
    entry=${entry//\{ordinal\}/$((id - 1))} entry=${entry//\{id\}/$id}
    [[ $(cut -d , -f "$id" <<<"$entry") =~ ^\ *(\[.*\]|[^:\ ]+) ]] || return 0
    entry=${BASH_REMATCH[1]}
    for i in "${!members[@]}"; do
        [[ ${members[i]} =~ ^server\.$id=(0\.0\.0\.0|\[::\])(:.*) ]] || continue
        members[i]=server.$id=$entry${BASH_REMATCH[2]}
        settings+=(quorumListenOnAllIPs=true)
    done
}

# Sets the array `members` from ZOO_SERVERS and $client_port.
parse_servers() {
    local words word numbered=0 position=0
    read -r -d '' -a words <<<"${ZOO_SERVERS:-server.1=localhost:2888:3888;${client_port:-2181}}" || :
    [[ ${#words[@]} -gt 0 ]] || words=("server.1=localhost:2888:3888;${client_port:-2181}")
    if [[ ${words[0]} == *=* ]]; then
        # The official image's form: lines of zoo.cfg.
        for word in "${words[@]}"; do
            [[ $word == *=* ]] || refuse "ZOO_SERVERS: cannot parse '$word'; expected server.ID=HOST:2888:3888;2181"
        done
        members=("${words[@]}")
        [[ -z $client_port || ${words[*]} == *';'* ]] || settings+=("clientPort=$client_port")
        return
    fi
    # Bitnami's form: either every entry has an id, or the ids count from 1.
    members=()
    for word in ${ZOO_SERVERS//[,;]/ }; do
        [[ $word =~ ^([^=]+:[0-9]+:[0-9]+(:observer|:participant)?)(::([0-9]+))?$ ]] ||
            refuse "ZOO_SERVERS: cannot parse '$word'; expected HOST:2888:3888, HOST:2888:3888::ID or server.ID=HOST:2888:3888;2181"
        position=$((position + 1))
        [[ -z ${BASH_REMATCH[4]} ]] || numbered=$((numbered + 1))
        members+=("server.${BASH_REMATCH[4]:-$position}=${BASH_REMATCH[1]};${client_port:-2181}")
    done
    [[ $numbered -eq 0 || $numbered -eq $position ]] || refuse 'ZOO_SERVERS: either every entry or none must end in ::ID'
}

# shellcheck shell=bash disable=SC2154
# Sourced by the entrypoint: the list of members, and the check that keeps a changed list from splitting a running ensemble.

# Sets the array `members` from ZOO_SERVERS, and $client_port.
read_members() {
    local words word numbered=0 position=0
    variable client_port ZOO_PORT_NUMBER ZOO_PORT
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

# Compares `members` with what the other servers run with. A server that joins them gets their members instead.
check_members() {
    local candidate=$config.unchecked others status=0
    [[ -z ${QUORATE_CHECK_MEMBERS-} ]] || is_on QUORATE_CHECK_MEMBERS || return 0
    [[ ${#members[@]} -gt 1 ]] || return 0
    write_config "$candidate"
    # The check needs a myid, but a refused start must not fix the id of the volume.
    local temporary=("$candidate")
    [[ -f $ZOO_DATA_DIR/myid ]] || { echo "$id" >"$ZOO_DATA_DIR/myid" && temporary+=("$ZOO_DATA_DIR/myid"); }
    others=$("${QUORATE:-quorate}" check --peers "$candidate") || status=$?
    rm -f "${temporary[@]}"
    case $status in
    0) ;;
    1) refuse 'ZOO_SERVERS conflicts with the running servers. QUORATE_CHECK_MEMBERS=false skips this check.' ;;
    *) refuse 'cannot compare ZOO_SERVERS with the running servers. QUORATE_CHECK_MEMBERS=false skips this check.' ;;
    esac
    [[ -z $others ]] || mapfile -t members < <(printf '%s\n' "$others" && printf '%s\n' "${members[@]}" | grep "^server\.$id=")
}

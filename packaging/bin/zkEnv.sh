#!/usr/bin/env bash
# Sourced by zkServer.sh and zkCli.sh, like ZooKeeper's script of this name. It consumes `--config DIR`, sets ZOOCFGDIR, runs the
# environment files in that directory, and sets $quorate to the binary.
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")

if [[ ${1-} == --config ]]; then
    if [[ ! -d ${2-} ]]; then
        echo "$0: --config needs the directory that contains zoo.cfg" >&2
        exit 1
    fi
    ZOOCFGDIR=$2
    shift 2
fi
if [[ -z ${ZOOCFGDIR-} ]]; then
    for dir in "$here/../conf" /etc/quorate /etc/zookeeper /etc/zookeeper/conf; do
        # A machine that only runs clients may have no zoo.cfg.
        if [[ -e $dir/zoo.cfg || -e $dir/zookeeper-env.sh || -e $dir/java.env ]]; then
            ZOOCFGDIR=$dir
            break
        fi
    done
fi
ZOOCFGDIR=${ZOOCFGDIR:-$here/../conf}
# Under Bitnami's charts, the image's /conf stays empty.
if [[ $ZOOCFGDIR == /conf && ! -e /conf/zoo.cfg && -e /opt/bitnami/zookeeper/conf/zoo.cfg ]]; then
    ZOOCFGDIR=/opt/bitnami/zookeeper/conf
fi

# Debian's file also names its own configuration file and log directory, which must not replace this script's.
source_environment() {
    # shellcheck disable=SC2034
    local ZOOCFGDIR=$ZOOCFGDIR ZOOCFG ZOO_LOG_DIR USER
    # shellcheck source=/dev/null
    . "$ZOOCFGDIR/environment"
}
if [[ $ZOOCFGDIR -ef /etc/quorate ]]; then
    # The server can write to this directory, so running its files would give the server the caller's rights.
    for file in /etc/quorate/{environment,zookeeper-env.sh,java.env}; do
        [[ ! -s $file ]] || echo "$0: $file is not run, and only the server reads it; export other variables" >&2
    done
else
    # The server then does not parse these files again.
    export QUORATE_SOURCED_DIR=$ZOOCFGDIR
    [[ ! -f $ZOOCFGDIR/environment || $ZOOCFGDIR -ef /etc ]] || source_environment
    for file in zookeeper-env.sh java.env; do
        # shellcheck source=/dev/null
        [[ ! -f $ZOOCFGDIR/$file ]] || . "$ZOOCFGDIR/$file"
    done
fi
# ZooKeeper's scripts put these on Java's command line, so the files often assign them without `export`.
export JVMFLAGS SERVER_JVMFLAGS CLIENT_JVMFLAGS JAVA_OPTS KAFKA_OPTS ZOOKEEPER_SERVER_OPTS

quorate=${QUORATE:-$(command -v "$here/quorate" quorate | head -n 1)}
if [[ -z $quorate ]]; then
    echo "$0: cannot find quorate in this script's directory or on the PATH; set QUORATE to its path" >&2
    exit 1
fi

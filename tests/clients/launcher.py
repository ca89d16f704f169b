"""Lets a foreign test harness start the server under test through the `java` command that it expects."""

import os
import shlex
import shutil
from pathlib import Path

from .harness import Context, check
from .maven import zookeeper_classpath

# Foreign suites use fixed ports and 0.0.0.0, so they get a network with nothing but loopback. The shell stays the first
# process of its own namespace: it reaps orphaned servers, and no server outlives it or the runner.
ISOLATED = [
    *shlex.split("setpriv --pdeathsig KILL unshare --map-root-user --net --pid --mount-proc --kill-child sh -c"),
    'PATH=$PATH:/usr/sbin ip link set lo up && "$@"; exit $?',
    "sh",
]

JVM = f"{shlex.quote(shutil.which('java') or '/usr/bin/java')} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
JAVA = """#!/bin/sh
flags= main=
for word; do
    case $word in
        -D*) flags="$flags $word" ;;
        *.QuorumPeerMain | *.ZooKeeperServerMain) main=$word ;;
    esac
done
[ -n "$main" ] || exec {java} "$@"
export SERVER_JVMFLAGS="$flags" JVMFLAGS=
exec {server} >>{log} 2>&1
"""


def server_command(context: Context, configuration: str) -> str:
    """Returns `--command` as a shell line that works in any directory; `configuration` is a shell expression."""
    first, *rest = shlex.split(context.options.command)
    program = shutil.which(first)
    check(program, f"--command: there is no program {first}")
    # The braces make `join` quote the word.
    return shlex.join([os.path.abspath(program), *rest]).replace("{cfg}", f"'\"{configuration}\"'")


def java_environment(context: Context, directory: Path) -> dict[str, str]:
    """Returns an environment whose `java` starts the server under test instead of ZooKeeper's main classes.

    The server gets the harness's own configuration file and `-D` flags, and logs to `servers.log` in `directory`. Any
    other class runs in the real JVM. With `--server java` the server is ZooKeeper, for comparison.
    """
    kinds = set(context.options.kinds)
    check(len(kinds) == 1, "a foreign harness starts one kind of server: choose --server quorate or --server java")
    if kinds == {"java"}:
        server = f'{JVM} -cp {shlex.quote(zookeeper_classpath())} $flags "$main" "$word"'
    else:
        server = server_command(context, "$word")
    log = directory / "servers.log"
    context.logs[f"the servers of {directory.name}"] = log
    script = directory / "launcher" / "java"
    script.parent.mkdir(parents=True)
    script.write_text(JAVA.format(java=JVM, server=server, log=shlex.quote(str(log))))
    script.chmod(0o755)
    unwanted = ("JAVA_HOME", "JVMFLAGS", "SERVER_JVMFLAGS")
    environment = {name: value for name, value in os.environ.items() if name not in unwanted}
    return {**environment, "PATH": f"{script.parent}:{os.environ['PATH']}"}

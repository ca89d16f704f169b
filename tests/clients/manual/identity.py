"""The ensemble's identity (docs/recovery.md) across a takeover from ZooKeeper and a restore."""

import shutil
import subprocess

from ..ensemble import java_command
from ..harness import PATIENCE_S, Context, check, equal, test, until
from .hosts import Host, hosts, leader_last, lines, start
from .resolve import identity, with_client


def agreed(site: list[Host]) -> str:
    """The identity that all hosts report."""
    until("the identities", lambda: all(identity(host) for host in site))
    found = {identity(host) for host in site}
    equal(len(found), 1, f"the number of identities in {found}")
    return str(found.pop())


def stop_all(site: list[Host]) -> None:
    """Stops every host."""
    for host in site:
        equal(host.stop(), None, "the stop")


@test("manual.identity.zookeeper", limit_s=600, ci=False)
def takeover(context: Context) -> None:
    """Followers of a ZooKeeper leader agree on the identity, and keep it when the last ZooKeeper is replaced."""
    site = hosts(context, 3)
    for host in site:
        host.write_config("admin.enableServer=false\n" + lines(3))
        # The wrapper runs ZooKeeper and ignores the host's own command.
        host.wrapper = ["sh", "-c", "exec " + java_command().format(cfg=host.cfg)]
        host.start()
    until("ZooKeeper to serve", lambda: all(host.serves() for host in site), 4 * PATIENCE_S)
    with_client(site[0], lambda client: client.create("/first"))
    *followers, leader = leader_last(site)

    def replace(host: Host) -> None:
        host.kill9()
        host.wrapper = []
        host.write_config(lines(3))
        host.start()
        until("all servers to serve", lambda: all(host.serves() for host in site))

    for host in followers:
        replace(host)
    equal(leader.mode(), "leader", "the mode of ZooKeeper")
    first = agreed(followers)
    with_client(leader, lambda client: (client.create("/second"), client.delete("/first")))
    replace(leader)
    equal(agreed(site), first, "the identity after the takeover")


@test("manual.identity.restore", ci=False)
def restore(context: Context) -> None:
    """Members that are restored separately share a new identity."""
    site = hosts(context, 3)
    start(site, lines(3))
    with_client(site[0], lambda client: client.create("/first"))
    first = agreed(site)
    stop_all(site)
    source = shutil.copytree(site[0].data, context.directory / "source")
    for host in site:
        host.replace_disk()
        command = [host.binary, "restore", "--from", source, "--data-dir", host.data]
        subprocess.run(command, check=True, capture_output=True)
    start(site, lines(3))
    check(agreed(site) != first, "the restored ensemble has the old identity")

"""Every recovery procedure on every deployment (docs/recovery.md), as `manual.procedure.DEPLOYMENT.PROCEDURE`.

tests/kubernetes has the column for Kubernetes.
"""

import functools
import shlex
from collections.abc import Callable
from pathlib import Path

from ..ensemble import free_port, java_command
from ..findings import CARGO_LIMIT_S, binary
from ..harness import Context, check, equal, test, until
from ..reconfig.stage import SUPER
from ..writer import Writer, check_servers, connect
from .deployments import DEPLOYMENTS, JOIN, LINES, RECONFIG, Site, deployed, write_join_config
from .hosts import Host, add, hosts, leader_last, released_binary, restart
from .restore import commands
from .runbook import blocks, settled

SIZE = "/zookeeper/config/size"
# A procedure that has to stop the writer returns its successor.
Procedure = Callable[[Site, Writer], Writer | None]


def procedure(name: str, deployments: tuple[str, ...] = DEPLOYMENTS) -> Callable[[Procedure], Procedure]:
    """Registers one test for each deployment. Afterwards, three voters must have every acknowledged write."""

    def play(follow: Procedure, deployment: str, context: Context) -> None:
        site = deployed(context, deployment)
        writer = Writer(context, site.hosts)
        settled(follow(site, writer) or writer, site.hosts)

    def register(follow: Procedure) -> Procedure:
        for deployment in deployments:
            case = functools.update_wrapper(functools.partial(play, follow, deployment), follow)
            test(f"manual.procedure.{deployment}.{name}", ci=False)(case)
        return follow

    return register


def lose(host: Host) -> None:
    host.kill9()
    host.replace_disk()


def move(host: Host) -> None:
    """Gives a stopped host another address for the other servers."""
    host.quorum_port, host.election_port = free_port(), free_port()


def lead(site: Site, writer: Writer) -> Host:
    """Makes the first host the leader, which is sure to have every acknowledged write."""
    site.hosts[0].shell("quorate members lead 1")
    writer.progress()
    return site.hosts[0]


def back_up_at_size_one(site: Site) -> None:
    """Takes a backup. With `--join`, the ensemble has another size meanwhile."""
    if site.deployment == JOIN:
        site.hosts[0].shell("quorate members resize 1")
    site.run(*commands("Take a backup"))
    if site.deployment == JOIN:
        site.hosts[0].shell("quorate members resize 3")


def check_size_stays(site: Site) -> None:
    if site.deployment == JOIN:
        client = connect(site.context, site.hosts[0].address)
        client.sync("/")
        if client.exists(SIZE):
            equal(client.get(SIZE)[0], b"3", "the size")


def grow_from_survivor(site: Site, writer: Writer) -> None:
    """Gives the two other hosts, which are stopped, their votes after `members force` on the first."""
    if site.deployment == JOIN:
        for host in site.hosts[1:]:
            site.configure(host)
        site.start()
        site.hosts[0].shell("quorate members resize 3")
    else:
        for count in (2, 3):
            add(site.hosts[count - 1])
            settled(writer, site.hosts[:count])


@procedure("restore-online")
def restore_online(site: Site, writer: Writer) -> Writer:
    """an online restore brings back a znode, and leaves the members"""
    writer.client.create("/app")
    writer.stop()
    back_up_at_size_one(site)
    writer.client.retry(writer.client.delete, "/app")
    for script in commands("Restore online"):
        site.run(script)
    writer.client.retry(writer.client.sync, "/")
    check(writer.client.exists("/app"), "/app was not restored")
    check_size_stays(site)
    return successor(writer, site)


def successor(writer: Writer, site: Site) -> Writer:
    """Checks the writes of a writer that has stopped, and lets a new one take its place."""
    check_servers(site.context, site.hosts, list(writer.acknowledged))
    return Writer(site.context, site.hosts, "/later")


@procedure("restore-offline")
def restore_offline(site: Site, writer: Writer) -> Writer:
    """all servers are restored from a backup, and all three are voters again"""
    writer.stop()
    back_up_at_size_one(site)
    for host in site.hosts:
        host.kill9()
    for host in site.hosts:
        for script in commands("Restore offline"):
            site.run(script, host)
    site.start()
    check_size_stays(site)
    return successor(writer, site)


@procedure("resolve")
def resolve(site: Site, writer: Writer) -> None:
    """one voter is down and another has lost its disk; the two that run continue"""
    first, emptied, absent = lead(site, writer), *site.hosts[1:]
    absent.kill9()
    lose(emptied)
    site.configure(emptied)
    emptied.start()
    until("the leader to step down", lambda: not first.serves())
    until("the empty server to have started", lambda: ", Empty" in emptied.log_text().rpartition("--- start")[2])
    for script in blocks("recovery.md", "Resolve through the admin ports"):
        site.run(script)
    writer.verify([first, emptied])
    absent.start()


@procedure("resolve-locally")
def resolve_locally(site: Site, writer: Writer) -> None:
    """the same, without admin ports"""
    first, emptied, absent = lead(site, writer), *site.hosts[1:]
    absent.kill9()
    lose(emptied)
    site.configure(emptied)
    emptied.start()
    until("the leader to step down", lambda: not first.serves())
    (script,) = blocks("recovery.md", "Accept a loss")
    first.shell(f"until {script.strip()} --yes; do sleep 1; done")
    writer.verify([first, emptied])
    absent.start()


@procedure("force")
def force(site: Site, writer: Writer) -> None:
    """two machines are lost; the survivor continues, and gets two new voters"""
    survivor = lead(site, writer)
    for host in site.hosts[1:]:
        lose(host)
    for script in blocks("membership.md", "One server is left"):
        survivor.shell(script)
    settled(writer, [survivor])
    grow_from_survivor(site, writer)


@procedure("replace-machine")
def replace_machine(site: Site, writer: Writer) -> None:
    """a dead machine is replaced by an empty one at another address"""
    first, new, third = site.hosts
    lose(new)
    move(new)
    site.configure(new)
    new.start()
    if site.deployment != LINES:
        (script,) = blocks("addresses.md", "One machine")
        first.shell(script)
        settled(writer, site.hosts)
    if site.deployment != RECONFIG:
        for host in (first, third):
            site.configure(host)
            host.shell("systemctl restart quorate")
            writer.progress()


@procedure("new-addresses")
def new_addresses(site: Site, writer: Writer) -> None:
    """all machines get new addresses, and keep their disks"""
    first = lead(site, writer)
    for host in reversed(site.hosts):
        host.kill9()
        move(host)
    for host in site.hosts:
        site.configure(host)
    if site.deployment == RECONFIG:
        first.shell(blocks("membership.md", "One server is left")[1])
        for host in site.hosts[1:]:
            host.replace_disk()
        grow_from_survivor(site, writer)
        return
    for host in site.hosts:
        host.start()
    if site.deployment == JOIN:
        until("the advice", lambda: all("members resolve" in host.log_text() for host in site.hosts))
        resolve_script, resize_script = blocks("addresses.md", "All machines")
        site.run(resolve_script)
        first.shell(resize_script)


@procedure("move-one", (JOIN,))
def move_one(site: Site, writer: Writer) -> None:
    """one machine moves with its disk"""
    moved = site.hosts[1]
    moved.kill9()
    move(moved)
    site.configure(moved)
    moved.start()
    until("the advice", lambda: "members add" in moved.log_text())
    site.hosts[0].shell(*blocks("addresses.md", "One machine"))
    writer.progress()


def leave_join(site: Site, writer: Writer) -> None:
    """Follows "Leaving --join"."""
    once, on_each = blocks("membership.md", "Leaving `--join`")
    site.hosts[0].shell("quorate members resize 3")
    once = once.replace("quorate cli", f"quorate cli --server {site.hosts[0].address}")
    site.run(once.replace("super:PASSWORD", SUPER))
    for host in leader_last(site.hosts):
        host.shell(on_each)
        restart(host)
        writer.progress()
        check("quorate.join" not in host.cfg.read_text(), f"{host} still has --join")


def zookeeper(host: Host) -> None:
    """Replaces the program of a host that is stopped by ZooKeeper, without its admin server."""
    host.program = shlex.split(java_command("-Dzookeeper.admin.enableServer=false").removesuffix(" {cfg}"))


@procedure("leave-for-lines", (JOIN,))
def leave_for_lines(site: Site, writer: Writer) -> None:
    """the ensemble leaves --join in a rolling restart, and adopts it again"""
    leave_join(site, writer)
    settled(writer, site.hosts)
    for host in leader_last(site.hosts):
        site.configure(host)
        restart(host)


@procedure("leave-for-zookeeper", (JOIN,))
def leave_for_zookeeper(site: Site, writer: Writer) -> None:
    """after leaving --join, ZooKeeper replaces one server at a time"""
    leave_join(site, writer)
    for host in leader_last(site.hosts):
        host.shell("systemctl stop quorate")
        zookeeper(host)
        site.start()
        writer.progress()


@procedure("skip-the-way-back", (JOIN,))
def skip_the_way_back(site: Site, writer: Writer) -> None:
    """ZooKeeper refuses the files of a server that has not left --join, and changes nothing"""
    host = site.hosts[0]
    host.shell("systemctl stop quorate")
    zookeeper(host)
    host.start()
    until("ZooKeeper to refuse", lambda: host.process.poll() is not None)
    equal(host.process.returncode, 2, "ZooKeeper's exit code")
    host.process, host.program = None, None
    host.start()


@test("manual.procedure.join.grow", ci=False)
def grow(context: Context) -> None:
    """one server grows to three, and then loses its disk"""
    site = hosts(context, 3)
    write_join_config(site[0], site[:1])
    site[0].start()
    writer = Writer(context, site)
    for host in site:
        write_join_config(host, site)
    restart(site[0])
    for host in site[1:]:
        host.start()
    site[0].shell(blocks("membership.md", "Resizing")[0].replace("resize 5", "resize 3"))
    lose(site[0])
    site[0].start()
    settled(writer, site)


@test("manual.procedure.join.upgrade", limit_s=CARGO_LIMIT_S, ci=False)
def upgrade(context: Context) -> None:
    """the last release with --join is upgraded, rolled back and upgraded again, under load and with a lost disk"""
    site, released = Site(context, JOIN, hosts(context, 3)), released_binary(context)
    for host in site.hosts:
        host.binary = host.packages["./quorate_OLD.deb"] = released
        site.configure(host)
    site.start()
    writer = Writer(context, site.hosts)
    forward, prepare, back, _ = blocks("upgrading.md", "Rolling upgrade")
    for install, expected in ((forward, binary(context)), (back, released), (forward, binary(context))):
        if install is back:
            site.hosts[0].shell(prepare)
        for turn, host in enumerate(leader_last(site.hosts)):
            host.shell(install)
            restart(host)
            equal(Path(f"/proc/{host.process.pid}/exe").resolve(), expected.resolve(), f"the binary of {host}")
            settled(writer, site.hosts)
            if turn == 0:
                lose(host)
                host.start()
                settled(writer, site.hosts)
    check("LOST" not in writer.states, "the writer's session has expired")

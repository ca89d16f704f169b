"""Servers that have died in the middle of a change, or missed it."""

from __future__ import annotations

from .. import wire
from ..ensemble import Ensemble, Server, free_port
from ..harness import Context, Failure, check, equal, raises, test, until
from ..subject import CClient
from .files import beside, written
from .stage import Admin, agree, kill, lines, others, plays, request, start, start_at

# A leader does not miss a frozen follower while a test lasts.
SETTINGS = {"reconfigEnabled": "true", "skipACL": "yes", "syncLimit": 240}
# How long servers are watched that must not serve. On a slow machine that shows less, and fails no more often.
WATCHED_S = 5


def joined(context: Context, count: int, observers: int = 0, voters: int = 2, **more: object) -> Ensemble:
    """The voters, then the observers; the rest follow without being members."""
    servers = context.ensemble(count, **SETTINGS, **more)
    known = voters + observers
    members = lines(servers.servers[:voters], servers.servers[voters:known])
    start(servers, servers.servers[:known], members)
    for server in servers.servers[known:]:
        start(servers, [server], [*members, *lines([server])])
    agree(servers.servers, members)
    return servers


def interrupt(servers: Ensemble, leader: Server, frozen: list[Server], members: list[str]) -> None:
    """Proposes members for whom `frozen` would have to vote, and kills all servers when the others have logged that."""
    with wire.Client(leader.client_port) as client:
        for server in frozen:
            server.freeze()
        client.send(wire.RECONFIG, wire.reconfig(members=",".join(members)))
        for server in others(servers, *frozen):
            server.wait_logged(members[-1])
            until(f"{server} to have a file of proposed members", lambda s=server: "dynamic.next" in beside(s))
        kill(*servers.servers)


def rejoin(servers: Ensemble, server: Server, members: list[str]) -> None:
    """Starts a server that is no member yet with its first file, which Java's servers do not keep."""
    server.configure(servers.settings, [*members, *lines([server])])
    server.start()


def looks(server: Server) -> bool:
    """Whether it has begun an election since its last start."""
    return "New election" in server.log_text().rpartition(f"--- start of {server}")[2]


@test("reconfig.recovery.completed", ci=False)
def completed(context: Context) -> None:
    """the old voters complete a change by themselves where they are a quorum of the new ones"""
    servers = joined(context, 3)
    *old, new = servers.servers
    leader, members = servers.leader(), lines(servers.servers)
    interrupt(servers, leader, others(servers, leader), members)
    for server in old:
        server.start()
    agree(old, members)
    rejoin(servers, new, lines([servers.leader()]))
    written(servers.servers, members, agree(servers.servers, members))


@test("reconfig.recovery.waits", ci=False)
def waits(context: Context) -> None:
    """the old voters do not serve until there is a quorum of the proposed ones, too"""
    servers = joined(context, 5)
    old, new = servers.servers[:2], servers.servers[2:]
    interrupt(servers, servers.leader(), new, lines(servers.servers))
    for server in old:
        server.start()
    raises(Failure, lambda: until("service", lambda: any(s.serves() for s in old), WATCHED_S), "two of five serve")
    rejoin(servers, new[0], lines(old))
    agree([*old, new[0]], lines(servers.servers))


@test("reconfig.recovery.demoted", ci=False)
def demoted(context: Context) -> None:
    """the old voters complete a change that makes them observers on other ports"""
    servers = joined(context, 5)
    old, new = servers.servers[:2], servers.servers[2:]
    leader, before = servers.leader(), lines(old)
    for server in old:
        server.quorum_port, server.election_port = free_port(), free_port()
        if server is not leader:
            server.client_port = free_port()
    members = lines(new, old)
    interrupt(servers, leader, new, members)
    for server in old:
        server.start()
    for server in new:
        rejoin(servers, server, before)
    for server in old:
        plays(server, "observer")
    written(servers.servers, members, agree(servers.servers, members))


@test("reconfig.recovery.one_lost")
def one_lost(context: Context) -> None:
    """a change to three other voters, which have not heard of it, is completed with two; one is an observer until then"""
    servers = joined(context, 5, observers=1)
    *old, observer, new, lost = servers.servers
    members = lines([observer, new, lost])
    interrupt(servers, servers.leader(), [observer, new, lost], members)
    old[0].start()
    observer.start()
    rejoin(servers, new, lines(old, [observer]))
    # These two are heard in the election before the old voters can decide it.
    until("three servers to look for a leader", lambda: all(looks(server) for server in (old[0], observer, new)))
    old[1].start()
    agree([observer, new, *old], members)
    plays(observer, "follower", "leader")


@test("reconfig.recovery.tie_beside_java")
def tie_beside_java(context: Context) -> None:
    """Java's old voters and new ones of ours complete a change; one of ours is as far as they are, and has the higher id"""
    servers = joined(context, 5, kinds=("java", "java", "quorate", "quorate", "quorate"))
    old, new = servers.servers[:2], servers.servers[2:]
    interrupt(servers, servers.leader(), new[1:], lines(new))
    # It has logged the proposal, and is heard first. Java's servers would elect it, and not find it.
    new[0].start()
    until(f"{new[0]} to look for a leader", lambda: looks(new[0]))
    for server in (*old, new[1]):
        server.start()
    agree(new[:2], lines(new))
    for server in old:
        check("while processing config" not in server.log_text(), f"{server} could not read a notification")


@test("reconfig.recovery.ahead_beside_java", ci=False)
def ahead_beside_java(context: Context) -> None:
    """a new voter of ours has more than Java's old ones, whose leader is lost: they complete the change without its vote"""
    servers = joined(context, 6, voters=3, kinds=("java",) * 3 + ("quorate",) * 3)
    leader, (ahead, *unaware) = servers.leader(), servers.servers[3:]
    old, members = others(servers, leader, ahead, *unaware), lines([ahead, *unaware])
    with wire.Client(leader.client_port) as client:
        for server in unaware:
            server.freeze()
        client.send(wire.RECONFIG, wire.reconfig(members=",".join(members)))
        for server in old:
            server.wait_logged(members[-1])
            server.freeze()
        client.send(wire.CREATE, wire.create("/behind-the-change", b""))
        ahead.wait_logged("/behind-the-change")
        kill(*servers.servers)
    ahead.start()
    until(f"{ahead} to look for a leader", lambda: looks(ahead))
    for server in old:
        server.start()
    # Without the other two nobody is elected, so it stands; it has to withdraw when they come.
    stands = f"n.sid:{old[0].sid}, n.state:LOOKING, n.leader:{ahead.sid},"
    until(f"{old[0]} to vote for {ahead}", lambda: stands in old[0].log_text())
    for server in unaware:
        server.start()
    agree([ahead, *unaware], members)


@test("reconfig.recovery.overtaken", ci=False)
def overtaken(context: Context) -> None:
    """old voters whose files know the new members as a proposal only join them, without another epoch"""
    servers = joined(context, 5)
    old, new = servers.servers[:2], servers.servers[2:]
    written(old, lines(old), agree(old, lines(old)))
    before = {server: server.cfg.read_text() for server in old}
    config = Admin(context, CClient, new[0], None).change(request(joining=lines(new)))
    written(servers.servers, config.lines, config.version)
    kill(*old)
    agree(new, config.lines)
    epoch = (new[0].data / "version-2/acceptedEpoch").read_text()
    for server in old:
        # As if it had died a moment before the commit.
        server.cfg.write_text(before[server])
        (server.directory / f"zoo.cfg.dynamic.{config.version:x}").unlink()
        (server.directory / "zoo.cfg.dynamic.next").write_text("\n".join([*config.lines, f"version={config.version:x}"]))
        server.start()
    written(servers.servers, config.lines, agree(servers.servers, config.lines))
    equal({(server.data / "version-2/acceptedEpoch").read_text() for server in servers.servers}, {epoch}, "epochs")


@test("reconfig.recovery.told")
def told(context: Context) -> None:
    """an observer hears in an election that it has a vote by now, and the only other voter needs it"""
    servers = context.ensemble(4, **SETTINGS)
    *gone, observer, voter = servers.servers
    start_at(servers, observer, lines(gone, [observer]), 1 << 32)
    start_at(servers, voter, lines([observer, voter]), 2 << 32)
    equal(agree([observer, voter], lines([observer, voter])), 2 << 32, "version")

"""The nineteen recorded steps of ZooKeeper's ensembles, taken by ensembles of both kinds. Numbers are those of the captures."""

from __future__ import annotations

from .. import wire
from ..ensemble import Ensemble, Server, free_port
from ..harness import Context, check, equal, test, until
from ..membership import line, members_file, reconfigure
from ..mixed import KINDS, Stir
from .recovery import SETTINGS
from .stage import agree, kill, lines, others, plays, start


def begin(context: Context, letters: str) -> Ensemble:
    """01: three members, of which the third leads. Further servers do not run yet."""
    servers = context.ensemble(len(letters), kinds=tuple(KINDS[letter] for letter in letters), **SETTINGS)
    one, two, three = members = servers.servers[:3]
    start(servers, [three, two], lines(members))
    start(servers, [one], lines(members))
    equal(three.mode(), "leader", f"role of {three}")
    Stir(context, servers)
    agree(members, lines(members))
    return servers


def settled(voters: list[Server], observers: tuple[Server, ...] = ()) -> None:
    """All have these members in force and in their files, play their roles, and take writes."""
    members = lines(voters, observers)
    for server in (*voters, *observers):
        until(f"the files of {server}", lambda server=server: sorted(members_file(server).split()) == members)
        plays(server, *(["observer"] if server in observers else ["leader", "follower"]))
    agree([*voters, *observers], members)


def changes(context: Context, letters: str) -> None:
    """a server joins, observes and votes again; ports move; a follower and the leader leave; all restart"""
    servers = begin(context, letters)
    one, two, three, four, five = servers.servers
    first = [one, two, three]
    # 02 to 04
    start(servers, [four], lines([*first, four]))
    reconfigure(one, joining=line(four))
    settled([*first, four])
    kill(four)
    four.start()
    settled([*first, four])
    # 05, 06
    reconfigure(two, joining=line(four, "observer"))
    settled(first, (four,))
    reconfigure(two, joining=line(four))
    settled([*first, four])
    # 07 to 09, of a follower of each kind
    for port in ("client_port", "election_port", "quorum_port"):
        for server in (one, two):
            setattr(server, port, free_port())
            reconfigure(three, joining=line(server))
            settled([*first, four])
    # 19
    start(servers, [five], lines([three, five]))
    reconfigure(three, joining=line(five))
    settled(servers.servers)
    # 10, 11
    reconfigure(three, leaving=str(five.sid))
    settled([*first, four])
    until(f"the files of {five} to say that it is out", lambda: "server.5=" not in members_file(five))
    kill(five)
    five.start()
    check(five.wait_exit() != 0, f"{five} was removed, and does not start")
    equal(three.mode(), "leader", f"role of {three} so far")
    # 12
    three.quorum_port = free_port()
    reconfigure(one, joining=line(three))
    settled([*first, four])
    # 13
    leader = servers.leader()
    left = others(servers, leader, five)
    context.say(f"{leader}, {leader.kind}, has taken over and is removed")
    reconfigure(left[0], leaving=str(leader.sid))
    settled(left)
    # 14
    kill(leader, *left)
    for server in left:
        server.start()
    settled(left)


def interrupted(context: Context, letters: str) -> None:
    """a change waits for halted followers, and refuses a second one; another one is completed when the dead leader returns"""
    servers = begin(context, letters)
    *followers, leader, absent = servers.servers
    first = [*followers, leader]
    # 15, 16
    with wire.Client(leader.client_port) as client:
        for server in followers:
            server.freeze()
        client.send(wire.RECONFIG, wire.reconfig(joining=line(absent)))
        client.send(wire.RECONFIG, wire.reconfig(leaving="1"))
        client.send(wire.CREATE, wire.create("/behind-both", b""))
        leader.wait_logged("/behind-both")
        for server in followers:
            server.thaw()
        equal([client.receive().err for _ in range(3)], [0, wire.RECONFIG_IN_PROGRESS, 0], "answers")
    agree(first, lines(servers.servers))
    # 17, 18: two of the old four have the change, which is no quorum.
    with wire.Client(leader.client_port) as client:
        followers[0].freeze()
        client.send(wire.RECONFIG, wire.reconfig(leaving=str(absent.sid)))
        client.send(wire.CREATE, wire.create("/behind-the-change", b""))
        for server in (leader, followers[1]):
            server.wait_logged("/behind-the-change")
        kill(*first)
    for server in first:
        server.start()
    settled(first)


for script, ensembles in ((changes, ("qjqjq", "jqjqj")), (interrupted, ("qjqq", "jqjq"))):
    for kinds in ensembles:

        def body(context: Context, script=script, kinds: str = kinds) -> None:
            script(context, kinds)

        body.__doc__ = f"{KINDS[kinds[2]]} leads: {script.__doc__}"
        test(f"reconfig.steps.{script.__name__}.{kinds}", 400, ci=kinds in ("qjqjq", "jqjq"))(body)

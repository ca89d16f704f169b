"""Changes that succeed: of members, roles, ports and the kind of quorum."""

from __future__ import annotations

import contextlib
import json
import socket
from http.client import HTTPConnection

from .. import wire
from ..ensemble import Server, four_letter, free_port
from ..harness import Context, check, equal, test, until
from ..membership import line
from ..subject import CONFIG, CClient, JavaClient, Kazoo
from .stage import (
    BAD_ARGUMENTS,
    ENABLED,
    SUPER,
    Admin,
    Kind,
    agree,
    each_client,
    kill,
    lacks_quorum,
    lines,
    others,
    plays,
    request,
    serving,
    start,
)


@each_client("follower", ci=[JavaClient])
def follower(context: Context, kind: Kind) -> None:
    """a follower leaves and returns, by its id and by a list of all; versions, conditions and watches"""
    servers = serving(context)
    leader, leaver = servers.leader(), servers.follower()
    three, two = lines(servers.servers), lines(others(servers, leaver))
    for through in (leader, leaver):
        admin = Admin(context, kind, through)
        if through is leader:
            epoch = int((leader.data / "version-2/currentEpoch").read_text())
            equal(agree(servers.servers, three), epoch << 32, "the first version")
        for change, members in (
            ({"leaving": [leaver]}, two),
            ({"joining": [line(leaver)]}, three),
            ({"members": two}, two),
            # With a comma at its end.
            ({"members": [*three, ""]}, three),
        ):
            before = admin.config(watch=True)
            for wrong in (8, before.version + 1):
                admin.expect(wire.BAD_VERSION, request(**change, version=wrong))
            after = admin.change(request(**change, version=before.version))
            equal(after.lines, members, "members in the answer")
            check(after.version > before.version, f"{after} follows {before}")
            equal(admin.config(), after, "what is read behind the answer")
            equal(admin.client.take(), [f"changed {CONFIG}"], "events")
            equal(agree(servers.servers, members), after.version, "version at all servers")
        equal(admin.client.states, ["connected"], f"states of the client of {through}")


@each_client("leader", ci=[CClient])
def leader(context: Context, kind: Kind) -> None:
    """the leader is removed by its own client, serves on, and returns as a follower"""
    servers = serving(context)
    old = servers.leader()
    admin = Admin(context, kind, old)
    admin.expect(0, "create /mine - e")
    without = admin.change(request(leaving=[old]))
    plays(old, "follower")
    agree(servers.servers, lines(others(servers, old)))
    admin.change(request(joining=[line(old)], version=without.version))
    agree(servers.servers, lines(servers.servers))
    check("mine" in admin.expect(0, "exists /mine"), "the session has its ephemeral")


@each_client("two_dead", ci=[Kazoo])
def two_dead(context: Context, kind: Kind) -> None:
    """two dead servers of five leave, and return only with a quorum; one finds at its start that it observes now"""
    servers = serving(context, 5)
    voter, observer = servers.leader(), servers.follower()
    first, second, third = rest = others(servers, voter, observer)
    kill(observer, voter)
    agree(rest, lines(servers.servers))
    admin = Admin(context, kind, first)
    admin.change(request(leaving=[voter, observer]))
    agree(rest, lines(rest))
    kill(third)
    agree([first, second], lines(rest))
    back = request(joining=lines([voter], [observer]))
    lacks_quorum(context, kind, first, back)
    third.start()
    admin.change(back)
    observer.start()
    plays(observer, "observer")
    agree([*rest, observer], lines([*rest, voter], [observer]))


@each_client("everything", ci=[CClient])
def everything(context: Context, kind: Kind) -> None:
    """seven voters, three of them dead, become three voters and two observers on other ports, in one step"""
    servers = serving(context, 7)
    voters, observers = servers.servers[:3], servers.servers[3:5]
    kill(voters[2], *servers.servers[5:])
    agree([*voters[:2], *observers], lines(servers.servers))
    for server in (*voters, *observers):
        server.quorum_port, server.election_port = free_port(), free_port()
    members = lines(voters, observers)
    Admin(context, kind, voters[0]).change(request(members=members))
    agree([*voters[:2], *observers], members)
    for server in observers:
        plays(server, "observer")
    kill(*observers)
    agree(voters[:2], members)


@each_client("roles", ci=[Kazoo])
def roles(context: Context, kind: Kind) -> None:
    """a follower, then the leader, becomes an observer and a voter again"""
    servers = serving(context)
    for role in ("follower", "leader"):
        server = servers.pick(role)
        admin = Admin(context, kind, server)
        admin.change(request(joining=[line(server, "observer")]))
        plays(server, "observer")
        agree(servers.servers, lines(others(servers, server), [server]))
        admin.change(request(joining=[line(server)]))
        plays(server, "follower", "leader")
        agree(servers.servers, lines(servers.servers))


def released(port: int) -> bool:
    """Whether another program can listen there."""
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def move(admin: Admin, server: Server, port: int) -> None:
    """Gives the server another port for clients, and waits until it has let go of its last one."""
    last, server.client_port = server.client_port, port
    admin.change(request(joining=[line(server)]))
    until(f"{server} to let go of port {last}", lambda: released(last))


@each_client("client_port", ci=[JavaClient])
def client_port(context: Context, kind: Kind) -> None:
    """the port for clients moves, of a follower and of the leader; who is connected stays so"""
    servers = serving(context)
    for server in (servers.follower(), servers.leader()):
        admin = Admin(context, kind, server)
        move(admin, server, free_port())
        agree(servers.servers, lines(servers.servers))
        admin.client.ok("create /still- - s")
        equal(admin.client.states, ["connected"], f"states of the client of {server}")


@test("reconfig.moved_ports_are_known")
def moved_ports_are_known(context: Context) -> None:
    """`conf`, the admin server and the console go by the members in force, not by those of the start"""
    servers = context.ensemble(3, kinds=("quorate",), **ENABLED)
    server, *voters = servers.servers
    members, http = lines(servers.servers), free_port()
    admin = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": http}
    server.configure(servers.settings | admin, members)
    server.start()
    start(servers, voters, members)
    server.client_port, server.quorum_port, server.election_port = free_port(), free_port(), free_port()
    Admin(context, Kazoo, voters[0]).change(request(joining=[line(server, "observer")]))
    plays(server, "observer")
    said = set((four_letter(server.client_port, "conf") or "").splitlines())
    ports = {"clientPort": server.client_port, "quorumPort": server.quorum_port, "electionPort": server.election_port}
    equal({f"{key}={value}" for key, value in {**ports, "peerType": 1}.items()} - said, set(), "not in `conf`")

    def ask(method: str, path: str, body: bytes | None = None) -> dict[str, object]:
        with contextlib.closing(HTTPConnection("127.0.0.1", http, timeout=30)) as link:
            link.request(method, path, body, {"Authorization": f"digest {SUPER}"})
            answer = link.getresponse()
            text = answer.read()
            equal(answer.status, 200, f"status of {path}, with {text!r}")
            return json.loads(text)

    equal(ask("GET", "/commands/configuration")["client_port"], server.client_port, "client_port")
    ask("PUT", "/console/api/value?path=/&version=0", b"through the new port")


@each_client("taken_port", ci=[CClient])
def taken_port(context: Context, kind: Kind) -> None:
    """the port for clients moves to one that another program has: the old one is free, and the way back is open"""
    servers = serving(context)
    for server in (servers.follower(), servers.leader()):
        admin, port = Admin(context, kind, others(servers, server)[0]), server.client_port
        with socket.create_server(("127.0.0.1", free_port())) as taken:
            move(admin, server, taken.getsockname()[1])
            agree(others(servers, server), lines(servers.servers))
            server.client_port = port
            admin.change(request(joining=[line(server)]))
            agree(servers.servers, lines(servers.servers))


@each_client("other_name", ci=[CClient])
def other_name(context: Context, kind: Kind) -> None:
    """the same addresses as localhost: the leader stays, and so do clients"""
    servers = serving(context)
    admin = Admin(context, kind, servers.leader())
    members = [entry.replace("=127.0.0.1:", "=localhost:") for entry in lines(servers.servers)]
    admin.change(request(joining=members))
    agree(servers.servers, members)
    admin.expect(0, "create /still- - s")
    equal(admin.client.states, ["connected"], "states of the leader's client")


@each_client("server_ports", ci=[Kazoo])
def server_ports(context: Context, kind: Kind) -> None:
    """the leader's port for learners moves, then all ports for elections, on which the next leader is elected"""
    servers = serving(context)
    old = servers.leader()
    admin = Admin(context, kind, old)
    old.quorum_port = free_port()
    admin.change(request(joining=[line(old)]))
    agree(servers.servers, lines(servers.servers))
    before = [server.election_port for server in servers.servers]
    for server in servers.servers:
        server.election_port = free_port()
    admin.change(request(joining=lines(servers.servers)))
    agree(servers.servers, lines(servers.servers))
    until("the old ports to be free", lambda: all(map(released, before)))
    admin.client.close()
    killed = servers.leader()
    kill(killed)
    agree(others(servers, killed), lines(servers.servers))


@each_client("bare_port")
def bare_port(context: Context, kind: Kind) -> None:
    """a line without a role, and without a host for clients, is completed"""
    servers = context.ensemble(4, **ENABLED)
    *members, absent = servers.servers
    start(servers, members, lines(members))
    Admin(context, kind, members[0]).change(request(joining=[f"{absent.member};{absent.client_port}"]))
    agree(members, [*lines(members), f"{absent.member}:participant;0.0.0.0:{absent.client_port}"])


@each_client("groups", ci=[CClient])
def groups(context: Context, kind: Kind) -> None:
    """from a majority to groups with weights, where two of five are a quorum and no single member can leave, and back"""
    servers = serving(context, 5)
    heavy, light = servers.servers[:3], servers.servers[3:]
    weights = [f"weight.{server.sid}={int(server in heavy)}" for server in servers.servers]
    grouped = [*lines(servers.servers), "group.1=1:2:3", "group.2=4:5", *weights]
    admin = Admin(context, kind, heavy[0])
    admin.change(request(members=grouped))
    agree(servers.servers, grouped)
    admin.expect(BAD_ARGUMENTS, request(leaving=[heavy[2]]))
    kill(heavy[2], *light)
    agree(heavy[:2], grouped)
    for server in light:
        server.start()
    plain = lines([heavy[2], *light])
    admin.change(request(members=plain))
    agree([*light, *heavy[:2]], plain)
    admin.client.close()
    kill(*heavy[:2])
    agree(light, plain)


@each_client("single", ci=[Kazoo])
def single(context: Context, kind: Kind) -> None:
    """standaloneEnabled=false: one voter gets two more at once; another one is left, cannot leave, and gets observers"""
    servers = context.ensemble(5, **ENABLED, standaloneEnabled="false")
    first, second, last, *late = servers.servers
    start(servers, [first], lines([first]))
    equal(first.mode(), "leader", "role of a single server")
    three = lines([first, second, last])
    # One after the other: together they could elect each other.
    for server in (second, last):
        start(servers, [server], three)
    admin = Admin(context, kind, last)
    admin.change(request(joining=lines([second, last])))
    agree([first, second, last], three)
    kill(first)
    agree([second, last], three)
    lacks_quorum(context, kind, second, request(leaving=[last]))
    admin.change(request(leaving=[first, second]))
    agree([last], lines([last]))
    kill(second)
    admin.expect(BAD_ARGUMENTS, request(leaving=[last]))
    for server in late:
        start(servers, [server], lines([last, server]))
    admin.change(request(joining=lines(late)))
    agree([last, *late], lines([last, *late]))
    admin.change(request(joining=lines([], late)))
    for server in late:
        plays(server, "observer")
    agree([last, *late], lines([last], late))

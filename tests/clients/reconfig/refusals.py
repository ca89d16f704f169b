"""Changes that are refused, and what it takes to have them."""

from __future__ import annotations

from .. import wire
from ..harness import Context, check, equal, test
from ..membership import line
from ..subject import CONFIG, CClient, JavaClient, Kazoo
from .stage import (
    BAD_ARGUMENTS,
    DISABLED,
    ENABLED,
    NO_AUTH,
    SUPER,
    Admin,
    Kind,
    agree,
    digest,
    each_client,
    lines,
    others,
    plays,
    request,
    serving,
    start,
)

READ, WRITE = 1, 2


@each_client("rights", ci=[Kazoo])
def rights(context: Context, kind: Kind) -> None:
    """only the super user changes members, and whom it gives WRITE; not even it leaves a single voter"""
    servers = serving(context)
    server = servers.follower()
    leaves = request(leaving=[server])
    user, admin = Admin(context, kind, server, None), Admin(context, kind, server)
    before = user.config()
    user.expect(NO_AUTH, leaves)
    for login in ("super:wrong", "carol:hers"):
        user.expect(0, f"auth digest {login}")
        user.expect(NO_AUTH, leaves)
    admin.expect(0, f"setacl {CONFIG} {READ}:digest:{digest('carol:hers')}")
    user.expect(NO_AUTH, leaves)
    admin.expect(BAD_ARGUMENTS, request(leaving=others(servers, server)))
    equal(admin.config(), before, "members behind all refusals")
    admin.expect(0, f"setacl {CONFIG} {WRITE}:digest:{digest('carol:hers')}")
    equal(user.change(leaves).lines, lines(others(servers, server)), "members that the user has asked for")
    equal(admin.change(request(joining=[line(server)])).lines, before.lines, "members that the super user has asked for")


@each_client("no_super_user", ci=[CClient])
def no_super_user(context: Context, kind: Kind) -> None:
    """where the servers know no super user, no password makes one"""
    servers = context.serving(3, reconfigEnabled="true")
    server = servers.follower()
    user = Admin(context, kind, server, None)
    user.expect(NO_AUTH, request(leaving=[server]))
    for login in ("super:", SUPER):
        user.expect(0, f"auth digest {login}")
        user.expect(NO_AUTH, request(leaving=[server]))


# kazoo does not know the code of this refusal.
@each_client("switch", ci=[CClient], kinds=[CClient, JavaClient])
def switch(context: Context, kind: Kind) -> None:
    """refused without reconfigEnabled; restarts, one server after the other, turn it on and off again"""
    servers = context.ensemble(3, **{**ENABLED, "reconfigEnabled": "false"})
    first, second, _ = servers.servers
    members = lines(servers.servers)
    start(servers, servers.servers, members)
    admin = Admin(context, kind, first)

    def turn(old: str, new: str) -> None:
        for server in servers.servers:
            equal(server.stop(), None, "complaints")
            server.cfg.write_text(server.cfg.read_text().replace(f"reconfigEnabled={old}", f"reconfigEnabled={new}"))
            server.start()
            agree([server], members)

    admin.expect(DISABLED, request(leaving=[second]))
    turn("false", "true")
    without = admin.change(request(leaving=[second]))
    agree(servers.servers, lines(others(servers, second)))
    admin.change(request(joining=[line(second)], version=without.version))
    agree(servers.servers, members)
    turn("true", "false")
    admin.expect(DISABLED, request(leaving=[second]))


@each_client("promotion", ci=[Kazoo])
def promotion(context: Context, kind: Kind) -> None:
    """an observer gets no vote that the quorum would need at once; it does when it has left first"""
    servers = context.ensemble(4, **ENABLED)
    *voters, observer = servers.servers
    running = servers.servers[1:]
    start(servers, running, lines(voters, [observer]))
    admin = Admin(context, kind, running[0])
    promoted = request(members=lines(servers.servers))
    admin.expect(wire.NO_NEW_QUORUM, promoted)
    admin.change(request(leaving=[observer]))
    agree(running, lines(voters))
    admin.change(promoted)
    plays(observer, "follower")
    agree(running, lines(servers.servers))


@test("reconfig.lone_observer")
def lone_observer(context: Context) -> None:
    """an observer without any voter does not start"""
    servers = context.ensemble(1, **ENABLED, standaloneEnabled="false")
    (server,) = servers.servers
    server.configure(servers.settings, lines([], [server]))
    server.start()
    check(server.wait_exit() != 0, f"{server} has ended as if all were well")

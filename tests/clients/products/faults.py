"""What every product must survive: failures of the ensemble, and its migration from ZooKeeper and back.

The caller keeps its product under load and passes `healthy`, which is called after each step with a description of
it. It must wait for new acknowledged work and check the product's invariants, such as a single active master.
"""

from collections.abc import Callable

from .. import wire
from ..ensemble import Ensemble, Server
from ..harness import Context, check, equal
from .jvm import wait

Healthy = Callable[[str], object]

# The tick of ZooKeeper's sample configuration, with limits that tolerate a busy machine.
SETTINGS = {"tickTime": 2000, "initLimit": 30, "syncLimit": 15, "minSessionTimeout": 4000, "maxSessionTimeout": 60_000}


def start_ensemble(context: Context, **settings: object) -> Ensemble:
    """Starts three servers of the kinds that `--server` chose, or of `kinds=("java",)` for a migration."""
    servers = context.ensemble(3, **(SETTINGS | settings))
    for server in servers.servers:
        server.start()
    _wait_serving(servers)
    return servers


def ensemble_faults(servers: Ensemble, healthy: Healthy) -> None:
    """Kills the ensemble's leader, brings it back, and then restarts every server in turn."""
    kill_leader(servers, healthy)
    rolling_restart(servers, healthy)


def kill_leader(servers: Ensemble, healthy: Healthy) -> None:
    """Kills the leader with SIGKILL, and starts it again once the product works without it."""
    victim = servers.leader()
    victim.kill9()
    wait("a new leader", lambda: any(server.mode() == "leader" for server in servers.servers))
    _step(servers, healthy, f"killed {victim}, the ensemble's leader")
    victim.start()
    _wait_serving(servers)


def rolling_restart(servers: Ensemble, healthy: Healthy) -> None:
    """Restarts the followers and then the leader."""
    for server in _leader_last(servers):
        _restart(servers, server, server.kind)
        _step(servers, healthy, f"restarted {server}")


def live_migration(servers: Ensemble, healthy: Healthy, root: str = "/") -> None:
    """Replaces three ZooKeeper servers by Quorate one at a time and back, each on its own data directory.

    Every session that owns an ephemeral znode under `root` at the start must still own one after each step.
    """
    equal({server.kind for server in servers.servers}, {"java"}, "the servers before the migration")
    sessions = set(ephemerals(servers, root).values())
    check(sessions, f"the product has no ephemeral znode under {root}")
    # With `--server java` ZooKeeper replaces itself, which shows what the restarts alone do to the product.
    target = "quorate" if "quorate" in servers.context.options.kinds else "java"
    for kind in (target, "java"):
        for server in _leader_last(servers):
            _restart(servers, server, kind)
            _step(servers, healthy, f"{server} runs {'Quorate' if kind == 'quorate' else 'ZooKeeper'}")
            lost = sessions - set(ephemerals(servers, root).values())
            equal([hex(session) for session in lost], [], "lost sessions")
    servers.context.say(f"all {len(sessions)} sessions with ephemeral znodes survived")


def ephemerals(servers: Ensemble, root: str = "/") -> dict[str, int]:
    """Returns the owner of each ephemeral znode under `root`, except in subtrees that need authentication."""
    owners = {}
    with wire.Client(servers.leader().client_port, timeout_s=60) as client:
        paths = [root]
        while paths:
            path = paths.pop()
            reply = client.call(wire.EXISTS, wire.read(path))
            if reply.err == 0 and (owner := reply.stat().ephemeral_owner):
                owners[path] = owner
            reply = client.call(wire.GET_CHILDREN, wire.read(path))
            if reply.err == 0:
                paths += [f"{path.rstrip('/')}/{name}" for name in reply.children()]
        client.close()
    return owners


def _leader_last(servers: Ensemble) -> list[Server]:
    leader = servers.leader()
    return sorted(servers.servers, key=lambda server: server is leader)


def _restart(servers: Ensemble, server: Server, kind: str) -> None:
    if kind == "java" and all(each.kind == "quorate" for each in servers.servers):
        server.prepare_rollback()
    complaint = server.stop(patience_s=120)
    check(complaint is None, str(complaint))
    server.kind = kind
    server.start()
    _wait_serving(servers)


def _wait_serving(servers: Ensemble) -> None:
    # Each is asked twice, because the first may not yet know that its leader is gone.
    wait("all servers to serve", lambda: all(server.serves() for server in servers.servers * 2))


def _step(servers: Ensemble, healthy: Healthy, description: str) -> None:
    servers.context.say(description)
    healthy(description)

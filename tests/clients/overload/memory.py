"""The memory budget, and the procedure of docs/memory.md."""

import os
import re
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import BadArgumentsError, ConnectionLoss, NodeExistsError
from kazoo.security import make_acl

from ..ensemble import Ensemble, Server
from ..findings import binary
from ..harness import PATIENCE_S, Context, check, equal, raises, test, until
from ..manual.runbook import blocks
from ..writer import connect

MIB = 1 << 20
ZNODE_BYTES = 160
NEAR = "the tree has reached 80% of the memory budget"
ABOVE = "the tree is larger than this server's memory budget"
REFUSED = "Memory budget exceeded"
EXPORTER = {"metricsProvider.httpHost": "127.0.0.1", "metricsProvider.httpPort": 0}


def configured(context: Context, servers: int, **settings: object) -> Ensemble:
    """Configures Quorate servers that export metrics on a port of the kernel's choice."""
    return context.ensemble(servers, kinds=("quorate",), forceSync="no", **EXPORTER, **settings)


def limit_memory(context: Context, servers: Ensemble, free: int) -> None:
    """Limits the servers' address space to this many bytes beyond the program's code, whose size varies by build."""
    command = ["prlimit", f"--as={1000 * MIB}", binary(context), "check", servers.servers[0].cfg]
    report = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    code = (1000 - int(re.findall(r"the server can use (\d+)", report)[0])) * MIB
    for server in servers.servers:
        server.wrapper = ["prlimit", f"--as={code + free}", "--core=0"]


def metric(server: Server, name: str) -> int:
    """Returns the value of `quorate_memory_<name>`."""
    pattern = r"serving Prometheus metrics at (\S+/metrics)"
    urls = until("the metrics port", lambda: re.findall(pattern, server.log_text().rpartition("--- start of")[2]))
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{urls[0]}", None, PATIENCE_S) as r:
        return int(re.findall(rf"^quorate_memory_{name} (\d+)$", r.read().decode(), re.MULTILINE)[0])


def restart_with_budget(servers: Ensemble, server: Server, budget: str) -> None:
    """Restarts one server with another budget."""
    equal(server.stop(), None, "stopping")
    server.configure(servers.settings | {"quorate.memory.budget": budget}, servers.members)
    server.start()
    servers.wait_serving()


def fill(client: KazooClient, prefix: str, size: int, most: int) -> None:
    """Creates znodes of this size, eight at a time, until one is refused."""
    for _ in range(most // size // 8):
        for result in [client.create_async(prefix, bytes(size), sequence=True) for _ in range(8)]:
            try:
                result.get(timeout=PATIENCE_S)
            except BadArgumentsError:
                return
            except ConnectionLoss:
                continue
    check(False, f"no write was refused within {most} bytes")


@test("overload.memory-full")
def memory_full(context: Context) -> None:
    """clients fill three servers under a memory cap: writes are refused, all restart, and deletes bring them back"""
    servers = configured(context, 3, snapCount=100)
    cap = 128 * MIB
    limit_memory(context, servers, cap)
    servers.start()
    budget = max(metric(server, "budget_bytes") for server in servers.servers)
    check(cap // 5 < budget < cap // 3, f"the budget of {budget} does not follow from the cap of {cap}")
    clients = [connect(context, server.address) for server in servers.servers]
    clients[0].retry(clients[0].ensure_path, "/app/events")
    clients[0].retry(clients[0].ensure_path, "/app/config")
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda client: fill(client, "/app/events/e", 200_000, cap), clients))
    for server in servers.servers:
        server.wait_printed(NEAR)
    until("the refusal to be logged", lambda: any(REFUSED in server.log_text() for server in servers.servers))
    client = connect(context, servers.hosts)
    client.retry(client.sync, "/")
    stored = client.retry(client.get_children, "/app/events")
    check(0.9 * budget < len(stored) * 200_000 <= budget, f"{len(stored)} znodes for a budget of {budget}")
    context.say(f"refused after {len(stored)} znodes of 200 kB")
    # Writes that do not grow the tree go on, and make the servers take snapshots of the full tree.
    for name in stored:
        client.retry(client.set, f"/app/events/{name}", b"x" * 200_000)

    for server in servers.servers:
        server.kill9()
    servers.start()
    client = connect(context, servers.hosts)
    check(set(stored) <= set(client.retry(client.get_children, "/app/events")), "znodes were lost in the restart")

    def grow() -> None:
        client.retry(client.set, "/app/config", bytes(1_000_000))

    raises(BadArgumentsError, grow, "a growing write after the restart")

    variables = {
        "PATH": f"{binary(context).resolve().parent}:{os.environ['PATH']}",
        "SERVERS": servers.hosts,
        "DATADIR": str(servers.servers[0].data),
    }
    script = "".join(blocks("memory.md", "Freeing memory"))
    done = subprocess.run(["bash", "-ec", script], env=variables, capture_output=True, text=True, check=False)
    equal(done.returncode, 0, f"the manual's procedure ({done.stdout}{done.stderr})")
    check("events" in done.stdout, f"the largest subtree is not listed: {done.stdout}")
    grow()
    for server in servers.servers:
        until(f"the tree of {server} to shrink", lambda server=server: metric(server, "tree_bytes") < 2 * MIB)


@test("overload.memory-shapes", limit_s=900, ci=False)
def memory_shapes(context: Context) -> None:
    """a server under a memory cap survives being filled with ephemeral, then tiny, then large znodes"""
    servers = configured(context, 1, snapCount=200)
    (server,) = servers.servers
    limit_memory(context, servers, 200 * MIB)
    servers.start()

    def fill_with_empty(client: KazooClient, ephemeral: bool) -> list[list[str]]:
        created = []
        while True:
            transaction = client.transaction()
            for n in range(2000):
                transaction.create(f"/{len(created)}-{n}", ephemeral=ephemeral)
            paths = transaction.commit()
            if isinstance(paths[0], BadArgumentsError):
                return created
            created.append(paths)

    owner = connect(context, server.address)
    fill_with_empty(owner, True)
    owner.stop()
    until("the ephemeral znodes to be deleted", lambda: metric(server, "tree_bytes") < MIB, 300)
    client = connect(context, server.address)
    for paths in fill_with_empty(client, False):
        transaction = client.transaction()
        for path in paths:
            transaction.delete(path)
        transaction.commit()
    client.create("/large")
    fill(client, "/large/n", 500_000, 200 * MIB)
    # Snapshots begin meanwhile, and must keep the old values.
    for name in sorted(client.get_children("/large"), reverse=True) * 5:
        client.set(f"/large/{name}", bytes(500_000))
    check(server.serves(), "the server does not serve")


@test("overload.memory-rules")
def memory_rules(context: Context) -> None:
    """the budget is exact to the byte, counts writes in flight, and refuses only what grows the tree"""
    budget = 256 << 10
    servers = configured(context, 1, **{"quorate.memory.budget": "256k"})
    servers.start()
    (server,) = servers.servers
    client, owner = connect(context, server.address), connect(context, server.address)
    shared, other = ([make_acl("world", "anyone", all=True), make_acl("ip", f"10.0.0.{n}", read=True)] for n in (1, 2))

    def free() -> int:
        return budget - metric(server, "tree_bytes")

    def multi(delete: str, create: str, size: int) -> list[str]:
        transaction = client.transaction()
        transaction.check("/", -1)
        transaction.create(create, bytes(size))
        transaction.delete(delete)
        return [type(result).__name__ for result in transaction.commit()]

    before = free()
    client.create("/a", bytes(1000), acl=shared)
    client.create("/b", bytes(1000), acl=shared)
    owner.create("/e", ephemeral=True)
    acl_bytes = 3 * 128 + len("worldanyoneip10.0.0.1")
    equal(before - free(), 3 * (ZNODE_BYTES + 2) + 2000 + 160 + acl_bytes, "the estimate that the manual states")

    room = free() // (ZNODE_BYTES + len("/n000") + 1000)
    results = [client.create_async(f"/n{n:03}", bytes(1000)) for n in range(400)]
    until("the pipelined creates", lambda: all(result.ready() for result in results))
    equal([result.successful() for result in results], [n < room for n in range(400)], "the creates that fit")
    equal(metric(server, "refused_writes_total"), 400 - room, "the count of refusals")
    size = 1000 + free()
    raises(BadArgumentsError, lambda: client.set("/a", bytes(size + 1)), "one byte beyond the budget")
    client.set("/a", bytes(size))
    equal(free(), 0, "the room that is left")
    server.wait_printed(NEAR)
    server.wait_printed(f"{REFUSED}: refused /n{room:03} from session {client.client_id[0]:#x}")
    raises(NodeExistsError, lambda: client.create("/a"), "another error comes first")
    raises(BadArgumentsError, lambda: client.set_acls("/a", other), "a new ACL")
    client.set_acls("/n000", shared)
    equal(multi("/n001", "/m001", 1001), ["RolledBackError", "BadArgumentsError", "RuntimeInconsistency"], "growth")
    equal(multi("/n001", "/m001", 1000), ["bool", "str", "bool"], "a multi that does not grow")
    owner.stop()
    until("the ephemeral znode to be deleted", lambda: free() == 2 * ZNODE_BYTES + 2)
    client.create("/e", bytes(ZNODE_BYTES))

    restart_with_budget(servers, server, "64k")
    server.wait_printed(ABOVE)
    client = connect(context, server.address)
    equal(free(), 0, "the estimate after loading")
    raises(BadArgumentsError, lambda: client.create("/c"), "a create above the budget")
    client.set("/b", b"x" * 1000)
    client.set("/b", b"shorter")
    client.delete("/n002")
    equal(multi("/n003", "/m003", 10), ["bool", "str", "bool"], "a multi that shrinks")


@test("overload.memory-members")
def memory_members(context: Context) -> None:
    """a follower with a smaller budget than its leader's applies every write, and warns"""
    servers = configured(context, 3, **{"quorate.memory.budget": "1m"})
    servers.start()
    small = servers.follower()
    restart_with_budget(servers, small, "64k")
    client = connect(context, small.address)
    client.ensure_path("/app")
    fill(client, "/app/n", 50_000, 4 * MIB)
    small.wait_printed(ABOVE)
    check(0.9 * MIB < metric(small, "tree_bytes") <= MIB, "the leader's budget decides")
    check(ABOVE not in servers.leader().log_text(), "the leader is within its budget")


def resident(server: Server) -> int:
    """Returns the server's resident memory in bytes, without its code."""
    return int(re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())[0]) << 10


def distinct_acl(n: int) -> list[object]:
    """Returns an ACL of three entries that no other znode has."""
    return [make_acl("digest", f"user-{n}-{entry}:{'x' * 28}", all=True) for entry in range(3)]


# The number of znodes of each shape, and the arguments that create znode number n below the parent.
SHAPES: dict[str, tuple[int, str, Callable[[int], dict[str, object]]]] = {
    "empty znodes": (100_000, "/a", lambda _: {}),
    "values of 100 bytes": (100_000, "/a", lambda _: {"value": bytes(100)}),
    "values of 10 kB": (10_000, "/a", lambda _: {"value": bytes(10_000)}),
    "values of 500 kB": (200, "/a", lambda _: {"value": bytes(500_000)}),
    "paths of 130 bytes": (100_000, "/directory-1" * 10, lambda _: {"value": bytes(100)}),
    "ephemeral znodes": (100_000, "/a", lambda _: {"value": bytes(100), "ephemeral": True}),
    "a distinct ACL each": (30_000, "/a", lambda n: {"acl": distinct_acl(n)}),
}


def batches(count: int, size: int) -> Iterator[range]:
    """Splits the znodes into multis that fit in a request."""
    step = max(1, min(1000, 500_000 // max(size, 1)))
    return (range(start, min(count, start + step)) for start in range(0, count, step))


@test("overload.memory-estimate", limit_s=900, ci=False)
def memory_estimate(context: Context) -> None:
    """the estimate is close to the resident memory of a server, for several shapes of tree"""
    for shape, (count, parent, arguments) in SHAPES.items():
        servers = configured(context, 1, commitLogCount=1, **{"quorate.memory.budget": "off"})
        servers.start()
        (server,) = servers.servers
        client = connect(context, server.address)
        client.ensure_path(parent)
        empty = resident(server)
        for batch in batches(count, len(arguments(0).get("value", b""))):
            transaction = client.transaction()
            for n in batch:
                transaction.create(f"{parent}/n{n:08}", **arguments(n))
            check(all(isinstance(result, str) for result in transaction.commit()), f"{shape}: a create failed")
        estimate, used = metric(server, "tree_bytes"), resident(server) - empty
        context.say(f"{shape}: estimated {estimate // count}, resident {used // count} bytes per znode")
        check(0.5 * estimate < used < 1.25 * estimate, f"{shape}: estimated {estimate}, resident {used}")
        client.stop()
        equal(server.stop(), None, "stopping")

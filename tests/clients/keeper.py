"""ClickHouse Keeper's dialect on real servers, also beside ZooKeeper's: `keeper.<name>`."""

import socket
import struct

from . import wire
from .ensemble import Ensemble, Server, four_letter, free_port
from .harness import Context, check, equal, raises, test, until
from .mixed import create_many, digests_agree, mixed, multi, same_trees

CHECK, MULTI, MULTI_READ, SET_ACL = 13, 14, 22, 7
LIST, NOT_EXISTS, CREATE_IF_MISSING, REMOVE_ALL, CHECK_STAT, TRY_REMOVE, LIST_WITH_DATA, LIST_ALL = range(500, 508)
MARSHALLING, UNIMPLEMENTED, BAD_ARGUMENTS, NO_AUTH, NOT_EMPTY = -5, -6, -8, -102, -111
READS, READS_AND_WRITES = b"\xc5\xb6", b"\xff\xf6"
FLAGS = "/keeper/feature_flags"
WRITES = {"quorate.keeper.writes": "true"}
END = struct.pack(">i?i", -1, True, -1)


def with_number(path: str, number: int) -> bytes:
    return wire.text(path) + struct.pack(">i", number)


def result(op: int, err: int = 0) -> bytes:
    return struct.pack(">i?i", op, False, err)


def failed(*codes: int) -> bytes:
    return b"".join(result(-1, code) + struct.pack(">i", code) for code in codes) + END


def connect(context: Context, server: Server, flags: bytes = READS_AND_WRITES) -> wire.Client:
    """Opens a connection that speaks the dialect, and checks what the server offers."""
    client = wire.Client(server.client_port)
    context.cleanup(client.drop)
    equal(client.call(wire.GET_DATA, wire.read(FLAGS)).data(), flags, f"feature flags of {server}")
    return client


def started(context: Context, count: int, **settings: object) -> Ensemble:
    servers = context.ensemble(count, kinds=("quorate",), **settings)
    servers.start()
    return servers


def create(client: wire.Client, *paths: str, flags: int = 0) -> None:
    for path in paths:
        equal(client.call(wire.CREATE, wire.create(path, path.encode(), flags)).err, 0, f"create {path}")


def grant(client: wire.Client, path: str, perms: int) -> None:
    acl = struct.pack(">ii", 1, perms) + wire.text("world") + wire.text("anyone")
    equal(client.call(SET_ACL, wire.text(path) + acl + struct.pack(">i", -1)).err, 0, f"setACL {path}")


def exists(client: wire.Client, path: str) -> bool:
    return client.call(wire.EXISTS, wire.read(path)).err == 0


def write_everything(client: wire.Client, top: str) -> None:
    """Sends every write operation with and without an effect, and checks the bytes of the replies."""
    create(client, top, f"{top}/old", f"{top}/old/a")
    stat = client.call(wire.EXISTS, wire.read(f"{top}/old")).body
    request = multi(
        (CHECK_STAT, with_number(f"{top}/old", 0) + stat),
        (NOT_EXISTS, with_number(f"{top}/new", -1)),
        (CREATE_IF_MISSING, wire.create(f"{top}/new", b"first")),
        (CREATE_IF_MISSING, wire.create(f"{top}/new", b"second")),
        (wire.CREATE, wire.create(f"{top}/old/b", b"")),
        (TRY_REMOVE, with_number(f"{top}/old", -1)),
        (REMOVE_ALL, with_number(f"{top}/old", 3)),
        (REMOVE_ALL, with_number(f"{top}/old", 3)),
        (CHECK, with_number(f"{top}/new", 0)),
    )
    made = result(CREATE_IF_MISSING) + wire.text(f"{top}/new")
    expected = result(CHECK_STAT) + result(NOT_EXISTS) + 2 * made + result(wire.CREATE) + wire.text(f"{top}/old/b")
    expected += result(TRY_REMOVE) + 2 * result(REMOVE_ALL) + result(CHECK) + END
    equal(client.call(MULTI, request).body, expected, "reply to the multi")
    equal(client.call(wire.GET_CHILDREN, wire.read(top)).children(), ["new"], "children after the multi")
    equal(client.call(wire.GET_DATA, wire.read(f"{top}/new")).data(), b"first", "data of the znode created once")

    request = multi((REMOVE_ALL, with_number(top, 9)), (NOT_EXISTS, with_number("/", -1)), (CHECK, with_number("/", 0)))
    equal(client.call(MULTI, request).body, failed(0, wire.NODE_EXISTS, -2), "reply to a failed multi")
    check(exists(client, f"{top}/new"), "a failed multi has deleted a znode")

    # The recursive remove must see the creates that are still in flight.
    for path in ("tree", "tree/a", "tree/a/b", "gone"):
        client.send(CREATE_IF_MISSING, wire.create(f"{top}/{path}", b""))
    client.send(REMOVE_ALL, with_number(f"{top}/tree", 2))
    client.send(REMOVE_ALL, with_number(f"{top}/tree", 3))
    client.send(TRY_REMOVE, with_number(f"{top}/new", 7))
    client.send(TRY_REMOVE, with_number(f"{top}/gone", 0))
    equal([client.receive().err for _ in range(8)], [0, 0, 0, 0, NOT_EMPTY, 0, 0, 0], "results of pipelined writes")
    equal(client.call(wire.GET_CHILDREN, wire.read(top)).children(), ["new"], "children after the pipelined writes")


@test("keeper.reads")
def reads(context: Context) -> None:
    """the dialect's reads work without a key, and only on a connection that asked for the flags first"""
    server = started(context, 1).servers[0]
    with wire.Client(server.client_port) as plain:
        create(plain, "/keeper", FLAGS, "/a", "/a/p", "/a/p/q", "/a/secret", "/a/secret/s")
        create(plain, "/a/e", flags=wire.EPHEMERAL)
        equal(plain.call(wire.GET_DATA, wire.read(FLAGS)).data(), FLAGS.encode(), "the stored znode")
        missing = multi((wire.GET_DATA, wire.read("/missing")))
        equal(plain.call(MULTI_READ, missing).body, failed(wire.NO_NODE), "ZooKeeper's form of a failed part")

        client = connect(context, server, READS)
        equal(client.call(MULTI_READ, missing).body, result(wire.GET_DATA, wire.NO_NODE) + END, "Keeper's form")
        for kind, names in enumerate((["e", "p", "secret"], ["p", "secret"], ["e"])):
            equal(sorted(client.call(LIST, wire.read("/a") + bytes([kind])).children()), names, f"filter {kind}")
        body = client.call(LIST_WITH_DATA, wire.read("/a/p") + b"\0\0\1").body
        check(body.endswith(struct.pack(">ii", 0, 1) + wire.buffer(b"/a/p/q")), f"no stats and one value: {body!r}")
        equal(client.call(LIST_ALL, with_number("/a", 2)).children(), ["/a/p", "/a/secret"], "a limited list")

        grant(plain, "/a/secret", 16)
        equal(client.call(LIST, wire.read("/a") + b"\2").err, NO_AUTH, "a filter over an unreadable child")
        equal(client.call(LIST_ALL, with_number("/a", -1)).children(), ["/a/p", "/a/e", "/a/p/q"], "readable znodes")

        client.call(MULTI_READ, multi((wire.EXISTS, wire.read("/later", watch=True))))
        create(plain, "/later")
        check(client.receive_frame().endswith(wire.text("/later")), "a part of a multiRead has set no watch")

        equal(plain.call(LIST, wire.read("/a") + b"\0").err, UNIMPLEMENTED, "a list on a plain connection")
    removal = with_number("/later", -1)
    equal(client.call(MULTI, multi((TRY_REMOVE, removal))).err, MARSHALLING, "a multi without the key")
    equal(client.call(TRY_REMOVE, removal).err, UNIMPLEMENTED, "a write without the key")


@test("keeper.writes")
def writes(context: Context) -> None:
    """every write works through the leader, a follower and an observer behind a follower, and is audited"""
    servers = started(context, 3, observers=(3,), observerMasterPort=free_port(), **WRITES, **{"audit.enable": "true"})
    for server in servers.servers:
        write_everything(connect(context, server), f"/through-{server.sid}")
        line = f"operation=removeRecursive\tznode=/through-{server.sid}/tree\tresult=success"
        until(f"the audit entry of {server}", lambda server=server, line=line: line in server.log_text())
    same_trees(servers.servers)


@test("keeper.bounds")
def bounds(context: Context) -> None:
    """recursive operations stop at the frame and record sizes, and a remove needs the permission on every znode"""
    sizes = {"jute.maxbuffer": 4096, "jute.maxbuffer.extrasize": 4096}
    client = connect(context, started(context, 1, **WRITES, **sizes).servers[0])
    create(client, "/wide", "/guarded", "/guarded/leaf")
    create_many(client, "/wide", 1000)
    equal(client.call(LIST_ALL, with_number("/wide", -1)).err, MARSHALLING, "a list longer than a frame")
    equal(len(client.call(LIST_ALL, with_number("/wide", 100)).children()), 100, "a list within a frame")
    equal(client.call(REMOVE_ALL, with_number("/wide", -1)).err, NOT_EMPTY, "a remove longer than a record")
    equal(client.call(wire.EXISTS, wire.read("/wide")).stat().num_children, 1000, "children after the refusal")
    grant(client, "/guarded/leaf", 31 - 8)
    equal(client.call(REMOVE_ALL, with_number("/guarded", 9)).err, NO_AUTH, "a remove over a protected leaf")
    check(exists(client, "/guarded/leaf"), "a refused remove has deleted a znode")
    for path in ("/", "/zookeeper", "relative"):
        equal(client.call(REMOVE_ALL, with_number(path, 9)).err, BAD_ARGUMENTS, f"a remove of {path}")


@test("keeper.sizes")
def sizes(context: Context) -> None:
    """a multiRead may exceed jute.maxbuffer up to the announced limit, and a long write fails but keeps its session"""
    server = started(context, 1, **{"quorate.memory.limit": "256m"}).servers[0]
    client = connect(context, server, READS)
    limit = int(client.call(wire.GET_DATA, wire.read("/keeper/max_request_size")).data())
    equal(limit, 8 << 20, "the announced limit")
    path = "/" + "x" * 113
    create(client, path)
    part = (wire.EXISTS, wire.read(path))
    answer = client.call(MULTI_READ, multi(part)).body.removesuffix(END)
    count = (limit - 8 - len(END)) // (len(multi(part)) - len(END))
    # The multiRead arrives while a write is in flight.
    client.send(wire.CREATE, wire.create("/before", b""))
    client.send(MULTI_READ, multi(*[part] * count))
    equal(client.receive().err, 0, "the write before the multiRead")
    check(client.receive().body == answer * count + END, f"wrong reply to a multiRead of {count} paths")

    long_create = wire.create("/long", bytes(1 << 20))
    equal(client.call(wire.CREATE, long_create).err, BAD_ARGUMENTS, "a create beyond jute.maxbuffer")
    equal(client.call(MULTI, multi((wire.CREATE, long_create))).err, BAD_ARGUMENTS, "a multi beyond jute.maxbuffer")
    check(not exists(client, "/long"), "a refused write has created its znode")
    raises(OSError, lambda: client.call(MULTI_READ, multi(*[part] * (count + 1))), "a multiRead beyond the limit")
    raises(OSError, lambda: exists(connect(context, server, READS), "/" + "x" * (1 << 20)), "another long read")
    plain = wire.Client(server.client_port)
    context.cleanup(plain.drop)
    raises(OSError, lambda: plain.call(MULTI_READ, multi(*[part] * 10_000)), "a long multiRead without the dialect")


@test("keeper.off")
def off(context: Context) -> None:
    """with quorate.keeper.enabled=false, a server looks like ZooKeeper to ClickHouse"""
    server = started(context, 1, **WRITES, **{"quorate.keeper.enabled": "false"}).servers[0]
    client = wire.Client(server.client_port)
    context.cleanup(client.drop)
    for path in (FLAGS, "/keeper/api_version"):
        equal(client.call(wire.GET_DATA, wire.read(path)).err, wire.NO_NODE, path)
    equal(client.call(LIST, wire.read("/") + b"\0").err, UNIMPLEMENTED, "a filtered list")
    equal(set(four_letter(server.client_port, "ftfl").split()[1::2]), {"0"}, "the flags that ftfl shows")
    handshake(context, server, 11, b"\0")
    until("the log to name use_xid_64", lambda: "use_xid_64" in server.log_text())


def handshake(context: Context, server: Server, version: int, added: bytes) -> socket.socket:
    """Sends ClickHouse's connect request, whose length does not count the added bytes."""
    hello = wire.Session().hello()
    link = socket.create_connection(("127.0.0.1", server.client_port), timeout=60)
    context.cleanup(link.close)
    link.sendall(hello[:4] + struct.pack(">i", version) + added + hello[8:])
    return link


@test("keeper.handshakes")
def handshakes(context: Context) -> None:
    """64-bit xids come back whole, and the log names ClickHouse's setting for an extension that is not supported"""
    server = started(context, 1).servers[0]
    link = handshake(context, server, 11, b"\0")
    stream = link.makefile("rb")

    def receive() -> bytes:
        return stream.read(struct.unpack(">i", stream.read(4))[0])

    equal(receive()[:4], struct.pack(">i", 11), "protocol version of the response")
    # The low halves are those of a watch event, a ping and authentication.
    requests = [
        (2**32 - 1, wire.EXISTS, wire.read("/a", watch=True)),
        (2**33 - 2, wire.CREATE, wire.create("/a", b"")),
        (-2, wire.PING, b""),
        (2**40 - 4, wire.GET_DATA, wire.read("/a")),
        (2**63 - 1, wire.CLOSE, b""),
    ]
    link.sendall(b"".join(wire.frame(struct.pack(">qi", xid, op) + body) for xid, op, body in requests))
    replies = [struct.unpack_from(">qqi", receive())[::2] for _ in range(6)]
    expected = [(2**32 - 1, wire.NO_NODE), (-1, 0), (2**33 - 2, 0), (-2, 0), (2**40 - 4, 0), (2**63 - 1, 0)]
    equal(replies, expected, "xids and errors")

    for version, added, setting in ((10, b"", "use_compression"), (12, b"\1\0", "pass_opentelemetry_tracing_context")):
        handshake(context, server, version, added)
        until(f"the log to name {setting}", lambda setting=setting: setting in server.log_text())


@test("keeper.java_follows")
def java_follows(context: Context) -> None:
    """a ZooKeeper follower applies the new writes with equal digests, and replays its log of them after a restart"""
    servers = mixed(context, "jqq", **WRITES)
    java, follower, _ = servers.servers
    client = connect(context, follower)
    # ZooKeeper keeps the digest of every 128th transaction.
    for n in range(12):
        write_everything(client, f"/round-{n}")
    same_trees(servers.servers)
    until("two servers to report the digest of one zxid", lambda: digests_agree(servers.servers))
    java.kill9()
    java.start()
    servers.wait_serving()
    same_trees(servers.servers)
    digests_agree(servers.servers)


@test("keeper.java_leads", ci=False)
def java_leads(context: Context) -> None:
    """under a ZooKeeper leader only the reads are offered"""
    servers = mixed(context, "qqj", **WRITES)
    client = connect(context, servers.servers[0], READS)
    equal(client.call(LIST, wire.read("/zookeeper") + b"\2").children(), [], "ephemeral children")
    equal(client.call(CREATE_IF_MISSING, wire.create("/a", b"")).err, UNIMPLEMENTED, "a write")


@test("keeper.promise")
def promise(context: Context) -> None:
    """a connection that was offered the writes is closed when a server without them becomes the leader"""
    servers = context.ensemble(3, kinds=("quorate",), **WRITES)
    without, follower, leader = servers.servers
    without.configure({**servers.settings, "quorate.keeper.writes": "false"}, servers.members)
    leader.start()
    follower.start()
    servers.wait_serving()
    without.start()
    servers.wait_serving()
    connect(context, without, READS)
    client = connect(context, follower)

    def leads() -> bool:
        four_letter(without.client_port, "rqld")
        return without.mode() == "leader"

    until("the server without the key to lead", leads, interval_s=0.5)
    raises(OSError, client.receive, "the connection has survived the change of leader")
    servers.wait_serving()
    connect(context, follower, READS)

"""The limits on the shape of a write, and requests that must not cost the product of two sizes."""

import os
import resource
import struct
from collections.abc import Callable, Sequence
from pathlib import Path

from .. import wire
from ..ensemble import Server
from ..harness import Context, check, equal, test

SET_ACL, CHECK, MULTI, RECONFIG, AUTH = 7, 13, 14, 16, 100
BAD_ARGUMENTS, NO_AUTH, INVALID_ACL, AUTH_FAILED = -8, -102, -114, -115
MEMORY_CAP = 2 << 30
# The requests below take under a second of CPU time in a debug build. At the product of their sizes they take minutes.
CPU_CAP_S = 15.0


def start(context: Context, servers: int = 1, **settings: object) -> Server:
    """Starts servers that accept requests of 16 MiB, and returns the one that orders writes, with capped memory."""
    ensemble = context.serving(servers, kinds=("quorate",) * servers, **{"jute.maxbuffer": 16 << 20}, **settings)
    server = ensemble.leader() if servers > 1 else ensemble.servers[0]
    resource.prlimit(server.process.pid, resource.RLIMIT_DATA, (MEMORY_CAP, MEMORY_CAP))
    return server


def within_cpu_cap(server: Server, what: str, call: Callable[[], None]) -> None:
    """Fails if the call takes too much of the server's CPU time, which does not depend on the machine's load."""

    def used() -> float:
        fields = Path(f"/proc/{server.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    before = used()
    call()
    check(used() - before < CPU_CAP_S, f"{what} took {used() - before:.1f} s of CPU time")


def ip_acl(entries: int) -> bytes:
    """Returns an ACL in which only the last entry matches a client on loopback."""
    addresses = [f"10.{n >> 16}.{n >> 8 & 255}.{n & 255}" for n in range(entries - 1)] + ["127.0.0.0/8"]
    prefix = struct.pack(">i", 31) + wire.text("ip")
    return struct.pack(">i", entries) + b"".join(prefix + wire.text(address) for address in addresses)


def create_with(path: str, acl: bytes) -> tuple[int, bytes]:
    return wire.CREATE, wire.text(path) + wire.buffer(b"") + acl + struct.pack(">i", 0)


def create(path: str, data: bytes = b"", flags: int = 0) -> tuple[int, bytes]:
    return wire.CREATE, wire.create(path, data, flags)


def succeed(client: wire.Client, operations: Sequence[tuple[int, bytes]]) -> None:
    """Sends the operations as one multi, which must succeed."""
    body = b"".join(struct.pack(">i?i", op, False, -1) + part for op, part in operations)
    reply = client.call(MULTI, body + struct.pack(">i?i", -1, True, -1))
    equal((reply.err, struct.unpack_from(">i", reply.body)[0]), (0, operations[0][0]), "the multi's first result")


@test("overload.path-limits")
def path_limits(context: Context) -> None:
    """A path at the limits of depth and length is created; one beyond them is refused, and the log names the key."""
    server = start(context)
    with wire.Client(server.client_port) as client:
        succeed(client, [create("/a" * depth) for depth in range(1, 1001)])
        for depth in (1001, 10_000):
            equal(client.call(*create("/a" * depth)).err, BAD_ARGUMENTS, f"a create at depth {depth}")
        server.wait_printed("[path depth=1001, quorate.limits.pathDepth=1000]")
        equal(client.call(*create("/" + "n" * 65_535)).err, 0, "a create with the longest path")
        for length in (65_537, 655_360):
            equal(client.call(*create("/" + "n" * (length - 1))).err, BAD_ARGUMENTS, f"a path of {length} bytes")
        equal(client.call(*create("/" + "s" * 65_530, flags=2)).err, BAD_ARGUMENTS, "a sequence number past the limit")
        server.wait_printed("[path bytes=65537, quorate.limits.pathBytes=65536]")


@test("overload.stored-paths")
def stored_paths(context: Context) -> None:
    """Znodes that are deeper than the limit still load, and can be read, changed and deleted."""
    ensemble = context.serving(1, kinds=("quorate",), **{"quorate.limits.pathDepth": 0})
    server, deepest = ensemble.servers[0], "/a" * 1005
    with wire.Client(server.client_port) as client:
        succeed(client, [create("/a" * depth) for depth in range(1, 501)])
        succeed(client, [create("/a" * depth) for depth in range(501, 1006)])
    server.stop()
    server.cfg.write_text(server.cfg.read_text().replace("quorate.limits.pathDepth=0\n", ""))
    ensemble.start()
    with wire.Client(server.client_port) as client:
        equal(client.call(*create(deepest + "/a")).err, BAD_ARGUMENTS, "a create below the deepest znode")
        equal(client.call(wire.SET_DATA, wire.set_data(deepest, b"new")).err, 0, "a set of the deepest znode")
        equal(client.call(wire.GET_DATA, wire.read(deepest)).data(), b"new", "its data")
        equal(client.call(wire.DELETE, wire.delete(deepest)).err, 0, "its deletion")


@test("overload.acl-limit")
def acl_limit(context: Context) -> None:
    """The longest ACL is stored and is not scanned by each operation of a multi; a longer one is refused."""
    server = start(context)
    with wire.Client(server.client_port) as client:
        longest, checks = ip_acl(32_768), [(CHECK, wire.delete("/long"))] * 40_000
        in_flight = [create_with("/long", longest), *checks]
        within_cpu_cap(server, "checks of a new ACL", lambda: succeed(client, in_flight))
        within_cpu_cap(server, "checks of a stored ACL", lambda: succeed(client, checks))
        too_long = ip_acl(32_769)
        equal(client.call(*create_with("/longer", too_long)).err, INVALID_ACL, "a create with one more entry")
        set_acl = wire.text("/long") + ip_acl(327_680) + struct.pack(">i", -1)
        equal(client.call(SET_ACL, set_acl).err, INVALID_ACL, "a setACL with ten times the entries")
        server.wait_printed("[ACL entries=32769, quorate.limits.aclEntries=32768]")


@test("overload.identity-limit")
def identity_limit(context: Context) -> None:
    """A connection can have 256 identities, including its address; the next login fails."""
    server = start(context)
    with wire.Client(server.client_port) as client:
        for n in range(1, 257):
            login = struct.pack(">i", 0) + wire.text("digest") + wire.text(f"user{n}:secret")
            equal(client.call(AUTH, login).err, 0 if n < 256 else AUTH_FAILED, f"login {n}")


@test("overload.quota-work")
def quota_work(context: Context) -> None:
    """Counting a quota's subtree again and again is cheap and exact, and a quota's text has a limit."""
    server = start(context)
    quota = "/zookeeper/quota/q"
    limits, stats = f"{quota}/zookeeper_limits", f"{quota}/zookeeper_stats"
    with wire.Client(server.client_port) as client:
        succeed(client, [create("/q"), create(quota), *(create(f"/q/{n}", b"12") for n in range(100_000))])
        recounts = [create(stats), (wire.DELETE, wire.delete(stats))] * 30_000 + [create(stats)]
        within_cpu_cap(server, "recounts", lambda: succeed(client, recounts))
        equal(client.call(wire.GET_DATA, wire.read(stats)).data(), b"count=100001,bytes=200000", "the usage")
        equal(client.call(*create(limits, b"count=-1,bytes=-1".ljust(256, b";"))).err, 0, "the longest quota text")
        for length in (257, 2560):
            reply = client.call(wire.SET_DATA, wire.set_data(limits, b";" * length))
            equal(reply.err, BAD_ARGUMENTS, f"a quota text of {length} bytes")
        server.wait_printed("[bytes of quota text=257, maximum=256]")


@test("overload.reconfig-without-permission")
def reconfig_without_permission(context: Context) -> None:
    """A long reconfig from a client without permission is refused unparsed; a short one gets ZooKeeper's error."""
    server = start(context, 3, reconfigEnabled="true")
    with wire.Client(server.client_port) as client:
        overhead = len(wire.reconfig(joining=""))
        for length, error in ((4096, BAD_ARGUMENTS), (4097, NO_AUTH), (40_960, NO_AUTH)):
            body = wire.reconfig(joining="x" * (length - overhead))
            equal(client.call(RECONFIG, body).err, error, f"a malformed reconfig of {length} bytes")

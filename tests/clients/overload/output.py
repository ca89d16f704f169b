"""Full servers under drawn combinations of fast and slow clients and leader changes (docs/overload.md)."""

import contextlib
import dataclasses
import functools
import itertools
import os
import random
import re
import resource
import selectors
import socket
import struct
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from .. import wire
from ..ensemble import Server
from ..harness import Context, check, equal, test
from ..parity.client import Request
from ..products.packages import debian
from .capacity import MIB, OVER_BUDGET, Cluster, Writer
from .floods import ADD_WATCH

VALUE_BYTES, EPHEMERALS = 100_000, 2000
# The frames of a reply without a body, of one with a stat, of one with a value, and of an event without its path.
HEADER_BYTES, EVENT_BYTES = 20, 32
SET_BYTES = HEADER_BYTES + wire.STAT_BYTES
GET_BYTES = SET_BYTES + 4 + VALUE_BYTES
STEP_S, STALL_S, PATIENCE_S = 0.1, 1.2, 60


@dataclasses.dataclass
class Traffic:
    """What a client has yet to send, and the bytes that it has yet to receive."""

    kind: str
    unsent: memoryview
    missing: int


def memory_mib(server: Server) -> int:
    """Returns what a cgroup would charge: the anonymous memory of a server, and its client sockets."""
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    sockets = subprocess.check_output(["ss", "-tmnH", f"sport = :{server.client_port}"], text=True)
    queues = re.findall(r"skmem:\(r(\d+),rb\d+,t\d+,tb\d+,f\d+,w(\d+)", sockets)
    return (int(re.findall(r"RssAnon:\s*(\d+)", status)[0]) * 1024 + sum(map(int, itertools.chain(*queues)))) // MIB


class Round:
    """The clients of one combination. All but the slow and the stalled ones read as fast as they can."""

    def __init__(self, server: Server, values: int, draws: random.Random, stack: contextlib.ExitStack) -> None:
        self.server, self.values, self.draws, self.stack = server, values, draws, stack
        self.selector = stack.enter_context(selectors.DefaultSelector())
        self.slow: list[socket.socket] = []
        self.at_start: list[tuple[wire.Client, Sequence[Request]]] = []
        self.buffer = bytearray(MIB)

    def connect(self) -> wire.Client:
        return self.stack.enter_context(wire.Client(self.server.client_port, wire.Session(40_000)))

    def path(self) -> str:
        return f"/v/{self.draws.randrange(self.values)}"

    def gets(self, count: int) -> list[Request]:
        return [(wire.GET_DATA, wire.read(self.path())) for _ in range(count)]

    def add(self, kind: str, client: wire.Client, requests: Sequence[Request], expected: int) -> None:
        frames = b"".join(wire.request(xid, *request) for xid, request in enumerate(requests, 100))
        client.socket.setblocking(False)
        events = selectors.EVENT_READ | (selectors.EVENT_WRITE if frames else 0)
        self.selector.register(client.socket, events, Traffic(kind, memoryview(frames), expected))

    def reads_behind_writes(self) -> None:
        mark = wire.SET_DATA, wire.set_data("/v", b"")
        for _ in range(self.draws.randint(50, 300)):
            count = self.draws.randint(1, 15)
            self.add("a reader", self.connect(), [mark, *self.gets(count), mark], 2 * SET_BYTES + count * GET_BYTES)

    def large_writes(self) -> None:
        for _ in range(self.draws.randint(20, 100)):
            sets = [(wire.SET_DATA, wire.set_data(self.path(), bytes(VALUE_BYTES))) for _ in range(4)]
            self.add("a writer", self.connect(), sets, 4 * SET_BYTES)

    def small_reads(self) -> None:
        for _ in range(20):
            self.add("a flood", self.connect(), [(wire.EXISTS, wire.read("/v"))] * 5000, 5000 * SET_BYTES)

    def events(self) -> None:
        owner, paths = self.connect(), [f"/e/{self.draws.random():.12f}-{n:04}" for n in range(EPHEMERALS)]
        for path in paths:
            owner.send(wire.CREATE, wire.create(path, b"", wire.EPHEMERAL))
        equal({owner.receive().err for _ in paths}, {0}, "the errors of the creates")
        for _ in range(self.draws.randint(50, 300)):
            watcher = self.connect()
            watcher.call(ADD_WATCH, wire.text("/e") + struct.pack(">i", 1))
            self.add("a watcher", watcher, [], sum(EVENT_BYTES + len(path) for path in paths))
        self.at_start.append((owner, [(wire.CLOSE, b"")]))

    def slow_readers(self) -> None:
        for _ in range(self.draws.randint(20, 100)):
            client = self.connect()
            client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16 << 10)
            self.at_start.append((client, self.gets(30)))
            self.slow.append(client.socket)

    def stalled_readers(self) -> None:
        self.at_start += [(self.connect(), self.gets(100)) for _ in range(self.draws.randint(20, 100))]

    def pump(self) -> None:
        for key, ready in self.selector.select(STEP_S):
            connection, traffic = key.fileobj, key.data
            if ready & selectors.EVENT_WRITE:
                traffic.unsent = traffic.unsent[connection.send(traffic.unsent) :]
                if not traffic.unsent:
                    self.selector.modify(connection, selectors.EVENT_READ, traffic)
            if ready & selectors.EVENT_READ:
                count = connection.recv_into(self.buffer)
                traffic.missing -= count
                check(count > 0 and traffic.missing >= 0, f"{traffic.kind} is closed, or gets too much")
                if not traffic.missing:
                    self.selector.unregister(connection)

    def run(self, stalled: Sequence[Server]) -> int:
        """Starts everything while some servers are stalled, and returns the server's highest memory in MiB."""
        for server in stalled:
            server.freeze()
        for client, requests in self.at_start:
            client.socket.sendall(b"".join(wire.request(xid, *request) for xid, request in enumerate(requests, 9000)))
            client.socket.setblocking(False)
        began, sampled, peak = time.monotonic(), 0.0, 0
        while (now := time.monotonic() - began) < STALL_S + 0.5 or self.selector.get_map():
            check(now < PATIENCE_S, f"still waiting: { ({key.data.kind for key in self.selector.get_map().values()}) }")
            self.pump()
            if now >= sampled + STEP_S:
                sampled, peak = now, max(peak, memory_mib(self.server))
                for connection in self.slow:
                    with contextlib.suppress(OSError):
                        connection.recv(5000)
                for server in stalled if now > STALL_S else []:
                    server.thaw()
        return peak


def survive(context: Context, cap: int, rounds: int) -> None:
    debian(context, {"iproute2": "ss"})
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    cluster = Cluster(context, cap, [0, 1, 2], maxClientCnxns=0)
    ensemble, highest = cluster.ensemble, 0
    cluster.start(*ensemble.servers)
    parents = [(wire.CREATE, wire.create(path, bytes(size))) for path, size in (("/v", 0), ("/e", 0), ("/r", 900_000))]
    values = ((wire.CREATE, wire.create(f"/v/{n}", bytes(VALUE_BYTES))) for n in itertools.count())
    filled = Writer(ensemble.leader()).run(itertools.chain(parents, values))
    equal(filled.error, OVER_BUDGET, "the error that ends the filling")
    # This makes room for the ephemeral znodes.
    Writer(ensemble.leader()).run([(wire.DELETE, wire.delete("/r"))])
    for number in range(rounds):
        cluster.settle()
        draws = random.Random(f"{os.environ.get('FLOODS_SEED', '0')} {cap} {number}")
        leader = ensemble.leader()
        followers = [server for server in ensemble.servers if server is not leader]
        target, stalled = draws.choice([(leader, []), (leader, followers), *[(followers[0], [leader])] * 2])
        with contextlib.ExitStack() as stack:
            one = Round(target, filled.done - len(parents), draws, stack)
            kinds = [one.reads_behind_writes, one.large_writes, one.small_reads, one.events]
            steps = draws.sample([*kinds, one.slow_readers, one.stalled_readers], draws.randint(2, 6))
            for step in steps:
                step()
            peak = one.run(stalled)
        context.say(f"{peak} MiB with {len(stalled)} stalled: {' '.join(step.__name__ for step in steps)}")
        check(peak * MIB < cap, f"{target} and its sockets have used {peak} MiB")
        highest = max(highest, peak)
    context.say(f"a server and its sockets have used at most {highest} of {cap // MIB} MiB")


for limit in (256, 1024):
    body = functools.partial(survive, cap=limit * MIB, rounds=int(os.environ.get("FLOODS_ROUNDS", "50")))
    body.__doc__ = f"a full server and its sockets stay within {limit} MiB, and clients that read get everything"
    test(f"capacity.output-{limit}m", 3600, on_request=True)(body)

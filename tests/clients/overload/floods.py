"""Full servers under drawn combinations of everything that makes them hold memory (docs/memory.md#the-account)."""

import contextlib
import functools
import itertools
import json
import os
import random
import resource
import shutil
import struct
import subprocess
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

from .. import wire
from ..ensemble import Server, four_letter
from ..findings import binary
from ..harness import Context, check, equal, test, until
from ..parity.client import Request, multi
from .capacity import MIB, OVER_BUDGET, PATIENCE_S, Cluster, Writer
from .memory import EXPORTER, metric

# The bytes of a name and of a value. All znodes have one parent.
SHAPES = {"names": (200, 0), "small": (16, 100), "large": (16, 500_000)}
GET_CHILDREN2, MULTI_READ, SET_WATCHES, ADD_WATCH = 12, 22, 101, 106
TOO_LARGE = -5
# The clients that do not read stay until the other steps are done, but within these bounds.
ROUND_S, MAX_ROUND_S = 3, 8
REWRITTEN_BYTES = 100 * MIB


class Bystander(threading.Thread):
    """Reads and writes a little in a session of 10 s, and reconnects like a client library."""

    def __init__(self, server: Server) -> None:
        super().__init__(daemon=True)
        self.server, self.session = server, wire.Session(10_000)
        self.is_done, self.reconnects = threading.Event(), -1
        self.start()

    def run(self) -> None:
        while not self.is_done.is_set() and (self.session.id or self.reconnects < 0):
            with contextlib.suppress(OSError), wire.Client(self.server.client_port, self.session, 7) as client:
                self.reconnects += 1
                while not self.is_done.wait(0.1):
                    client.call(wire.SET_DATA, wire.set_data("/q", b""))
                    client.call(wire.EXISTS, wire.read("/q"))
            time.sleep(0.1)


class Full:
    """Three full servers, and the things that are done to one of them."""

    def __init__(self, context: Context, cap: int, shape: str, **settings: object) -> None:
        self.context, self.cluster = context, Cluster(context, cap, [0, 1, 2], maxClientCnxns=0, **settings)
        (self.width, self.size), self.idle = SHAPES[shape], contextlib.ExitStack()
        self.ensemble, self.writing = self.cluster.ensemble, threading.Lock()
        self.cluster.start(*self.ensemble.servers)
        creates = (self.create(n) for n in itertools.count())
        filled = self.write(itertools.chain([(wire.CREATE, wire.create("/q", b""))], creates))
        equal(filled.error, OVER_BUDGET, "the error that ends the filling")
        self.count = filled.done - 1
        self.touched = range(self.count - 1, self.count - 1 - min(self.count, 100_000), -1)
        if self.size:
            self.touched = self.touched[: REWRITTEN_BYTES // self.size]
        self.cluster.settle()

    def path(self, n: int) -> str:
        return f"/q/{n:0{self.width}}"

    def create(self, n: int) -> Request:
        return wire.CREATE, wire.create(self.path(n), bytes(self.size))

    def write(self, requests: Iterable[Request], server: Server | None = None) -> Writer:
        return Writer(server or self.ensemble.leader()).run(requests)

    def send_unread(self, server: Server, clients: int, requests: Callable[[int], Iterable[Request]]) -> None:
        """Opens connections that send requests and read nothing. The server may close them."""
        for n in range(clients):
            with contextlib.suppress(OSError):
                client = self.idle.enter_context(wire.Client(server.client_port, wire.Session(40_000)))
                client.socket.settimeout(0.5)
                for request in requests(n):
                    client.send(*request)

    def http(self, server: Server, target: str) -> Any:
        request = urllib.request.Request(f"http://{self.cluster.admin[server]}{target}")
        request.add_header("Authorization", "digest super:secret")
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, None, PATIENCE_S) as response:
            return json.load(response)

    def multi_read(self, first: int, count: int = 60) -> Request:
        reads = [(wire.GET_DATA, wire.read(self.path((first + n) % self.count))) for n in range(count)]
        return MULTI_READ, multi(reads if self.size > 1000 else [(wire.GET_CHILDREN, wire.read("/q"))])[1]

    def watches(self, server: Server) -> None:
        def requests(client: int) -> Iterator[Request]:
            for at in range(0, 40_000, 4000):
                paths = b"".join(wire.text(f"/absent/{client}/{n:0200}") for n in range(at, at + 4000))
                yield SET_WATCHES, struct.pack(">qii", 0, 0, 4000) + paths + struct.pack(">i", 0)

        self.send_unread(server, self.cluster.cap // (100 * MIB), requests)

    def unread_values(self, server: Server) -> None:
        paths = itertools.cycle(self.path(n) for n in self.touched)
        self.send_unread(server, 100, lambda _: [(wire.GET_DATA, wire.read(next(paths))) for _ in range(12)])

    def unread_lists(self, server: Server) -> None:
        self.send_unread(server, 20, lambda _: [(wire.GET_CHILDREN, wire.read("/q"))] * 2)

    def unread_multi_reads(self, server: Server) -> None:
        self.send_unread(server, 5, lambda n: [self.multi_read(60 * n)])

    def unread_events(self, server: Server) -> None:
        self.send_unread(server, 20, lambda _: [(ADD_WATCH, wire.text("/q") + struct.pack(">i", 1))])

    def unfinished_requests(self, server: Server) -> None:
        start = wire.request(1, wire.SET_DATA, wire.set_data("/absent", bytes(1_000_000)))[:-1]
        for _ in range(100):
            with contextlib.suppress(OSError):
                client = self.idle.enter_context(wire.Client(server.client_port, wire.Session(40_000)))
                client.socket.settimeout(0.01)
                client.socket.sendall(start)

    def reads(self, server: Server) -> None:
        """A client that reads must get its answers, or the error for one that can never fit."""
        with wire.Client(server.client_port, wire.Session(4000), PATIENCE_S) as client:
            check(client.call(*self.multi_read(0)).err in (0, TOO_LARGE), "a multiRead has failed")
        with wire.Client(server.client_port, wire.Session(40_000), PATIENCE_S) as client:
            client.send(GET_CHILDREN2, wire.read("/q"))
            stream = client.socket.makefile("rb")
            reply = wire.Reply.parse(stream.read(int.from_bytes(stream.read(4))))
            equal(len(set(reply.children())), reply.stat().num_children, "the number of distinct names in a list")

    def rewrites(self, server: Server) -> None:
        with ThreadPoolExecutor() as pool, self.writing:
            snapshot = pool.submit(self.cluster.snapshot, server)
            sets = ((wire.SET_DATA, wire.set_data(self.path(n), b"x" * self.size)) for n in self.touched)
            equal(self.write(sets, server).error, 0, "the error of the rewrites")
            snapshot.result()

    def replacements(self, server: Server) -> None:
        with self.writing:
            pairs = (((wire.DELETE, wire.delete(self.path(n))), self.create(n)) for n in self.touched[:30_000])
            equal(self.write(itertools.chain.from_iterable(pairs), server).error, 0, "the error of the replacements")

    def listings(self, server: Server) -> None:
        for word in ("wchp", "wchc", "dump", "cons"):
            four_letter(server.client_port, word, PATIENCE_S)
        with contextlib.suppress(urllib.error.HTTPError):
            self.http(server, "/commands/watches_by_path")
        page = self.http(server, "/console/api/children?path=/q&from=100&limit=50")
        equal(len(page["children"]), 50, "the number of children on a page of the console")

    def backup(self, _: Server) -> None:
        self.cluster.back_up()

    def pause(self, spare: Server) -> None:
        spare.freeze()
        time.sleep(ROUND_S + 2)
        spare.thaw()

    def sync(self, spare: Server) -> None:
        spare.kill9()
        for name in ("version-2", "quorate"):
            shutil.rmtree(spare.data / name)
        spare.start()

    def round(self, draws: random.Random) -> None:
        leader = self.ensemble.leader()
        follower, spare = draws.sample([server for server in self.ensemble.servers if server is not leader], 2)
        target = draws.choice([leader, leader, follower])
        unread = [self.unread_values, self.unread_lists, self.unread_multi_reads, self.unread_events]
        floods = draws.sample([self.watches, self.unfinished_requests, *unread], draws.randint(3, 6))
        work = [self.reads, self.rewrites, self.replacements, self.listings, self.backup]
        steps = floods + draws.sample(work, draws.randint(2, 4))
        faults = draws.choice([[], [self.pause], [self.pause], [self.sync]])
        self.context.say(f"on {target} ({target.mode()}): {' '.join(step.__name__ for step in steps + faults)}")
        bystander = Bystander(target)
        with self.idle, ThreadPoolExecutor(len(steps)) as pool:
            began, running = time.monotonic(), [pool.submit(step, target) for step in steps]
            # A server ends with the thread that has started it.
            for fault in faults:
                fault(spare)
            time.sleep(max(0, began + ROUND_S - time.monotonic()))
            wait(running, max(0, began + MAX_ROUND_S - time.monotonic()))
            self.idle.close()
            for step in running:
                step.result()
        bystander.is_done.set()
        bystander.join()
        with wire.Client(target.client_port, bystander.session) as client:
            check(bystander.session.id != 0 and bystander.reconnects >= 0, "the bystander has lost its session")
            client.close()
        self.cluster.settle()
        self.context.say(f"at most {self.cluster.peak} MiB; the bystander has reconnected {bystander.reconnects} times")

    def empty(self) -> None:
        """The shell must fit beside a full server too."""
        shell = [binary(self.context), "cli", "--server", self.ensemble.follower().address]
        listed = subprocess.run([*shell, "ls", "/q"], capture_output=True, check=False)
        equal((listed.returncode, listed.stdout.count(b",") + 1), (0, self.count), "the result of ls")
        done = subprocess.run(
            ["prlimit", f"--data={96 * MIB}", *shell, "deleteall", "/q"], capture_output=True, text=True, check=False
        )
        equal(done.returncode, 0, f"the exit code of deleteall ({done.stderr[-500:]})")
        check(self.cluster.settle() < 10, "deleteall has left znodes")


def survive(context: Context, cap: int, shape: str, rounds: int) -> None:
    full = Full(context, cap, shape)
    seed = int(os.environ.get("FLOODS_SEED", "0"))
    for number in range(rounds):
        full.round(random.Random(f"{seed} {cap} {shape} {number}"))
    full.empty()
    context.say(f"{full.count} znodes; a server has used at most {full.cluster.peak} of {cap // MIB} MiB")


@test("overload.full-parent", limit_s=PATIENCE_S)
def full_parent(context: Context) -> None:
    """three servers whose memory one parent's names fill survive floods, list that parent, and can be emptied"""
    survive(context, 256 * MIB, "names", 1)


@test("overload.large-read", limit_s=PATIENCE_S)
def large_read(context: Context) -> None:
    """on a full server, a large read closes no other reader, and does not wait for memory that it does not need"""
    # The limit on results is all that the account has here, and the leader outwaits the reads below.
    full = Full(context, 320 * MIB, "large", syncLimit=100, **EXPORTER)
    leader, get = full.ensemble.leader(), (wire.GET_DATA, wire.read(full.path(0)))
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(40) as pool:
        clients = (wire.Client(leader.client_port, wire.Session(40_000)) for _ in range(41))
        large, *readers = map(stack.enter_context, clients)
        for reader, _ in itertools.product(readers, range(20)):
            reader.send(*get)
        until("unread replies", lambda: metric(leader, "account_bytes") > 12 * MIB)
        large.send(*full.multi_read(0, 6))
        errors = pool.map(lambda reader: {reader.receive().err for _ in range(20)}, readers)
        equal(({large.receive().err}, set().union(*errors)), ({0}, {0}), "the errors of the reads")
    follower = full.ensemble.follower()
    follower.freeze()
    sets = ((wire.SET_DATA, wire.set_data(full.path(n), bytes(full.size))) for n in range(40))
    equal(full.write(sets).error, 0, "the error of the writes")
    with wire.Client(leader.client_port, timeout_s=20) as client:
        for request in (full.multi_read(0, 6), (MULTI_READ, multi([(wire.GET_CHILDREN, wire.read("/q"))] * 300)[1])):
            equal(client.call(*request).err, 0, "the error of a multiRead beside the queue of a paused follower")
    follower.thaw()


@test("overload.memory-resize")
def memory_resize(context: Context) -> None:
    """a server follows its memory limit down and up without a restart"""
    ensemble = context.ensemble(1, kinds=("quorate",))
    (server,) = ensemble.servers
    ensemble.start()
    numbers = itertools.count()
    for mib, budget_mib in ((192, 96), (256, 160)):
        resource.prlimit(server.process.pid, resource.RLIMIT_DATA, (mib * MIB, resource.RLIM_INFINITY))
        server.wait_printed(f" to {mib}.0 MiB; ")
        with wire.Client(server.client_port) as client:
            while not (error := client.call(wire.CREATE, wire.create(f"/{next(numbers)}", bytes(MIB - 200))).err):
                pass
            equal(error, OVER_BUDGET, "the error that ends the filling")
            stored = len(client.call(wire.GET_CHILDREN, wire.read("/")).children()) - 1
        check(budget_mib - 2 <= stored <= budget_mib, f"the server has stored {stored} MiB in {mib}")


@test("overload.backup-memory")
def backup_memory(context: Context) -> None:
    """a backup holds no values, and refuses before it starts if the names do not fit"""
    cluster = Cluster(context, 1024 * MIB, [0, 1, 2])
    cluster.start(*cluster.ensemble.servers)
    destination, admin = context.directory / "backup", ",".join(cluster.admin.values())
    command = ["prlimit", f"--data={100 * MIB}", binary(context), "backup", destination, "--admin", admin]
    run = functools.partial(subprocess.run, command, env=os.environ | {"QUORATE_LOGIN": "super:secret"}, text=True)
    for name_bytes, size, code in ((4, 60_000, 0), (60_000, 0, 1)):
        with wire.Client(cluster.ensemble.leader().client_port) as client:
            for n in range(2000):
                reply = client.call(wire.CREATE, wire.create(f"/{n:0{name_bytes}}", bytes(size)))
                equal(reply.err, 0, "the error of a create")
        cluster.settle()
        done = run(capture_output=True, check=False)
        equal(done.returncode, code, f"the exit code of the backup ({done.stderr})")
    check("give this command more memory" in done.stderr, f"the refusal is {done.stderr!r}")


for limit, each in itertools.product((256, 1024), SHAPES):
    body = functools.partial(survive, cap=limit * MIB, shape=each, rounds=int(os.environ.get("FLOODS_ROUNDS", "17")))
    body.__doc__ = f"three full servers stay within {limit} MiB under drawn floods, commands, snapshots and syncs"
    test(f"capacity.floods-{limit}m-{each}", 3600, on_request=True)(body)

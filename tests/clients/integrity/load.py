"""Writers and readers of values that follow from a znode's path and version, so that any reader can verify them."""

import contextlib
import hashlib
import random
from collections.abc import Callable, Sequence
from functools import partial

from .. import wire
from ..background import Background
from ..ensemble import Server
from ..harness import Context, Failure, equal, until

# The errors that a failover can cause: ConnectionLoss, SessionExpired and SessionMoved. BadVersion follows a write that
# was committed after its connection had broken.
INTERRUPTED = (-4, -112, -118, wire.BAD_VERSION)
ZNODES_PER_WRITER = 8
# These znodes are never written again, so that they soon exist only in snapshots.
COLD_ZNODES = 20
GAP_S = 0.025


def value(path: str, version: int) -> bytes:
    return hashlib.shake_128(f"{path} {version}".encode()).digest(20 + version * 37 % 200)


class Worker(Background):
    """Repeats a step on one server, and opens a new session whenever the connection breaks."""

    def __init__(self, context: Context, server: Server, step: Callable[[wire.Client, bool], None]) -> None:
        self.steps = self.disconnects = 0
        self._server, self._step = server, step
        super().__init__(context, f"a client of {server}")

    def _run(self) -> None:
        while not self.stopping.wait(2 * GAP_S):
            with contextlib.suppress(OSError), wire.Client(self._server.client_port) as client:
                self._use(client)

    def _use(self, client: wire.Client) -> None:
        is_first = True
        try:
            while not self.stopping.wait(GAP_S):
                self._step(client, is_first)
                self.steps += 1
                is_first = False
        except OSError:
            self.disconnects += 1


class Load:
    """One writer and one reader on each server."""

    def __init__(self, context: Context, servers: Sequence[Server]) -> None:
        self._servers = servers
        own = {server: [f"/s{server.sid}-{n}" for n in range(ZNODES_PER_WRITER)] for server in servers}
        self._paths = [*(f"/cold-{n}" for n in range(COLD_ZNODES)), *(path for paths in own.values() for path in paths)]
        # The newest version of each znode that its writer has seen.
        self._versions = dict.fromkeys(self._paths, 0)
        self._stats: dict[tuple[str, int], wire.Stat] = {}
        with wire.Client(servers[0].client_port) as client:
            for path in self._paths:
                equal(client.call(wire.CREATE, wire.create(path, value(path, 0))).err, 0, f"creating {path}")
            client.close()
        self._writers = [Worker(context, server, self._writer(paths)) for server, paths in own.items()]
        self._readers = [Worker(context, server, self._read_any) for server in servers]
        self._workers = [*self._writers, *self._readers]
        self.progress()

    def __str__(self) -> str:
        writes, reads = (sum(worker.steps for worker in workers) for workers in (self._writers, self._readers))
        return f"{writes} acknowledged writes, {reads} verified reads"

    @property
    def disconnects(self) -> int:
        return sum(worker.disconnects for worker in self._workers)

    def progress(self, steps: int = 2) -> None:
        """Waits until every client has had more requests answered, and fails if one has seen a wrong result."""
        goals = {worker: worker.steps + steps for worker in self._workers}

        def reached() -> bool:
            for worker in self._workers:
                worker.check()
            return all(worker.steps >= goal for worker, goal in goals.items())

        until("writes and reads on every server", reached)

    def verify(self) -> None:
        """Checks that every server has every write that was acknowledged so far, and that the load goes on."""
        self.progress()
        for server in self._servers:
            until(f"all znodes of {server}", partial(self._has_everything, server), interval_s=0.1)

    def stop(self) -> None:
        for worker in self._workers:
            worker.stop()

    def _has_everything(self, server: Server) -> bool:
        versions = dict(self._versions)
        # A new session is a transaction, so its server has applied all earlier ones.
        with contextlib.suppress(OSError), wire.Client(server.client_port) as client:
            for path, version in versions.items():
                self._read(client, path, version)
            client.close()
            return True
        return False

    def _writer(self, paths: list[str]) -> Callable[[wire.Client, bool], None]:
        def write(client: wire.Client, is_first: bool) -> None:
            if is_first:
                for path in paths:
                    self._versions[path] = self._read(client, path, self._versions[path])
            path = random.choice(paths)
            # The write is conditional, so it cannot hide the loss of an earlier one.
            version = self._versions[path]
            self._call(client, path, wire.SET_DATA, wire.set_data(path, value(path, version + 1), version))
            self._versions[path] = version + 1

        return write

    def _read_any(self, client: wire.Client, _is_first: bool) -> None:
        self._read(client, random.choice(self._paths), 0)

    def _read(self, client: wire.Client, path: str, at_least: int) -> int:
        """Verifies a znode, and returns its version."""
        reply = self._call(client, path, wire.GET_DATA, wire.read(path))
        version = reply.stat().version
        equal(reply.data(), value(path, version), f"version {version} of {path}")
        if version < at_least:
            raise Failure(f"an acknowledged write is lost: {path} has version {version} instead of {at_least}")
        return version

    def _call(self, client: wire.Client, path: str, op: int, body: bytes) -> wire.Reply:
        """Returns a successful reply, whose stat must equal every earlier one of the same version."""
        reply = client.call(op, body)
        if reply.err in INTERRUPTED:
            raise ConnectionError(f"error {reply.err}")
        equal(reply.err, 0, f"the error of request {op} for {path}")
        stat = reply.stat()
        equal(stat, self._stats.setdefault((path, stat.version), stat), f"the stat of {path}")
        return reply

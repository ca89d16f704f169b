"""A client that keeps writing while a test disturbs the servers, and the check that no acknowledged write is lost."""

import posixpath
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple, Protocol

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.interfaces import IAsyncResult

from .background import Background
from .ensemble import Server
from .harness import PATIENCE_S, Context, check, until
from .subject import PATIENT


class Write(NamedTuple):
    """An acknowledged create."""

    path: str
    # The znode's czxid, or 0 if the client does not report it.
    zxid: int = 0
    # The monotonic time of the acknowledgement.
    at: float = 0.0


class Source(Protocol):
    """A writer in this process or in another."""

    @property
    def acknowledged(self) -> Sequence[Write]: ...


def await_writes(writers: Sequence[Source], count: int = 3) -> None:
    """Waits until every writer has had `count` more writes acknowledged."""
    goals = [(writer, len(writer.acknowledged) + count) for writer in writers]
    until("writes to be acknowledged", lambda: all(len(writer.acknowledged) >= goal for writer, goal in goals))


def check_none_lost(reader: KazooClient, writes: Iterable[Write]) -> set[str]:
    """Checks that the reader's server has every write. Returns the other znodes below the same parents."""
    expected = {write.path for write in writes}
    check(expected, "no write was acknowledged")
    reader.retry(reader.sync, "/")
    parents = {posixpath.dirname(path) for path in expected}
    stored = {posixpath.join(parent, name) for parent in parents for name in reader.retry(reader.get_children, parent)}
    lost = sorted(expected - stored)
    check(not lost, f"{reader.hosts} lacks {len(lost)} of {len(expected)} acknowledged writes, such as {lost[:3]}")
    return stored - expected


def connect(context: Context, hosts: str, timeout_s: int = 60, **options: Any) -> KazooClient:
    """Returns a client that keeps trying to connect."""
    client = KazooClient(hosts, timeout_s, connection_retry=PATIENT, command_retry=PATIENT, **options)
    context.cleanup(lambda: (client.stop(), client.close()))
    client.start(PATIENCE_S)
    return client


def check_servers(context: Context, servers: Iterable[Server], writes: Sequence[Write]) -> None:
    """Checks that each of the servers has every write."""
    for server in servers:
        reader = connect(context, server.address)
        check_none_lost(reader, writes)
        reader.stop()
    context.say(f"all {len(writes)} acknowledged writes are there")


class WriteLoop(Background):
    """Calls `create` with 0, 1, 2 and so on in a thread. It returns None for a write that failed.

    The number belongs in the znode's name, so that a later write cannot hide the loss of an earlier one.
    """

    def __init__(self, context: Context, create: Callable[[int], Write | None], gap_s: float = 0.02) -> None:
        self.acknowledged: list[Write] = []
        self.attempts = 0
        self._attempt, self._gap_s = create, gap_s
        super().__init__(context, "the writer")

    def _run(self) -> None:
        while not self.stopping.wait(self._gap_s):
            if write := self._attempt(self.attempts):
                self.acknowledged.append(write)
            self.attempts += 1

    def progress(self) -> None:
        """Waits until more writes have been acknowledged."""
        await_writes([self])


class Writer(WriteLoop):
    """A kazoo client that creates znodes below `parent`, through any of the servers or hosts."""

    def __init__(
        self, context: Context, servers: Iterable[Server] | str, parent: str = "/", timeout_s: int = 30, **options: Any
    ) -> None:
        hosts = servers if isinstance(servers, str) else ",".join(server.address for server in servers)
        self.context = context
        self.parent = parent
        self.client = connect(context, hosts, timeout_s, **options)
        self.states: list[str] = []
        self.client.add_listener(self.states.append)
        self.client.retry(self.client.ensure_path, parent)
        super().__init__(context, self._create)
        self.progress()

    def _send(self, attempt: int) -> IAsyncResult:
        return self.client.create_async(posixpath.join(self.parent, f"write-{attempt}"), include_data=True)

    def _create(self, attempt: int) -> Write | None:
        try:
            path, stat = self._send(attempt).get(timeout=5)
        except (KazooException, KazooTimeoutError):
            return None
        return Write(path, stat.czxid, time.monotonic())

    def verify(self, servers: Iterable[Server]) -> None:
        """Checks that writes go on, and that each of the servers has every acknowledged one."""
        self.progress()
        check_servers(self.context, servers, list(self.acknowledged))

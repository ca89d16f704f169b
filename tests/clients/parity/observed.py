"""What the clients of one ensemble saw, and the bookkeeping that all kinds of clients share."""

import asyncio
import contextlib
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from ..harness import PATIENCE_S, Failure

CONNECTION_LOSS = -4


@dataclass
class Observed:
    """The outcome of one condition on one kind of server."""

    # Failed requests by cause. A connection loss is not among them, because it counts as a disconnect.
    failures: dict[str, int] = field(default_factory=dict)
    disconnects: int = 0
    lost_sessions: int = 0
    lost_events: int = 0
    client_crashes: int = 0
    server_crashes: int = 0
    # The MB of values that were stored when memory ran out, if the condition goes that far.
    stored_mb: int = 0
    # The longest time that a bystander's small request took.
    pause_s: float = 0.0
    # Measurements which show that the condition happened.
    evidence: list[str] = field(default_factory=list)

    @property
    def errors(self) -> int:
        return sum(self.failures.values())

    def fail(self, cause: str) -> None:
        """Counts an error."""
        self.failures[cause] = self.failures.get(cause, 0) + 1


async def within(seconds: float, probe: Callable[[], object]) -> bool:
    """Returns whether the probe became true in time."""
    deadline = time.monotonic() + seconds
    while not probe():
        if time.monotonic() > deadline:
            return False
        await asyncio.sleep(0.05)
    return True


class Session(ABC):
    """A client with one session, which it does not replace when it is lost."""

    def __init__(self, observed: Observed, name: str, timeout_s: float) -> None:
        self.observed = observed
        self.name = name
        self.timeout_s = timeout_s
        self.events = 0
        self.expected_events = 0
        self.connections = 0
        self.ended = False
        self.connected = asyncio.Event()
        self._expiry: asyncio.TimerHandle | None = None

    @abstractmethod
    async def create(self, path: str, size: int = 1) -> bool:
        """Creates a znode, and returns whether that succeeded."""

    @abstractmethod
    async def set(self, path: str, size: int = 1) -> bool:
        """Sets a znode's value, and returns whether that succeeded."""

    @abstractmethod
    async def watch(self, path: str) -> bool:
        """Sets a one-shot watch on a znode that exists, and returns whether that succeeded."""

    @abstractmethod
    async def children(self, path: str) -> bool:
        """Lists a znode's children, and returns whether that succeeded."""

    def stop(self) -> None:
        """Ends the client without closing its session. Nothing is counted for it afterwards."""
        self.ended = True
        self.connected.clear()

    async def established(self) -> None:
        """Waits for the first connection."""
        if not await within(PATIENCE_S, lambda: self.connections):
            raise Failure(f"{self.name} got no session")

    def _on_connect(self) -> None:
        self.connections += 1
        self.connected.set()
        if self._expiry:
            self._expiry.cancel()

    def _on_disconnect(self, *, deliberate: bool = False) -> None:
        if self.connected.is_set():
            self.connected.clear()
            self.observed.disconnects += not deliberate
            # Like Curator, a client gives its session up when it has had no connection for the session timeout.
            self._expiry = asyncio.get_running_loop().call_later(self.timeout_s, self._on_expiry)

    def _on_expiry(self) -> None:
        if not self.ended:
            self.observed.lost_sessions += 1
            self.stop()

    async def _in_time[T](self, request: Awaitable[T]) -> T | None:
        """Waits for a request. One that takes longer than the session timeout has failed."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self.timeout_s):
                return await request
        if not self.ended:
            self.observed.fail("no reply within the session timeout")
        return None

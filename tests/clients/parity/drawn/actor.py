"""The client of a production run: the Java client's timing, and Curator's rule for a lost session."""

import asyncio
import collections
import time
from collections.abc import Mapping

from ... import wire
from ..client import ADD_WATCH, EVENT_XID, LOST, Client, Request
from ..observed import CONNECTION_LOSS, Observed
from .switch import address, number

SESSION_EXPIRED = -112
# The first two are counted as what they are. The others are correct answers after a lost reply.
NOT_ERRORS = (CONNECTION_LOSS, SESSION_EXPIRED, 0, wire.NO_NODE, wire.NODE_EXISTS)
READS = (wire.GET_DATA, wire.EXISTS, ADD_WATCH)
DATA_CHANGED = (3).to_bytes(4, "big")


class Actor(Client):
    """Tries the servers in turn, replaces a lost session, and keeps its own account of costs."""

    def __init__(self, name: str, servers: Mapping[int, str], timeout_s: float) -> None:
        """`servers` has the address for each client port, with the first choice first."""
        super().__init__(Observed(), number(name), list(servers), timeout_s)
        self.name = name
        # The events for changed data.
        self.changes = 0
        self._source = address(name)
        self._servers = servers
        self._attempts = 0
        self._writes_sent_at: collections.deque[float] = collections.deque()
        self._cut_off_at: float | None = None

    @property
    def in_flight(self) -> int:
        return len(self._pending)

    @property
    def longest_pause_s(self) -> float:
        """Includes the pause that has not ended yet."""
        began = self._waiting_since()
        return max(self.observed.pause_s, 0 if began is None else time.monotonic() - began)

    def watches(self, path: str) -> bool:
        return path in self._persistent_watches

    def submit(self, request: Request) -> asyncio.Future[wire.Reply]:
        """Sends a request on the current connection."""
        op, body = request
        reply = self._send(op, body)
        if op not in READS:
            self._writes_sent_at.append(time.monotonic())
        reply.add_done_callback(lambda _: self._on_reply(request, LOST if reply.cancelled() else reply.result()))
        return reply

    async def ask(self, request: Request) -> wire.Reply:
        """Sends a request once there is a connection. It is not repeated."""
        while not self.connected.is_set():
            await self.connected.wait()
        return await self.submit(request)

    def _waiting_since(self) -> float | None:
        return self._cut_off_at or next(iter(self._writes_sent_at), None)

    def _on_reply(self, request: Request, reply: wire.Reply) -> None:
        op, body = request
        if op not in READS:
            self.observed.pause_s = self.longest_pause_s
            self._writes_sent_at.popleft()
        if reply.err not in NOT_ERRORS:
            self.observed.fail(f"error {reply.err}")
        if op == ADD_WATCH and not reply.err:
            self._persistent_watches.append(body[4:-4].decode())

    def _receive(self, frame: bytes) -> None:
        self.changes += int.from_bytes(frame[:4], "big", signed=True) == EVENT_XID and frame[16:20] == DATA_CHANGED
        super()._receive(frame)

    async def _dial(self, port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        self._attempts += 1
        return await asyncio.open_connection(self._servers[port], port, local_addr=(self._source, 0))

    def _back_off_s(self) -> float:
        # The Java client waits another second whenever the turn comes to the server that it was last connected to.
        return self._random.random() + ((self._attempts + 1) % len(self._servers) == 0)

    def _on_connect(self) -> None:
        self.observed.pause_s = self.longest_pause_s
        self._attempts, self._cut_off_at = 0, None
        super()._on_connect()

    def _on_disconnect(self, *, deliberate: bool = False) -> None:
        if self.connected.is_set():
            self._cut_off_at = self._waiting_since() or time.monotonic()
        super()._on_disconnect(deliberate=deliberate)

    def _on_expiry(self) -> None:
        if self.ended:
            return
        self.observed.lost_sessions += 1
        self._expiry.cancel()
        self._session = wire.Session(int(self.timeout_s * 1000))
        self._persistent_watches.clear()
        # An attempt that is under way would resume the old session.
        self._task.cancel()
        self._task = asyncio.create_task(self._run())

"""A client that is cheap enough to run by the hundred, with the Java client's rules for pings and reconnects."""

import asyncio
import collections
import contextlib
import itertools
import random
import struct
import time
from collections.abc import Iterable, Sequence

from .. import wire
from .observed import CONNECTION_LOSS, Observed, Session

MULTI, MULTI_READ, SET_WATCHES_2, ADD_WATCH = 14, 22, 105, 106
EVENT_XID, SET_WATCHES_XID = -1, -8
SET_WATCHES_BYTES = 128 << 10
RECURSIVE = struct.pack(">i", 1)
LOST = wire.Reply(0, 0, CONNECTION_LOSS, b"")

Request = tuple[int, bytes]


def multi(requests: Iterable[Request], op: int = MULTI) -> Request:
    """Combines requests into a multi or a multiRead."""
    parts = b"".join(struct.pack(">i?i", kind, False, -1) + body for kind, body in requests)
    return op, parts + struct.pack(">i?i", -1, True, -1)


def vector(paths: Sequence[str]) -> bytes:
    return struct.pack(">i", len(paths)) + b"".join(map(wire.text, paths))


class Client(Session):
    """Tries its ports in order, from a source address of its own, so that the limit per address does not apply."""

    def __init__(self, observed: Observed, number: int, ports: Sequence[int], timeout_s: float) -> None:
        super().__init__(observed, f"client {number}", timeout_s)
        self._source = f"127.1.{number // 250}.{number % 250 + 1}"
        self._ports = ports
        self._turns = itertools.cycle(ports)
        self._random = random.Random(number)
        self._session = wire.Session(int(timeout_s * 1000))
        self._writer: asyncio.StreamWriter | None = None
        self._pending: collections.deque[tuple[int, asyncio.Future[wire.Reply]]] = collections.deque()
        self._xids = itertools.count(1)
        self._pings = 0
        self._sent = self._heard = 0.0
        self._data_watches: set[str] = set()
        self._absent_watches: list[str] = []
        self._persistent_watches: list[str] = []
        self._recursive_watches: list[str] = []
        self._task = asyncio.create_task(self._run())

    async def call(self, op: int, body: bytes = b"", tolerate: int = 0) -> wire.Reply | None:
        """Returns the reply, or None if the request failed. The error code `tolerate` is not a failure."""
        reply = None if self.ended else await self._in_time(self._exchange(op, body))
        if reply is None or reply is LOST:
            return None
        code = reply.err
        if op == MULTI and not code and reply.body[:4] == b"\xff" * 4:
            # Every result of a failed multi is a header and an error code.
            code = min(error for *_, error in struct.iter_unpack(">i?ii", reply.body[:-9]))
        if code not in (0, tolerate):
            self.observed.fail(f"error {code}")
            return None
        return reply

    async def pipeline(self, requests: Iterable[Request], window: int) -> int:
        """Keeps `window` requests in flight until one fails, and returns how many succeeded."""
        remaining, outcomes = iter(requests), collections.Counter[bool]()

        async def send() -> None:
            while not outcomes[False] and (request := next(remaining, None)):
                outcomes[await self.call(*request) is not None] += 1

        await asyncio.gather(*(send() for _ in range(window)))
        return outcomes[True]

    async def create(self, path: str, size: int = 1, flags: int = 0) -> bool:
        return await self.call(wire.CREATE, wire.create(path, bytes(size), flags)) is not None

    async def set(self, path: str, size: int = 1) -> bool:
        return await self.call(wire.SET_DATA, wire.set_data(path, bytes(size))) is not None

    async def get(self, path: str) -> wire.Reply | None:
        """Reads a znode."""
        return await self.call(wire.GET_DATA, wire.read(path))

    async def watch(self, path: str) -> bool:
        if watching := await self.call(wire.EXISTS, wire.read(path, watch=True)) is not None:
            self._data_watches.add(path)
        return watching

    async def children(self, path: str) -> bool:
        return await self.call(wire.GET_CHILDREN, wire.read(path)) is not None

    async def watch_recursively(self, path: str) -> None:
        """Adds a persistent recursive watch."""
        if await self.call(ADD_WATCH, wire.text(path) + RECURSIVE):
            self._recursive_watches.append(path)

    async def watch_absent(self, paths: Sequence[str]) -> None:
        """Watches for the creation of many znodes. It sends setWatches, which is cheaper than one request each."""
        self._absent_watches += paths
        await self.pipeline(((SET_WATCHES_2, body) for body in self._watch_lists([], paths, [], [])), 1)

    async def close(self) -> None:
        """Closes the session."""
        closed = self._send(wire.CLOSE, b"") if self.connected.is_set() else None
        self.ended = True
        self.connected.clear()
        if closed:
            await self._in_time(closed)
        self.stop()

    def drop(self) -> None:
        """Breaks the connection, as a restarted load balancer does. That is not counted as a disconnect."""
        self._on_disconnect(deliberate=True)
        self._writer.transport.abort()

    def stop(self) -> None:
        super().stop()
        self._task.cancel()

    async def _exchange(self, op: int, body: bytes) -> wire.Reply:
        while not self.connected.is_set():
            await self.connected.wait()
        return await self._send(op, body)

    def _send(self, op: int, body: bytes) -> asyncio.Future[wire.Reply]:
        self._pending.append((next(self._xids), asyncio.get_running_loop().create_future()))
        xid, reply = self._pending[-1]
        self._write(wire.request(xid, op, body))
        return reply

    def _write(self, frame: bytes) -> None:
        self._writer.write(frame)
        self._sent = time.monotonic()

    def _watch_lists(
        self, data: Sequence[str], absent: Sequence[str], persistent: Sequence[str], recursive: Sequence[str]
    ) -> list[bytes]:
        lists = (data, absent, [], persistent, recursive)
        step = SET_WATCHES_BYTES // max(map(len, itertools.chain(*lists)), default=1)
        return [
            struct.pack(">q", self._session.last_zxid) + b"".join(vector(paths[at : at + step]) for paths in lists)
            for at in range(0, max(map(len, lists)), step)
        ]

    async def _run(self) -> None:
        for port in self._turns:
            try:
                with contextlib.suppress(OSError, EOFError):
                    await self._serve(await self._connect(port))
            finally:
                if self._writer:
                    self._writer.transport.abort()
                self._on_disconnect()
                for _, reply in self._pending:
                    if not reply.done():
                        reply.set_result(LOST)
                self._pending.clear()
            await asyncio.sleep(self._back_off_s())

    def _back_off_s(self) -> float:
        """Returns the time to wait before the next attempt to connect."""
        return self._random.uniform(0.1, 0.5)

    async def _dial(self, port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection("127.0.0.1", port, local_addr=(self._source, 0))

    async def _connect(self, port: int) -> asyncio.StreamReader:
        async with asyncio.timeout(self.timeout_s / len(self._ports)):
            reader, self._writer = await self._dial(port)
            self._write(self._session.hello())
            response = await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))
        if not self._session.accept(response):
            self._on_expiry()
            raise EOFError
        watches = (list(self._data_watches), self._absent_watches, self._persistent_watches, self._recursive_watches)
        for body in self._watch_lists(*watches):
            self._write(wire.request(SET_WATCHES_XID, SET_WATCHES_2, body))
        self._heard, self._pings = time.monotonic(), 0
        self._on_connect()
        return reader

    async def _serve(self, reader: asyncio.StreamReader) -> None:
        """Pings after a third of the session timeout, and gives up after two thirds without a whole frame."""
        unread, ping_s, silence_s = bytearray(), min(self.timeout_s / 3, 10), self.timeout_s * 2 / 3
        while (now := time.monotonic()) < self._heard + silence_s:
            if now >= self._sent + ping_s:
                self._pings += 1
                self._write(wire.request(wire.PING_XID, wire.PING))
            try:
                async with asyncio.timeout(min(self._sent + ping_s, self._heard + silence_s) - now):
                    chunk = await reader.read(1 << 20)
            except TimeoutError:
                continue
            if not chunk:
                return
            unread += chunk
            at = 0
            while len(unread) >= at + 4 and len(unread) >= (end := at + 4 + int.from_bytes(unread[at : at + 4], "big")):
                self._receive(bytes(unread[at + 4 : end]))
                at = end
            if at:
                del unread[:at]
                self._heard = time.monotonic()

    def _receive(self, frame: bytes) -> None:
        xid = int.from_bytes(frame[:4], "big", signed=True)
        if xid == EVENT_XID:
            self.events += 1
            self._data_watches.discard(frame[28:].decode())
        elif xid == wire.PING_XID and (self._pings or self._pending):
            # A server may reassure a client that waits for a reply and sends no ping.
            self._pings = max(0, self._pings - 1)
        elif self._pending and xid == self._pending[0][0]:
            reply, (_, waiting) = wire.Reply.parse(frame), self._pending.popleft()
            self._session.last_zxid = max(self._session.last_zxid, reply.zxid)
            if not waiting.done():
                waiting.set_result(reply)
        elif xid != SET_WATCHES_XID:
            self.observed.fail("a reply without a request")

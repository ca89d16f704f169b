"""A client of a production run whose connection, pings and session are kazoo's."""

import asyncio
import contextlib
import logging
import socket
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss
from kazoo.handlers.threading import AsyncResult, SequentialThreadingHandler

from ... import wire
from ..client import ADD_WATCH, LOST, Request
from .actor import Actor

SILENT = logging.Logger("kazoo", logging.CRITICAL)


@dataclass
class Encoded:
    """A request in the form that kazoo queues. Its API lacks container and TTL znodes."""

    type: int
    body: bytes

    def serialize(self) -> bytes:
        return self.body

    def deserialize(self, frame: bytes, _offset: int) -> wire.Reply:
        return wire.Reply.parse(frame)


class Handler(SequentialThreadingHandler):
    """Connects from the client's own address."""

    def __init__(self, source: str) -> None:
        super().__init__()
        self._source = source

    def create_connection(self, address: tuple[str, int], timeout: float, **_tls: Any) -> socket.socket:
        made = socket.create_connection(address, timeout, (self._source, 0))
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return made


class KazooActor(Actor):
    """Keeps the same account of costs. It sets no watch, because kazoo has no persistent ones."""

    _kazoo: KazooClient

    async def ask(self, request: Request) -> wire.Reply:
        return wire.Reply(0, 0, 0, b"") if request[0] == ADD_WATCH else await super().ask(request)

    async def _run(self) -> None:
        hosts = ",".join(f"{host}:{port}" for port, host in self._servers.items())
        retry = {"max_tries": -1, "max_delay": 1}
        self._kazoo = kazoo = KazooClient(
            hosts, self.timeout_s, handler=Handler(self._source), randomize_hosts=False, connection_retry=retry
        )
        kazoo.logger = kazoo._connection.logger = SILENT
        kazoo.add_listener(self._in_loop(self._on_state))
        kazoo.start_async()
        try:
            await asyncio.Future()
        finally:
            # `stop` would close the session, and wait for the network.
            kazoo._stopped.set()
            with contextlib.suppress(OSError, AttributeError):
                kazoo._connection._socket.shutdown(socket.SHUT_RDWR)

    def _in_loop(self, callback: Callable[[Any], None]) -> Callable[[Any], None]:
        """Returns a callback for kazoo's threads, which may outlive the event loop."""
        loop = asyncio.get_running_loop()

        def schedule(argument: Any) -> None:
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(callback, argument)

        return schedule

    def _on_state(self, state: str) -> None:
        if self.ended:
            return
        if state == KazooState.CONNECTED:
            self._on_connect()
        elif state == KazooState.SUSPENDED:
            self._on_disconnect()
        else:
            self.observed.lost_sessions += 1

    def _on_expiry(self) -> None:
        """Does nothing, because kazoo keeps its session until a server says that it has expired."""

    def _send(self, op: int, body: bytes) -> asyncio.Future[wire.Reply]:
        entry = (next(self._xids), asyncio.get_running_loop().create_future())
        self._pending.append(entry)

        def finish(result: AsyncResult) -> None:
            self._pending.remove(entry)
            if not entry[1].done():
                code = getattr(result.exception, "code", ConnectionLoss.code)
                entry[1].set_result(result.value or (LOST if code == LOST.err else wire.Reply(0, 0, code, b"")))

        result = self._kazoo.handler.async_result()
        result.rawlink(self._in_loop(finish))
        self._kazoo._call(Encoded(op, body), result)
        return entry[1]

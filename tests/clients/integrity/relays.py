"""Relays between servers that can change one byte, as a faulty network card does in spite of TCP's checksum."""

import contextlib
import socket
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from ..ensemble import Server, free_port
from ..harness import Context

QUORUM, ELECTION = "quorum", "election"


@dataclass(frozen=True)
class Stream:
    """One direction of a connection."""

    kind: str
    sender: Server
    receiver: Server
    from_initiator: bool

    def __str__(self) -> str:
        return f"the {self.kind} connection from {self.sender} to {self.receiver}"


@dataclass
class Change:
    """Inverts the bits of `mask` in one byte, after `skip` bytes of the streams that match."""

    matches: Callable[[Stream], bool]
    skip: int
    mask: int
    # So many bytes at the start of each stream are neither counted nor changed.
    spared: int = 0
    # The stream in which the byte was changed.
    hit: Stream | None = None
    # Whether the connection that carried the byte has closed since.
    closed: bool = False


class Relays:
    """One relay for each kind of connection from each server to each other one."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._lock = threading.Lock()
        self._change: Change | None = None
        self._sockets: dict[socket.socket, str] = {}

    def member_line(self, viewer: Server, member: Server) -> str:
        """Returns the member's line for the zoo.cfg of `viewer`."""
        if member is viewer:
            return member.member
        quorum = self._listen(Stream(QUORUM, viewer, member, True), member.quorum_port)
        election = self._listen(Stream(ELECTION, viewer, member, True), member.election_port)
        return f"server.{member.sid}=127.0.0.1:{quorum}:{election}"

    def arm(self, change: Change) -> None:
        with self._lock:
            self._change = change

    def reset(self, *kinds: str) -> None:
        """Closes the connections of these kinds."""
        with self._lock:
            shut_down(*(each for each, kind in self._sockets.items() if kind in kinds))

    def _listen(self, stream: Stream, target: int) -> int:
        port = free_port()
        listener = socket.create_server(("127.0.0.1", port))
        self._context.cleanup(lambda: shut_down(listener))

        def accept() -> None:
            with listener, contextlib.suppress(OSError):
                while True:
                    near, _ = listener.accept()
                    threading.Thread(target=self._join, args=(near, target, stream), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        return port

    def _join(self, near: socket.socket, target: int, stream: Stream) -> None:
        with near, contextlib.suppress(OSError), dial(target) as far:
            with self._lock:
                self._sockets[near] = self._sockets[far] = stream.kind
            reverse = Stream(stream.kind, stream.receiver, stream.sender, False)
            back = threading.Thread(target=self._copy, args=(far, near, reverse), daemon=True)
            back.start()
            self._copy(near, far, stream)
            back.join()
            with self._lock:
                del self._sockets[near], self._sockets[far]

    def _copy(self, source: socket.socket, sink: socket.socket, stream: Stream) -> None:
        made: list[Change] = []
        offset = 0
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := bytearray(source.recv(1 << 16)):
                if change := self._apply(data, offset, stream):
                    made.append(change)
                offset += len(data)
                sink.sendall(data)
        shut_down(source, sink)
        for change in made:
            change.closed = True

    def _apply(self, data: bytearray, offset: int, stream: Stream) -> Change | None:
        """Returns the armed change if its byte is in this data, which begins at `offset` in the stream."""
        with self._lock:
            change = self._change
            if not change or change.hit or not change.matches(stream):
                return None
            at = max(change.spared - offset, 0) + change.skip
            if at >= len(data):
                change.skip = min(change.skip, at - len(data))
                return None
            data[at] ^= change.mask
            change.hit = stream
            return change


def dial(port: int) -> socket.socket:
    """Retries as a follower would, which cannot see through the relay that its leader does not listen yet."""
    for _ in range(20):
        with contextlib.suppress(ConnectionRefusedError):
            return socket.create_connection(("127.0.0.1", port))
        time.sleep(0.025)
    raise ConnectionRefusedError


def shut_down(*sockets: socket.socket) -> None:
    for each in sockets:
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)

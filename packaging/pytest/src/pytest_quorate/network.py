"""The sockets that kazoo uses in a simulation."""

import errno
import random
import socket
import sys
from collections.abc import Callable
from typing import Any, NamedTuple, NoReturn

from .errors import NotSimulated
from .scheduler import Scheduler, Task
from .simulator import Message, Simulator

PORT = 2181


class Action(NamedTuple):
    """Something that the application did to the simulation. Two runs of one seed must have the same ones."""

    at_us: int
    what: str
    data: bytes = b""

    def __str__(self) -> str:
        return f"at {self.at_us / 1e6:.6f} s, {self.what} {self.data[:200] if self.data else ''!s}".rstrip()


class Pipe:
    """Both ends of the socket pair through which kazoo wakes its connection's thread."""

    def __init__(self) -> None:
        self.received = bytearray()
        self.is_closed = False

    def is_readable(self) -> bool:
        return self.is_closed or bool(self.received)

    def send(self, data: bytes) -> int:
        if self.is_closed:
            raise BrokenPipeError(errno.EPIPE, "Broken pipe")
        self._deliver(bytes(data))
        return len(data)

    def recv(self, size: int) -> bytes:
        data = bytes(self.received[:size])
        del self.received[:size]
        return data

    def close(self) -> None:
        self.is_closed = True

    def _deliver(self, data: bytes) -> None:
        self.received += data


class Connection(Pipe):
    """A TCP connection from a client to a simulated server."""

    def __init__(self, network: Network, number: int, host: int, process: Task[Any] | None, server: int) -> None:
        super().__init__()
        self.is_established = False
        self.awaits_handshake = True
        self.process = process
        self._network = network
        self._number = number
        self._host = host
        self._server = server
        self._timeout: float | None = None

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("_") or not hasattr(socket.socket, name):
            raise AttributeError(name)
        self._network.scheduler.abort(NotSimulated(f"a simulated connection has no {name}(); only kazoo can use it"))

    def setblocking(self, _: object) -> None:
        """kazoo reads only after `select`, so the mode makes no difference."""

    def setsockopt(self, *_: object) -> None:
        """The simulated network has no buffers or keep-alives to tune."""

    def settimeout(self, timeout: float | None) -> None:
        self._timeout = timeout

    def getpeername(self) -> tuple[str, int]:
        return f"s{self._server}", PORT

    def sendall(self, data: bytes) -> None:
        """kazoo calls this only for four-letter words, and then reads the response without `select`."""
        self.awaits_handshake = False
        self.send(data)
        # A read-only client probes the other servers. One that gets no response stays where it is.
        if sys._getframe(1).f_globals["__name__"] == "kazoo.protocol.connection":
            return
        if not self._network.scheduler.wait(self.is_readable, self._timeout):
            raise TimeoutError("timed out")
        # A simulated server has no text for any word. It closes the connection, or cites its whitelist.
        self.received[:] = self._network.respond(bytes(data[:4]))

    def close(self) -> None:
        super().close()
        self._network.act(f"c{self._host} closed a connection", "close", conn=self._number)

    def _deliver(self, data: bytes) -> None:
        self._network.on_traffic(self.process)
        self._network.act(f"c{self._host} sent", "send", data, conn=self._number, data=data.hex())


class Network:
    def __init__(self, scheduler: Scheduler, simulator: Simulator, servers: int, seed: int) -> None:
        self.actions: list[Action] = []
        #: The session timeouts that the servers have granted.
        self.sessions_us: set[int] = set()
        self.scheduler = scheduler
        #: Is called before a process sends or receives, and may kill it.
        self.on_traffic: Callable[[Task[Any] | None], None] = lambda _: None
        self._simulator = simulator
        self._servers = {f"s{number}": number for number in range(1, servers + 1)}
        self._random = random.Random(f"servers {seed}")
        self._connections: list[Connection] = []

    @property
    def hosts(self) -> str:
        return ",".join(f"{name}:{PORT}" for name in self._servers)

    @property
    def was_used(self) -> bool:
        return bool(self._connections)

    def connect(
        self, host: int, process: Task[Any] | None, address: tuple[str, int], timeout: float | None
    ) -> Connection:
        """Any address but a server's name acts as a load balancer, so an application can keep its configuration."""
        server = self._servers.get(address[0]) or self._random.randint(1, len(self._servers))
        number = len(self._connections)
        connection = Connection(self, number, host, process, server)
        connection.settimeout(timeout)
        self._connections.append(connection)
        self.act(f"c{host} connected to s{server}", "connect", conn=number, client=host, server=server)
        if not self.scheduler.wait(lambda: connection.is_established or connection.is_closed, timeout):
            connection.close()
            raise TimeoutError(errno.ETIMEDOUT, "Connection timed out")
        if not connection.is_established:
            raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        return connection

    def disconnect(self, process: Task[Any]) -> None:
        """Closes the connections of a process that has died, as its operating system would."""
        for connection in self._connections:
            if connection.process is process and not connection.is_closed:
                connection.close()

    def respond(self, word: bytes) -> bytes:
        """Returns the response to a four-letter word, as a server of `quorate dev` gives it."""
        if word == b"ruok":
            return b"imok"
        if word == b"envi":
            return f"Environment:\nzookeeper.version={self._simulator.zookeeper_version}\n".encode()
        name = word.decode(errors="replace")
        self.scheduler.abort(NotSimulated(f"the four-letter word {name} is not simulated; only ruok and envi are"))

    def act(self, what: str, do: str, sent: bytes = b"", /, **fields: object) -> None:
        """Records a command and queues it. What tasks do while they are unwound is no part of the run."""
        if not self.scheduler.has_ended:
            self.actions.append(Action(self.scheduler.now_us, what, sent))
            self._simulator.tell(do, **fields)

    def on_event(self, event: Message) -> None:
        connection = self._connections[event["conn"]]
        match event["event"]:
            case "opened":
                connection.is_established = True
            case "data":
                if not connection.is_closed:
                    self.on_traffic(connection.process)
                data = bytes.fromhex(event["data"])
                connection.received += data
                # The timeout follows the length and the protocol's version. It is 0 if the session has expired.
                if connection.awaits_handshake and (granted_ms := int.from_bytes(data[8:12], "big")):
                    self.sessions_us.add(1000 * granted_ms)
                connection.awaits_handshake = False
            case "closed":
                connection.is_closed = True

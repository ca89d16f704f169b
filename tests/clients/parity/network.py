"""Slow and distant links through a proxy, and packet loss in a network namespace."""

import asyncio
import contextlib
import ctypes
import os
import re
import socket
import subprocess
from collections.abc import Iterable, Iterator

from ..ensemble import free_port
from ..harness import check
from ..products.packages import run

CLONE_NEWNET = 0x4000_0000
CHUNK_BYTES = 32 << 10


def narrow_socket() -> socket.socket:
    """Returns a socket with Ethernet's segment size. With loopback's, the kernel would buffer megabytes."""
    made = socket.socket()
    made.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * CHUNK_BYTES)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)
    made.setblocking(False)
    return made


class Link:
    """A TCP proxy. Its settings apply to each direction of each connection."""

    def __init__(self) -> None:
        self.delay_s = 0.0
        self.bytes_per_s: float | None = None
        # The number of bytes that the link has delayed or throttled.
        self.slowed = 0
        self._open = asyncio.Event()
        self._open.set()
        self._held = 0
        self._listeners: list[asyncio.Server] = []
        self._writers: set[asyncio.StreamWriter] = set()

    async def to(self, port: int) -> int:
        """Returns a port that leads to this one."""
        entry, listener = free_port(), narrow_socket()
        listener.bind(("127.0.0.1", entry))
        self._listeners.append(await asyncio.start_server(lambda *near: self._forward(*near, port), sock=listener))
        return entry

    async def stall(self, seconds: float) -> int:
        """Forwards nothing for a while, and returns the number of streams that had to wait."""
        self._held = 0
        self._open.clear()
        await asyncio.sleep(seconds)
        self._open.set()
        return self._held

    def reset(self) -> int:
        """Breaks all connections, and returns their number."""
        for writer in self._writers:
            writer.transport.abort()
        return len(self._writers) // 2

    def close(self) -> None:
        for listener in self._listeners:
            listener.close()
        self.reset()

    async def _forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, port: int) -> None:
        writers = {writer}
        try:
            with contextlib.suppress(OSError):
                far_reader, far_writer = await self._dial(writer.get_extra_info("peername")[0], port)
                writers.add(far_writer)
                self._writers |= writers
                await asyncio.gather(self._pump(reader, far_writer), self._pump(far_reader, writer))
                await asyncio.sleep(self.delay_s)
        finally:
            self._writers -= writers
            for each in writers:
                each.close()

    @staticmethod
    async def _dial(source: str, port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Retries as a follower would, which cannot see through the proxy that its leader does not listen yet."""
        for _ in range(10):
            far = narrow_socket()
            far.bind((source, 0))
            try:
                await asyncio.get_running_loop().sock_connect(far, ("127.0.0.1", port))
                return await asyncio.open_connection(sock=far)
            except ConnectionRefusedError:
                far.close()
                await asyncio.sleep(0.1)
        raise ConnectionRefusedError

    async def _pump(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        loop = asyncio.get_running_loop()
        writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

        def deliver(chunk: bytes) -> None:
            if not writer.is_closing():
                writer.write(chunk)

        with contextlib.suppress(OSError):
            while chunk := await reader.read(CHUNK_BYTES):
                self._held += not self._open.is_set()
                await self._open.wait()
                if self.delay_s or self.bytes_per_s:
                    self.slowed += len(chunk)
                if self.delay_s:
                    loop.call_later(self.delay_s, deliver, chunk)
                else:
                    deliver(chunk)
                if self.bytes_per_s:
                    await asyncio.sleep(len(chunk) / self.bytes_per_s)
                await writer.drain()
        await self._open.wait()
        loop.call_later(self.delay_s, writer.close)


@contextlib.contextmanager
def private_network() -> Iterator[None]:
    """Moves this thread, and all that it starts, into a new network namespace. That needs root."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as home:
        check(libc.unshare(CLONE_NEWNET) == 0, f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}")
        try:
            run("ip", "link", "set", "lo", "up", "mtu", "1500")
            yield
        finally:
            check(libc.setns(home.fileno(), CLONE_NEWNET) == 0, "cannot leave the network namespace")


def require_private_network() -> None:
    private = os.readlink("/proc/thread-self/ns/net") != os.readlink(f"/proc/{os.getppid()}/ns/net")
    check(private, "packets are dropped and names are served only in a network namespace of the test")


async def lose_packets(ports: Iterable[int], percent: int, seconds: float) -> int:
    """Drops a share of the packets to and from these ports for a while, and returns how many."""
    require_private_network()
    listed = ", ".join(map(str, ports))
    drop = f"{{ {listed} }} numgen random mod 100 <= {percent - 1} counter drop"
    chain = f"type filter hook input priority 0; tcp dport {drop}; tcp sport {drop};"
    run("nft", f"table ip loss {{ chain input {{ {chain} }}; }}")
    await asyncio.sleep(seconds)
    rules = subprocess.run(["nft", "list", "table", "ip", "loss"], capture_output=True, text=True, check=True).stdout
    run("nft", "delete", "table", "ip", "loss")
    return sum(map(int, re.findall(r"packets (\d+)", rules)))

"""A DNS server for the names of the servers, in a network namespace of the test."""

import asyncio
import socket
import struct
from pathlib import Path
from typing import Any

from .network import require_private_network

ADDRESS = "127.0.0.1"
HEADER_BYTES = 12
TYPE_A = b"\0\1"
NO_ERROR, SERVER_FAILURE, NO_SUCH_NAME = 0, 2, 3


class NameService(asyncio.DatagramProtocol):
    """Answers from `records`, unless `fault` is "fail", "hang" or "deny"."""

    transport: asyncio.DatagramTransport

    def __init__(self) -> None:
        self.records: dict[str, str] = {}
        self.fault = ""
        # The number of queries that a fault has hit.
        self.spoiled = 0

    async def start(self) -> None:
        require_private_network()
        loop = asyncio.get_running_loop()
        self.transport, _ = await loop.create_datagram_endpoint(lambda: self, local_addr=(ADDRESS, 53))

    def datagram_received(self, data: bytes, addr: Any) -> None:
        labels, at = [], HEADER_BYTES
        while length := data[at]:
            labels.append(data[at + 1 : at + 1 + length].decode())
            at += 1 + length
        address = None if self.fault else self.records.get(".".join(labels))
        code = SERVER_FAILURE if self.fault == "fail" else NO_ERROR if address else NO_SUCH_NAME
        answer = b""
        if address and data[at + 1 : at + 3] == TYPE_A:
            answer = struct.pack(">HHHIH", 0xC000 | HEADER_BYTES, 1, 1, 30, 4) + socket.inet_aton(address)
        self.spoiled += bool(self.fault)
        if self.fault != "hang":
            header = data[:2] + struct.pack(">5H", 0x8180 | code, 1, bool(answer), 0, 0)
            self.transport.sendto(header + data[HEADER_BYTES : at + 5] + answer, addr)


def machine(directory: Path, name: str, address: str) -> list[str]:
    """Returns a command prefix for a machine that uses this service, and has its own name in /etc/hosts, like a pod."""
    (directory / "hosts").write_text(f"127.0.0.1 localhost {socket.gethostname()}\n{address} {name}\n")
    (directory / "resolv.conf").write_text(f"nameserver {ADDRESS}\n")
    script = 'mount --bind "$0/hosts" /etc/hosts && mount --bind "$0/resolv.conf" /etc/resolv.conf && exec "$@"'
    return ["unshare", "--mount", "sh", "-c", script, str(directory)]

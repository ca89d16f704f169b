"""A network of namespaces whose IP packets pass through the test, which delays or drops them."""

import asyncio
import collections
import contextlib
import fcntl
import os
import random
import struct
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from ...products.packages import run
from ..network import private_network
from .case import Fault

TUNSETIFF, TUN_WITHOUT_HEADER = 0x4004_54CA, 0x1001
# The last bytes of the addresses in an IPv4 header.
SOURCE, DESTINATION = 15, 19
PACKETS_PER_TURN = 64
# A client on which no fault acts.
WITNESS = "c0"

Route = tuple[int, int]
# Packets with the times at which they are due.
Queue = collections.deque[tuple[float, bytes]]


def number(host: str) -> int:
    return int(host[1:]) + (100 if host[0] == "c" else 0)


def address(host: str) -> str:
    """Returns an address that is reserved for documentation. The namespaces have no route to any other."""
    return f"192.0.2.{number(host)}"


def open_tun(hosts: Sequence[str]) -> int:
    """Gives this thread's namespace a device with the addresses of these hosts, and returns its other end."""
    tun = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", b"tun0", TUN_WITHOUT_HEADER))
    for host in hosts:
        run("ip", "address", "add", f"{address(host)}/24", "dev", "tun0")
    run("ip", "link", "set", "tun0", "up", "txqueuelen", "10000")
    return tun


def new_machine(host: str) -> tuple[int, int]:
    """Returns the descriptors of a new namespace and of its device."""
    with private_network():
        return os.open("/proc/thread-self/ns/net", os.O_RDONLY), open_tun([host])


@dataclass(eq=False)
class Rule:
    """A fault of the network while it lasts."""

    fault: Fault
    # The packets that it has dropped or delayed.
    hits: int = 0


class Switch:
    """Connects tun devices. It needs neither netem nor nftables, and the kernels' TCP sees real losses."""

    def __init__(self, delays_s: Mapping[tuple[str, str], float]) -> None:
        self._loop = asyncio.get_running_loop()
        self._delays_s = {(number(a), number(b)): delay for (a, b), delay in delays_s.items()}
        self._tuns: dict[int, int] = {}
        self._rules: dict[Route, list[Rule]] = collections.defaultdict(list)
        self._in_flight: dict[Route, Queue] = collections.defaultdict(collections.deque)
        self._random = random.Random(0)

    def plug(self, tun: int, *hosts: str) -> None:
        self._tuns |= {number(host): tun for host in hosts}
        self._loop.add_reader(tun, self._receive, tun)

    def unplug(self, host: str) -> None:
        """Destroys a server's device. Its peers hear nothing of that."""
        tun = self._tuns.pop(number(host))
        self._loop.remove_reader(tun)
        os.close(tun)

    def close(self) -> None:
        for tun in set(self._tuns.values()):
            self._loop.remove_reader(tun)
            os.close(tun)
        self._tuns.clear()

    @contextlib.contextmanager
    def impaired(self, fault: Fault) -> Iterator[Rule]:
        rule, routes = Rule(fault), {(number(a), number(b)) for a, b in fault.routes}
        for route in routes:
            self._rules[route].append(rule)
        try:
            yield rule
        finally:
            for route in routes:
                self._rules[route].remove(rule)

    def _receive(self, tun: int) -> None:
        for _ in range(PACKETS_PER_TURN):
            try:
                packet = os.read(tun, 2048)
            except BlockingIOError:
                return
            if packet[0] >> 4 == 4:
                self._forward((packet[SOURCE], packet[DESTINATION]), packet)

    def _forward(self, route: Route, packet: bytes) -> None:
        delay_s = self._delays_s.get(route, 0)
        for rule in self._rules[route]:
            if rule.fault.kind == "slow-link":
                rule.hits += 1
                delay_s += rule.fault.amount
            elif self._random.random() < rule.fault.amount:
                rule.hits += 1
                return
        queue = self._in_flight[route]
        if not delay_s and not queue:
            self._deliver(packet)
            return
        # A packet never overtakes another when a delay ends.
        queue.append((self._loop.time() + delay_s, packet))
        if len(queue) == 1:
            self._loop.call_later(delay_s, self._release, queue)

    def _release(self, queue: Queue) -> None:
        while queue and queue[0][0] <= self._loop.time():
            self._deliver(queue.popleft()[1])
        if queue:
            self._loop.call_at(queue[0][0], self._release, queue)

    def _deliver(self, packet: bytes) -> None:
        if tun := self._tuns.get(packet[DESTINATION]):
            os.write(tun, packet)

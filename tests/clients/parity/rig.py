"""Three servers of one kind and their clients: what a condition works with."""

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from .. import wire
from ..harness import PATIENCE_S, Context, check
from .client import Client, multi
from .libraries import Library
from .member import Member
from .name_service import NameService, machine
from .network import Link
from .observed import Observed, Session, within

SETTINGS: dict[str, object] = {
    # The times of ZooKeeper's sample configuration.
    "tickTime": 2000,
    "initLimit": 10,
    "syncLimit": 5,
    "clientPortAddress": "127.0.0.1",
    "4lw.commands.whitelist": "*",
    "admin.enableServer": "false",
}
LONGEST_SESSION_S = 40


@dataclass(frozen=True)
class Setup:
    """What a condition needs before it begins."""

    memory_mib: int = 256
    # ZooKeeper's heap. The JVM takes its own memory in addition.
    heap_mib: int = 256
    # Followers reach their leader through `Member.link`.
    links: bool = False
    # Everything runs in a network namespace, in which packets can be dropped.
    lossy: bool = False
    # The servers know each other by the names in `Rig.names`, in a network namespace.
    names: bool = False
    # The real client libraries take part.
    libraries: bool = False
    # The session timeout of the bystanders.
    session_s: float = 30
    # The default of both servers.
    snap_count: int = 100_000


class Rig:
    """Runs a condition beside bystanders: a writer and an idle lock holder on each server, and perhaps libraries."""

    leader: Member
    followers: list[Member]
    # Prepares znodes through the first leader. It also notices faults, like any other client.
    admin: Client

    def __init__(self, context: Context, kind: str, setup: Setup, drivers: Mapping[str, Sequence[str]]) -> None:
        self.observed = Observed()
        memory_mib = setup.heap_mib if kind == "java" else setup.memory_mib
        self.servers = [
            Member(context, context.directory / kind / str(sid), sid, kind, memory_mib) for sid in (1, 2, 3)
        ]
        self.libraries: list[Library] = []
        self.names = NameService()
        self._context = context
        self._setup = setup
        self._drivers = drivers
        self._sessions: list[Session] = []
        self._links = [server.link for server in self.servers]
        self._acknowledged: dict[str, int] = {}
        self._writers: list[asyncio.Task[None]] = []
        self._writing = True
        context.ensemble(0).servers = self.servers

    async def run(self, condition: Callable[[Rig], Awaitable[None]]) -> Observed:
        """Returns what the clients saw from the start of the condition until the ensemble had settled."""
        try:
            await self._start_servers()
            await self._start_bystanders()
            self.observed.pause_s = 0
            await condition(self)
            check(self.observed.evidence, "the condition has not shown that it happened")
            await self._settle()
        finally:
            await self._stop()
        return self.observed

    def prove(self, happened: object, measurement: str) -> None:
        """Records a measurement, and fails the test unless it shows that the condition happened."""
        check(happened, f"the condition did not happen: {measurement}; {self.observed}")
        self.observed.evidence.append(measurement)

    async def client(self, server: Member, timeout_s: float = LONGEST_SESSION_S, port: int | None = None) -> Client:
        """Opens a session on this server. The client moves on to the others, unless it must use a link's port."""
        # Both runs must move alike, whichever server was elected.
        ports = [server.client_port, *(s.client_port for s in (*self.followers, self.leader) if s is not server)]
        client = Client(self.observed, len(self._sessions), [port] if port else ports, timeout_s)
        self._sessions.append(client)
        await client.established()
        return client

    async def clients(
        self, count: int, *servers: Member, timeout_s: float = LONGEST_SESSION_S, link: Link | None = None
    ) -> list[Client]:
        """Opens sessions on the servers in turn."""
        ports = [await link.to(server.client_port) if link else None for server in servers]
        places = itertools.islice(itertools.cycle(zip(servers, ports, strict=True)), count)
        return await asyncio.gather(*(self.client(server, timeout_s, port) for server, port in places))

    def link(self) -> Link:
        """Returns a new link for clients."""
        self._links.append(Link())
        return self._links[-1]

    async def fill(self, paths: Iterable[str], size: int = 0, owner: Client | None = None) -> None:
        """Creates znodes in large multis. With an owner they are ephemeral."""
        creates = [(wire.CREATE, wire.create(path, bytes(size), wire.EPHEMERAL if owner else 0)) for path in paths]
        step = max(1, min(1000, 200_000 // len(creates[-1][1])))
        batches = [multi(creates[at : at + step]) for at in range(0, len(creates), step)]
        done = await (owner or self.admin).pipeline(batches, 2)
        check(done == len(batches), f"cannot prepare the znodes: {self.observed}")

    async def serving(self, servers: Sequence[Member], seconds: float = PATIENCE_S) -> bool:
        """Returns whether all of these servers served in time. It does not wait for one that has exited."""
        deadline = time.monotonic() + seconds
        while all(server.running for server in servers) and time.monotonic() < deadline:
            if all(["Mode: " in await server.word("srvr") for server in servers]):
                return True
            await asyncio.sleep(0.2)
        return False

    async def elected(self, servers: Sequence[Member], seconds: float) -> bool:
        """Returns whether one of these servers became the leader in time."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            if any(["Mode: leader" in await server.word("srvr") for server in servers]):
                return True
            await asyncio.sleep(0.2)
        return False

    async def _start_servers(self) -> None:
        if self._setup.names:
            await self.names.start()
            for server in self.servers:
                address = self.names.records[server.name] = f"127.0.0.{10 + server.sid}"
                server.wrapper = [*machine(server.directory, server.name, address), *server.wrapper]
        for server in self.servers:
            lines = []
            for other in self.servers:
                linked = self._setup.links and other is not server
                port = await server.link.to(other.quorum_port) if linked else other.quorum_port
                host = other.name if self._setup.names else "127.0.0.1"
                lines.append(f"server.{other.sid}={host}:{port}:{other.election_port}")
            server.configure(SETTINGS | {"snapCount": self._setup.snap_count}, lines)
        for server in reversed(self.servers):
            server.start()
        check(await self.serving(self.servers, 3 * PATIENCE_S), "the servers did not start")
        (self.leader,) = [server for server in self.servers if "Mode: leader" in await server.word("srvr")]
        self.followers = [server for server in self.servers if server is not self.leader]
        self.admin = await self.client(self.leader)

    async def _start_bystanders(self) -> None:
        timeout_s = self._setup.session_s
        for (name, command), server in zip(self._drivers.items(), itertools.cycle(self.followers)):
            library = Library(self.observed, name, timeout_s)
            log = self._context.logs[f"{name} on {server}"] = server.directory / f"{name}.txt"
            self._sessions.append(library)
            await library.start(command, server.address, log)
            self.libraries.append(library)
        for holder in await self.clients(3, *self.servers, timeout_s=timeout_s):
            await holder.create("/lock-", flags=wire.EPHEMERAL | wire.SEQUENTIAL)
        for number, writer in enumerate([*await self.clients(3, *self.servers, timeout_s=timeout_s), *self.libraries]):
            path = f"/bystander-{number}"
            self._acknowledged[path] = 0
            await writer.create(path)
            self._writers.append(asyncio.create_task(self._write(writer, path)))
        working = await within(PATIENCE_S, lambda: all(self._acknowledged.values()))
        check(working, f"not all bystanders can write before the condition: {self._acknowledged}, {self.observed}")

    async def _write(self, writer: Session, path: str) -> None:
        """Watches a znode and changes it, four times a second."""

        async def timed(request: Awaitable[bool]) -> bool:
            began = time.monotonic()
            succeeded = await request
            self.observed.pause_s = max(self.observed.pause_s, round(time.monotonic() - began, 2))
            return succeeded

        while self._writing and not writer.ended:
            if await timed(writer.watch(path)) and await timed(writer.set(path)):
                self._acknowledged[path] += 1
                writer.expected_events += 1
            await asyncio.sleep(0.25)

    async def _settle(self) -> None:
        """Waits for the consequences that come late, and checks that every server has caught up."""
        await asyncio.sleep(1)
        self._writing = False
        await asyncio.gather(*self._writers)
        # A request shows whether the session still exists.
        await asyncio.gather(*(session.children("/zookeeper") for session in self._sessions))
        await within(LONGEST_SESSION_S + 1, lambda: all(s.ended or s.connected.is_set() for s in self._sessions))

        def missing() -> int:
            return sum(max(0, session.expected_events - session.events) for session in self._sessions)

        while (before := missing()) and await within(5, lambda: missing() < before):
            pass
        self.observed.lost_events = missing()
        running = [server for server in self.servers if server.running]
        for server in running if len(running) > 1 else []:
            if not await self.serving([server]):
                self.observed.fail("a server does not serve again")
                continue
            reader = await self.client(server)
            await reader.call(wire.SYNC, wire.text("/"))
            for path, writes in self._acknowledged.items():
                if (reply := await reader.get(path)) and reply.stat().version < writes:
                    self.observed.fail("an acknowledged write is missing")

    async def _stop(self) -> None:
        for session in self._sessions:
            session.stop()
        for link in self._links:
            link.close()
        if self.names.records:
            self.names.transport.close()
        for server in self.servers:
            if server.process:
                self.observed.server_crashes += not server.running
                server.process.kill()
                server.process.wait()
                server.process = None
        for library in self.libraries:
            await library.process.wait()

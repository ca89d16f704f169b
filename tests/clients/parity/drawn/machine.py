"""A server in a network namespace of its own, and the faults of its process, disk and power."""

import asyncio
import os
import signal
import time
from collections.abc import Awaitable
from pathlib import Path

from ...harness import PATIENCE_S, Context, check
from ..member import Member
from ..observed import within
from .case import Case, Fault
from .switch import Switch, address, new_machine

MEMORY_MIB = 512


class Machine(Member):
    """Each fault lasts until `end` is done, and returns how much it has measurably hit."""

    def __init__(self, context: Context, directory: Path, name: str, kind: str, case: Case, switch: Switch) -> None:
        super().__init__(context, directory, int(name[1:]), kind, MEMORY_MIB)
        self.name = name
        self.host = address(name)
        self.observer = self.sid > case.voters
        self._fsync_s = case.fsync_s
        self._switch = switch
        self._namespace: int | None = None
        self._preload = self.wrapper
        self._is_down = False
        self.slow_disk(case.fsync_s)

    @property
    def member(self) -> str:
        return super().member.replace("127.0.0.1", self.host)

    async def boot(self) -> None:
        """Starts the server, on a new network stack if the machine had no power."""
        if self._namespace is None:
            self._namespace, tun = await asyncio.to_thread(new_machine, self.name)
            self._switch.plug(tun, self.name)
        self.wrapper = ["nsenter", f"--net=/proc/{os.getpid()}/fd/{self._namespace}", *self._preload]
        self.start()

    async def boot_until_election(self) -> None:
        """Starts the server, and freezes it as soon as it listens for votes."""
        await self.boot()
        sockets = [Path(f"/proc/{self.process.pid}/net/{name}") for name in ("tcp", "tcp6")]
        port = f":{self.election_port:04X} 0000"

        def listens() -> bool:
            check(self.running, f"{self} did not start")
            return any(port in table.read_text() for table in sockets if table.exists())

        check(await within(3 * PATIENCE_S, listens), f"{self} does not listen")
        self.process.send_signal(signal.SIGSTOP)

    async def role(self) -> str:
        """Waits until the server serves, and returns as what."""
        deadline = time.monotonic() + PATIENCE_S
        while "Mode: " not in (answer := await self.word("srvr")):
            check(self.running and time.monotonic() < deadline, f"{self} does not serve")
            await asyncio.sleep(0.1)
        return answer.partition("Mode: ")[2].split()[0]

    async def slowed(self, fault: Fault, end: Awaitable[object]) -> int:
        """Returns the number of delayed fsyncs."""
        before = self.slow_fsyncs
        self.slow_disk(self._fsync_s * fault.amount)
        await end
        self.slow_disk(self._fsync_s)
        return self.slow_fsyncs - before

    async def paused(self, end: Awaitable[object]) -> int:
        """Returns 1 if the process was found stopped."""
        if process := self.process:
            process.send_signal(signal.SIGSTOP)
        await end
        if not process or process is not self.process:
            return 0
        was_stopped = "T" in self._thread_states()
        self.thaw()
        return int(was_stopped)

    async def down(self, fault: Fault, end: Awaitable[bool]) -> int:
        """Returns 1 if a running process has exited. The server starts again if `end` is true."""
        if self._is_down:
            await end
            return 0
        check(self.running, f"{self} has exited by itself")
        self._is_down = True
        if fault.kind == "crash":
            self._switch.unplug(self.name)
            self._forget_namespace()
        if fault.kind == "stop":
            complaint = await asyncio.to_thread(self.stop)
            check(not complaint, complaint)
        else:
            await self.kill()
        if await end:
            await self.boot()
            self._is_down = False
        return 1

    def close(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None
        self._forget_namespace()

    def _forget_namespace(self) -> None:
        if self._namespace is not None:
            os.close(self._namespace)
            self._namespace = None

"""Real client libraries, each in a process of its own behind a small driver.

A driver takes an address and the session timeout in ms. It reads these commands of `programs/client.c`:
`create PATH VALUE p`, `set PATH VALUE -1`, `exists PATH w` and `children PATH`. It prints `= 0` or `= ERROR` for each,
`! ...` for a watch event, and `* connected`, `* disconnected` or `* expired`.
"""

import asyncio
import collections
import contextlib
from collections.abc import Sequence
from pathlib import Path

from .observed import CONNECTION_LOSS, Observed, Session


class Library(Session):
    """Its driver gets one address only, because libraries shuffle their list and both runs must be alike."""

    def __init__(self, observed: Observed, name: str, timeout_s: float) -> None:
        super().__init__(observed, name, timeout_s)
        self._pending: collections.deque[asyncio.Future[str]] = collections.deque()

    async def start(self, command: Sequence[str], address: str, log: Path) -> None:
        """Starts the driver and waits for its session."""
        words = ["setpriv", "--pdeathsig", "KILL", "--", *command, address, str(int(self.timeout_s * 1000))]
        with log.open("ab") as errors:
            pipe = asyncio.subprocess.PIPE
            self.process = await asyncio.create_subprocess_exec(
                *words, stdin=pipe, stdout=pipe, stderr=errors, limit=16 << 20
            )
        self._task = asyncio.create_task(self._read())
        await self.established()

    async def create(self, path: str, size: int = 1) -> bool:
        return await self._call(f"create {path} {'v' * size} p")

    async def set(self, path: str, size: int = 1) -> bool:
        return await self._call(f"set {path} {'v' * size} -1")

    async def watch(self, path: str) -> bool:
        return await self._call(f"exists {path} w")

    async def children(self, path: str) -> bool:
        return await self._call(f"children {path}")

    def stop(self) -> None:
        super().stop()
        with contextlib.suppress(ProcessLookupError):
            self.process.kill()

    async def _call(self, command: str) -> bool:
        result = None if self.ended else await self._in_time(self._exchange(command))
        code = result and result.split()[0]
        if code not in (None, "0", str(CONNECTION_LOSS)):
            self.observed.fail(f"{self.name}: {result[:80]}")
        return code == "0"

    async def _exchange(self, command: str) -> str:
        await self.connected.wait()
        self._pending.append(asyncio.get_running_loop().create_future())
        self.process.stdin.write(f"{command}\n".encode())
        return await self._pending[-1]

    async def _read(self) -> None:
        states = {"connected": self._on_connect, "disconnected": self._on_disconnect, "expired": self._on_expiry}
        while (line := (await self.process.stdout.readline()).decode().strip()) and not self.ended:
            kind, _, rest = line.partition(" ")
            if kind == "*":
                states[rest]()
            elif kind == "!":
                self.events += 1
            elif not (waiting := self._pending.popleft()).done():
                waiting.set_result(rest)
        if not self.ended:
            self.observed.client_crashes += 1
            self.observed.fail(f"{self.name} exited")
            self.stop()
        for waiting in self._pending:
            if not waiting.done():
                waiting.set_result(str(CONNECTION_LOSS))

"""A server of either kind with a memory limit, and the faults of its process and its disk."""

import asyncio
import contextlib
import mmap
import re
import signal
import time
from collections.abc import Callable
from pathlib import Path

from ..ensemble import Server
from ..harness import PATIENCE_S, Context
from ..maven import zookeeper_classpath
from .network import Link
from .tools import JAVA, slow_disk_library


class Member(Server):
    """Quorate gets the memory as a limit on all its data. ZooKeeper gets it as its heap, and the JVM's on top."""

    host = "127.0.0.1"

    def __init__(self, context: Context, directory: Path, sid: int, kind: str, memory_mib: int) -> None:
        super().__init__(context, directory, sid, kind)
        self.memory_mib = memory_mib
        # Its host name, if the condition has asked for names.
        self.name = f"zk{sid}.test"
        # Its link to whichever server leads, if the condition has asked for links.
        self.link = Link()
        control = directory / "slow-disk"
        control.write_bytes(bytes(16))
        with control.open("r+b") as file:
            self._disk = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self.wrapper = ["env", f"LD_PRELOAD={slow_disk_library()}", f"SLOW_DISK={control}"]

    def __str__(self) -> str:
        return f"{'ZooKeeper' if self.kind == 'java' else 'Quorate'} server {self.sid}"

    @property
    def command(self) -> list[str]:
        if self.kind != "java":
            return ["prlimit", f"--data={self.memory_mib << 20}", "--core=0", *super().command]
        # zkServer.sh also ends a server that runs out of memory.
        options = [f"-Xmx{self.memory_mib}m", "-XX:+ExitOnOutOfMemoryError"]
        options += [f"-Dorg.slf4j.simpleLogger.{key}" for key in ("showDateTime=true", "dateTimeFormat=HH:mm:ss.SSS")]
        main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
        return [*JAVA, *options, "-cp", zookeeper_classpath(), main, str(self.cfg)]

    def slow_disk(self, seconds: float) -> None:
        """Adds this time to every fsync."""
        self._disk[0] = int(seconds * 1e6)

    @property
    def slow_fsyncs(self) -> int:
        """The number of fsyncs that were delayed."""
        return self._disk[1]

    async def word(self, word: str, timeout_s: float = 5) -> str:
        """Returns the response to a four-letter word, which is empty if there was none."""
        with contextlib.suppress(OSError):
            async with asyncio.timeout(timeout_s):
                reader, writer = await asyncio.open_connection(self.host, self.client_port)
                with contextlib.closing(writer):
                    writer.write(word.encode())
                    return (await reader.read()).decode(errors="replace")
        return ""

    async def measure(self, name: str) -> int:
        """Returns a value of `mntr`, or 0 if the server does not report it."""
        found = re.search(rf"^zk_{name}\t(\d+)", await self.word("mntr"), re.MULTILINE)
        return int(found[1]) if found else 0

    async def measure_until(self, name: str, wanted: Callable[[int], bool]) -> int:
        """Returns a value of `mntr` as soon as it is as wanted, or else the last one."""
        deadline = time.monotonic() + PATIENCE_S
        while not wanted(value := await self.measure(name)) and time.monotonic() < deadline:
            await asyncio.sleep(0.2)
        return value

    async def pause(self, seconds: float) -> float:
        """Stops the process for a while, and returns for how long all its threads were stopped."""
        await asyncio.to_thread(self.freeze)
        began = time.monotonic()
        await asyncio.sleep(seconds)
        self.thaw()
        return time.monotonic() - began

    async def starve(self, seconds: float) -> int:
        """Lets the process run for 15 ms in every 300, as a CPU quota does. Returns how often it was found stopped."""
        stopped = 0
        for _ in range(int(seconds / 0.3)):
            self.process.send_signal(signal.SIGSTOP)
            await asyncio.sleep(0.285)
            stopped += self._thread_states() == {"T"}
            self.thaw()
            await asyncio.sleep(0.015)
        return stopped

    async def kill(self) -> None:
        """Ends the process with SIGKILL."""
        await asyncio.to_thread(self.kill9)

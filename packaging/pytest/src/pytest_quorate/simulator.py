"""The process `quorate sim attach`, and its JSON lines (docs/embedding.md)."""

import contextlib
import functools
import json
import os
import re
import subprocess
import tempfile
from collections.abc import Callable
from typing import IO, Any

from .errors import SimulatorError

PROTOCOL = 3

Message = dict[str, Any]
# A run replaces the function in `os`.
_getpid = os.getpid


class Simulator:
    """Starts at the first request, and serves any number of runs. It also exits if pytest is killed."""

    def __init__(self, program: Callable[[], str]) -> None:
        self.is_busy = False
        self._program = program
        self._parent = _getpid()
        self._commands: list[Message] = []
        self._process: subprocess.Popen[bytes] | None = None
        self._stderr: IO[bytes]
        self._resources = contextlib.ExitStack()

    @functools.cached_property
    def zookeeper_version(self) -> str:
        """The version of ZooKeeper that the program's servers report."""
        command = [self._program(), "--version"]
        output = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True).stdout
        if match := re.search(r"ZooKeeper ([\d.]+)", output):
            return match[1]
        raise SimulatorError(f"`{command[0]} --version` names no version of ZooKeeper: {output!r}", pytrace=False)

    def tell(self, do: str, **fields: object) -> None:
        """Queues a command that has no reply."""
        self._commands.append({"do": do, **fields})

    def flush(self) -> None:
        """Sends the queued commands."""
        assert self._process is not None and self._process.stdin is not None
        commands, self._commands = self._commands, []
        # A simulator that has exited has left the reason in its output.
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.write("".join(json.dumps(each, default=str) + "\n" for each in commands).encode())
            self._process.stdin.flush()

    def ask(self, do: str, *replies: str, **fields: object) -> Message:
        """Sends the queued commands and this one, and returns the reply, which must have one of the given types."""
        process = self._process or self._start()
        assert process.stdout is not None
        self.tell(do, **fields)
        self.is_busy = True
        try:
            self.flush()
            line = process.stdout.readline()
        finally:
            self.is_busy = False
        with contextlib.suppress(ValueError, KeyError, TypeError):
            reply: Message = json.loads(line)
            if reply["type"] in replies:
                return reply
            if reply["type"] == "error":
                raise SimulatorError(f"the simulator refused a request: {reply['message']}", pytrace=False)
        raise SimulatorError(self._explain(process, line), pytrace=False)

    def close(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        self._process, self._commands = None, []
        with contextlib.suppress(BrokenPipeError):
            self._resources.close()

    def _start(self) -> subprocess.Popen[bytes]:
        command, pipe = [self._program(), "sim", "attach"], subprocess.PIPE
        self._stderr = self._resources.enter_context(tempfile.TemporaryFile())
        try:
            process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=self._stderr)
        except OSError as error:
            raise SimulatorError(f"cannot run {command[0]}: {error.strerror}", pytrace=False) from None
        self._process = self._resources.enter_context(process)
        self.ask("hello", "hello", protocol=PROTOCOL)
        return process

    def _explain(self, process: subprocess.Popen[bytes], line: bytes) -> str:
        if line:
            what = f"sent the unexpected line {line[:200]!r}"
        else:
            # Only its parent can learn the exit code.
            what = f"exited with {process.wait()}" if _getpid() == self._parent else "has exited"
        self._stderr.seek(0)
        said = self._stderr.read().decode(errors="replace")[-2000:]
        advice = "use `quorate` and this plugin from the same release"
        return f"`{self._program()} sim attach` {what}; {advice}\n{said}".rstrip()

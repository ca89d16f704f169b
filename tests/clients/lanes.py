"""Tests side by side: most of their time is waiting. Each runs in a process of its own, whose output is shown when it has ended."""

from __future__ import annotations

import multiprocessing
import os
import sys
import tempfile
from collections.abc import Callable
from multiprocessing.connection import wait
from typing import IO

from .ensemble import LANE
from .harness import Test


def failures(tests: list[Test], passes: Callable[[Test], bool], lanes: int) -> list[str]:
    """Runs so many tests at a time; the names of those that have failed."""
    if lanes == 1:
        return [test.name for test in tests if not passes(test)]

    def child(test: Test, lane: int, output: IO[bytes]) -> None:
        os.environ[LANE] = f"{lane}/{lanes}"
        for stream in (sys.stdout, sys.stderr):
            os.dup2(output.fileno(), stream.fileno())
        sys.exit(0 if passes(test) else 1)

    waiting, free, running, failed = tests[::-1], list(range(lanes)), {}, []
    try:
        while waiting or running:
            while waiting and free:
                job = (waiting.pop(), free.pop(), tempfile.TemporaryFile())
                process = multiprocessing.get_context("fork").Process(target=child, args=job)
                process.start()
                running[process.sentinel] = (process, *job)
            for ended in wait(running):
                process, test, lane, output = running.pop(ended)
                process.join()
                with output:
                    output.seek(0)
                    print(output.read().decode(errors="replace"), end="", flush=True)
                free.append(lane)
                if process.exitcode != 0:
                    failed.append(test.name)
    finally:
        for process, *_ in running.values():
            process.terminate()
    return failed

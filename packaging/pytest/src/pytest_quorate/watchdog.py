"""Ends a run in which a task never lets simulated time pass. No other task could, because they share its thread."""

import contextlib
import signal
import sys
import threading
from collections.abc import Iterator

from .errors import NotSimulated
from .scheduler import Scheduler
from .simulator import Simulator


@contextlib.contextmanager
def watch(scheduler: Scheduler, simulator: Simulator, limit_s: float) -> Iterator[None]:
    """Does nothing if the limit is 0, under an IDE's debugger, or if another plugin's timeout has the alarm."""
    has_alarm = threading.current_thread() is threading.main_thread() and signal.getitimer(signal.ITIMER_REAL)[0] == 0
    if not has_alarm or "pydevd" in sys.modules:
        yield
        return
    seen_us = scheduler.now_us

    def on_alarm(*_: object) -> None:
        __tracebackhide__ = True
        nonlocal seen_us
        if scheduler.now_us == seen_us and not simulator.is_busy:
            scheduler.abort(
                NotSimulated(
                    f"simulated time has stood still for {limit_s:g} s (quorate_block_timeout). A task loops without"
                    " waiting, or waits for something real, such as a pipe, a process or a thread from before the test"
                )
            )
        seen_us = scheduler.now_us

    previous = signal.signal(signal.SIGALRM, on_alarm)
    signal.setitimer(signal.ITIMER_REAL, limit_s, limit_s)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)


@contextlib.contextmanager
def suspended() -> Iterator[None]:
    """Keeps the alarm out of pytest's own code, where an exception would end the session."""
    delay, interval = signal.setitimer(signal.ITIMER_REAL, 0)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, interval or delay, interval)


def disarm() -> None:
    """Stops watching the current run, whose time now waits for a person at a debugger."""
    if Scheduler.running():
        signal.setitimer(signal.ITIMER_REAL, 0)

"""Describes where tasks wait and where exceptions come from, without the frames of pytest and of this plugin."""

import sys
import traceback
from pathlib import Path
from types import FrameType

from .errors import Stuck
from .scheduler import Scheduler

MACHINERY = ("pytest_quorate", "pytest", "_pytest", "pluggy", "xdist", "execnet", "runpy", "__main__")
WAITS = ("threading", "queue")
# A task with no other frames is one of the three that every kazoo client has, and runs no callback.
KAZOO_LOOPS = ("kazoo.handlers.", "kazoo.protocol.", "kazoo.retry")


def _module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__", ""))


def _package(frame: FrameType) -> str:
    return _module(frame).partition(".")[0]


def describe_tasks(scheduler: Scheduler) -> str:
    """Returns the stack of each task, the application's first."""
    stacks, loops = [], []
    for task, innermost in scheduler.stacks():
        title = task.name if task.host is None else f"{task.name} on c{task.host}"
        frames = [entry for entry in traceback.walk_stack(innermost) if _package(entry[0]) not in MACHINERY + WAITS]
        if frames and all(_module(frame).startswith(KAZOO_LOOPS) for frame, _ in frames):
            frame, line = frames[0]
            place = f"{Path(frame.f_code.co_filename).name}:{line}"
            loops.append(f"kazoo's {title} waits at {place}\n")
        else:
            stacks.append(f"{title}:\n{''.join(traceback.StackSummary.extract(reversed(frames)).format())}\n")
    return "".join(stacks + loops)


def caller() -> str:
    """Returns the application's line that has led to this call."""
    for frame, line in traceback.walk_stack(sys._getframe()):
        if _package(frame) not in (*MACHINERY, *WAITS, "kazoo"):
            return f"{Path(frame.f_code.co_filename).name}:{line}"
    return "sim.run()"


def origin(error: BaseException) -> str:
    """Returns the exception's type and the application's line that raised it, which identify a failure."""
    if isinstance(error, Stuck):
        return "stuck"
    place = ""
    for frame, line in traceback.walk_tb(error.__traceback__):
        if _package(frame) not in (*MACHINERY, *WAITS, "kazoo"):
            place = f" {Path(frame.f_code.co_filename).name}:{line}"
    return type(error).__name__ + place

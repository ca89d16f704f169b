"""Gives every clock of `time` and `datetime` the simulated time."""

import contextlib
import ctypes
import datetime
import gc
import time
from collections.abc import Callable, Iterator
from typing import Any

from .patching import Patch, simulate
from .scheduler import Scheduler

# The wall clock starts where that of the simulated servers does, at 2026-01-01T00:00:00Z.
EPOCH_US = 1_767_225_600_000_000
WALL_CLOCKS = (time.CLOCK_REALTIME, getattr(time, "CLOCK_TAI", time.CLOCK_REALTIME))

REAL_SLEEP = time.sleep
SLEEP = simulate(time, "sleep", Scheduler.sleep)

_localtime, _strftime = time.localtime, time.strftime


def _clock_us(scheduler: Scheduler, clock: int) -> int:
    return scheduler.now_us + (EPOCH_US if clock in WALL_CLOCKS else 0)


def _now(scheduler: Scheduler) -> float:
    return (EPOCH_US + scheduler.now_us) / 1e6


def _converter(name: str) -> Patch:
    """Patches a function whose argument defaults to the current time."""
    real = getattr(time, name)
    return simulate(time, name, lambda scheduler, when=None: real(_now(scheduler) if when is None else when))


def _format(scheduler: Scheduler, form: str, when: time.struct_time | None = None) -> str:
    return _strftime(form, when or _localtime(_now(scheduler)))


# Code takes no simulated time, so the clocks of the CPU follow the elapsed time, to be deterministic.
_ELAPSED = ("monotonic", "perf_counter", "process_time", "thread_time")
_asctime = time.asctime

PATCHES: list[Patch] = [
    SLEEP,
    simulate(time, "time", _now),
    simulate(time, "time_ns", lambda scheduler: (EPOCH_US + scheduler.now_us) * 1000),
    *(simulate(time, name, lambda scheduler: scheduler.now_us / 1e6) for name in _ELAPSED),
    *(simulate(time, f"{name}_ns", lambda scheduler: scheduler.now_us * 1000) for name in _ELAPSED),
    simulate(time, "clock_gettime", lambda scheduler, clock: _clock_us(scheduler, clock) / 1e6),
    simulate(time, "clock_gettime_ns", lambda scheduler, clock: _clock_us(scheduler, clock) * 1000),
    *map(_converter, ("gmtime", "localtime", "ctime")),
    simulate(time, "asctime", lambda scheduler, when=None: _asctime(when or _localtime(_now(scheduler)))),
    simulate(time, "strftime", _format),
]


def _constructor(owner: type, name: str, at: Callable[..., object]) -> tuple[type, str, object]:
    real = vars(owner)[name]

    def dispatch(cls: type, /, *args: Any, **kwargs: Any) -> object:
        scheduler = Scheduler.running()
        return real(cls, *args, **kwargs) if scheduler is None else at(cls, _now(scheduler), *args, **kwargs)

    return owner, name, classmethod(dispatch)


_UTC = datetime.UTC
_CONSTRUCTORS = [
    _constructor(datetime.date, "today", lambda cls, now: cls.fromtimestamp(now)),
    _constructor(datetime.datetime, "now", lambda cls, now, tz=None: cls.fromtimestamp(now, tz)),
    _constructor(datetime.datetime, "utcnow", lambda cls, now: cls.fromtimestamp(now, _UTC).replace(tzinfo=None)),
]
CONSTRUCTOR_NAMES = [name for _, name, _ in _CONSTRUCTORS]


def _set_method(owner: type, name: str, method: object) -> None:
    # `setattr` refuses built-in types. A subclass in their place would break pickling and comparisons of types.
    gc.get_referents(vars(owner))[0][name] = method
    ctypes.pythonapi.PyType_Modified(ctypes.py_object(owner))


@contextlib.contextmanager
def simulated_dates() -> Iterator[None]:
    with contextlib.ExitStack() as undo:
        for owner, name, method in _CONSTRUCTORS:
            undo.callback(_set_method, owner, name, vars(owner)[name])
            _set_method(owner, name, method)
        yield

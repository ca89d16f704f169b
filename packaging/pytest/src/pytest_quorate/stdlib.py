"""Replaces the standard library's clocks, threads, randomness and host names during a run, and refuses real I/O."""

import _thread
import asyncio
import contextlib
import gc
import importlib
import os
import random
import select
import socket
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Iterable, Iterator, Sequence
from types import ModuleType, SimpleNamespace
from typing import Any

import pytest

from . import captured, clocks, threads
from .patching import Patch, refuse, simulate
from .scheduler import Scheduler

# Separate from `random`, so that an application which seeds that module still gets distinct UUIDs.
_entropy = random.Random()
# Seeds the generators that the application creates without a seed.
_seeds = random.Random()
_seed = random.Random.seed
_PID = os.getpid()
_GLOBAL_RANDOM: random.Random = vars(random)["_inst"]
_IMPORTS = importlib.import_module("importlib._bootstrap")
_find_and_load = _IMPORTS._find_and_load


def _host_name(scheduler: Scheduler, name: str = "") -> str:
    return name or ("test" if scheduler.current.host is None else f"c{scheduler.current.host}")


def _addresses(_: Scheduler, host: str, port: int, *_args: object, **_kwargs: object) -> list[tuple[object, ...]]:
    return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (host, port))]


def _seed_generator(_: Scheduler, generator: random.Random, a: Any = None, version: int = 2) -> None:
    _seed(generator, _seeds.getrandbits(64) if a is None else a, version)


@contextlib.contextmanager
def _seeded(label: object) -> Iterator[None]:
    with contextlib.ExitStack() as undo:
        for name, generator in (("random", _GLOBAL_RANDOM), ("entropy", _entropy), ("seeds", _seeds)):
            undo.callback(generator.setstate, generator.getstate())
            generator.seed(f"{name} {label}")
        yield


def _import(_: Scheduler, name: str, *args: object, **kwargs: object) -> object:
    """Only the first run of a process imports a module, so the import must not use up that run's random numbers."""
    __tracebackhide__ = True
    with contextlib.nullcontext() if name in sys.modules else _seeded(name):
        return _find_and_load(name, *args, **kwargs)


_PATCHES: list[Patch] = [
    *clocks.PATCHES,
    *threads.PATCHES,
    simulate(os, "urandom", lambda _, size: _entropy.randbytes(size)),
    # Each run has a process of its own, and applications write its id into znodes.
    simulate(os, "getpid", lambda _: _PID),
    simulate(random.Random, "seed", _seed_generator),
    simulate(random, "seed", lambda scheduler, *args, **named: _GLOBAL_RANDOM.seed(*args, **named)),
    simulate(socket, "gethostname", _host_name),
    simulate(socket, "getfqdn", _host_name),
    simulate(socket, "gethostbyname", _host_name),
    simulate(socket, "getaddrinfo", _addresses),
    refuse(
        socket.socket,
        "__init__",
        "a real socket would not replay; only kazoo's connections are simulated, so mock other services",
    ),
    refuse(select, "select", "select.select() would wait in real time; wait for a threading.Event instead"),
    *(refuse(owner, "new_event_loop", "asyncio is not simulated; use threads") for owner in (asyncio, asyncio.events)),
]
_REPLACEMENTS = {id(getattr(owner, name)): new for owner, name, new in _PATCHES if isinstance(owner, ModuleType)}
_PATCHES += [
    simulate(_IMPORTS, "_find_and_load", _import),
    # The locks of imports stay real, so they must belong to the real thread.
    (_IMPORTS, "_thread", SimpleNamespace(**vars(_thread))),
    # A child process takes real time.
    (subprocess, "time", SimpleNamespace(**vars(time))),
    # Without these, `uuid1` asks the operating system for the time and for a network address.
    (uuid, "_generate_time_safe", None),
    (uuid, "_last_timestamp", None),
    (uuid, "_node", 0x020000000001),
    # These would continue from the real time of a UUID that was made before the run.
    (uuid, "_last_timestamp_v6", None),
    (uuid, "_last_timestamp_v7", None),
]


def patches(roots: Iterable[object] = ()) -> list[captured.Reference]:
    """Returns the places in modules and in `roots` that hold something which a run must replace."""
    # The first temporary name creates a generator, which must not take its seed from a run.
    tempfile.mktemp()
    return captured.find(_REPLACEMENTS, roots)


@contextlib.contextmanager
def patched(references: list[captured.Reference], seed: int, more: Sequence[Patch] = ()) -> Iterator[None]:
    """Applies all replacements, and seeds every source of randomness."""
    with contextlib.ExitStack() as undo:
        undo.enter_context(_seeded(seed))
        # A collection would run finalisers at times that the seed does not determine.
        if gc.isenabled():
            gc.disable()
            undo.callback(gc.enable)
        undo.enter_context(clocks.simulated_dates())
        undo.enter_context(captured.swapped(references, _REPLACEMENTS))
        patch = undo.enter_context(pytest.MonkeyPatch.context())
        for owner, name, value in [*_PATCHES, *undo.enter_context(threads.fresh()), *more]:
            patch.setattr(owner, name, value, raising=False)
        yield

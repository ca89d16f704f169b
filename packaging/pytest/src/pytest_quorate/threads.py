"""Runs threads as tasks, and with them timers and pools. Gives each task its own identity and thread-local data."""

import _thread
import concurrent.futures.thread
import contextlib
import functools
import gc
import itertools
import multiprocessing.forkserver
import queue
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest
from greenlet import getcurrent, greenlet

from . import locks
from .errors import NotSimulated
from .patching import TOOLS, Patch, refuse, simulate
from .scheduler import Scheduler, Task

RealLocal = _thread._local
#: Unlike the one in C, this one waits on a lock of `threading`.
SimpleQueue = vars(queue)["_PySimpleQueue"]
# The threads of these modules wait for pipes to other processes.
PROCESS_POOLS = ("multiprocessing.", "concurrent.futures.process")
NO_PROCESSES = "multiprocessing and ProcessPoolExecutor are not simulated; use threads"

_main_thread, _submit = threading.main_thread, ThreadPoolExecutor.submit


class _State:
    """What belongs to one run."""

    def __init__(self) -> None:
        self.threads: dict[int, threading.Thread] = {}
        self.storages: dict[int, _Storage] = {}
        self.pools: dict[int, ThreadPoolExecutor] = {}
        self.hashes = itertools.count()
        self.undo = pytest.MonkeyPatch()


_state = _State()


class _Handle:
    """What `Thread.join` and `is_alive` wait for."""

    def __init__(self, task: Task[Any]) -> None:
        self.ident = task._ident
        self._task = task

    def is_done(self) -> bool:
        return not self._task.is_alive() or self._task._ident != self.ident

    def join(self, timeout: float | None = None) -> None:
        self._task._scheduler.wait(self.is_done, timeout)


def _bind(thread: Any, task: Task[Any]) -> None:
    thread._os_thread_handle = _Handle(task)
    thread._ident = thread._native_id = task._ident
    thread._started.set()
    _state.threads[task._ident] = thread


def _spawn(scheduler: Scheduler, function: Callable[[], object], name: str) -> Task[None]:
    def run() -> None:
        __tracebackhide__ = True
        try:
            function()
        except SystemExit:
            pass
        except Exception as error:
            if scheduler.has_ended or not scheduler.survives(name, error):
                raise

    return scheduler.spawn(run, name, scheduler.current.host, scheduler.current.process)


def _start(scheduler: Scheduler, thread: Any) -> None:
    __tracebackhide__ = True
    if not thread._initialized:
        raise RuntimeError("thread.__init__() not called")
    if thread._started.is_set():
        raise RuntimeError("threads can only be started once")
    if str(getattr(vars(thread).get("_target") or thread, "__module__", "")).startswith(PROCESS_POOLS):
        scheduler.abort(NotSimulated(NO_PROCESSES))
    run = thread.run if thread._context is None else functools.partial(thread._context.run, thread.run)
    _bind(thread, _spawn(scheduler, run, thread.name))


def _start_function(scheduler: Scheduler, function: Any, args: tuple[object, ...], kwargs: Any = None) -> int:
    return _spawn(scheduler, functools.partial(function, *args, **kwargs or {}), "a thread")._ident


def _thread_of(scheduler: Scheduler, task: Task[Any]) -> threading.Thread:
    if task is scheduler.main:
        return _main_thread()
    if task._ident not in _state.threads:
        # Its hash is not drawn from the counter, because any log message can ask for this object.
        thread = threading.Thread.__new__(threading.Thread)
        vars(thread)["_quorate_hash"] = task._ident
        thread.__init__(name=task.name, daemon=task.process is not task)  # type: ignore[misc]
        _bind(thread, task)
    return _state.threads[task._ident]


def _enumerate(scheduler: Scheduler) -> list[threading.Thread]:
    return [_thread_of(scheduler, task) for task in scheduler.tasks if task.process is scheduler.current.process]


def _numbered(cls: type) -> list[Patch]:
    """Hashes the objects of a run by their order. That of a set of them would otherwise depend on memory addresses."""
    real_init = vars(cls)["__init__"]

    def init(_: Scheduler, instance: object, /, *args: object, **kwargs: object) -> None:
        if "_quorate_hash" not in vars(instance):
            vars(instance)["_quorate_hash"] = next(_state.hashes)
        real_init(instance, *args, **kwargs)

    def number(instance: object) -> object:
        return vars(instance).get("_quorate_hash", object.__hash__(instance))

    return [simulate(cls, "__init__", init), (cls, "__hash__", number)]


def _submit_to_pool(_: Scheduler, pool: ThreadPoolExecutor, /, *args: Any, **kwargs: Any) -> Future[Any]:
    if id(pool) not in _state.pools:
        # The pool may be older than the run. Its workers are then real threads, or tasks that have ended.
        _state.pools[id(pool)] = pool
        fresh = {"_threads": set(), "_work_queue": SimpleQueue(), "_idle_semaphore": threading.Semaphore(0)}
        for name, value in fresh.items():
            _state.undo.setattr(pool, name, value)
    return _submit(pool, *args, **kwargs)


class _Storage:
    """The attributes that each task has in one `threading.local`. The object itself holds those of one task."""

    def __init__(self, local: RealLocal, scheduler: Scheduler) -> None:
        self._local = local
        self._visible: dict[str, object] = RealLocal.__getattribute__(local, "__dict__")
        # Attributes that exist already were set before the run.
        self._before = dict(self._visible)
        self._owner = scheduler.main._stack if self._before else getcurrent()
        self._hidden: dict[greenlet, dict[str, object]] = {}

    def select(self) -> None:
        task = getcurrent()
        if task is self._owner:
            return
        self._hidden[self._owner], self._owner = dict(self._visible), task
        self._visible.clear()
        if task in self._hidden:
            self._visible.update(self._hidden[task])
            return
        # Each thread repeats the constructor, whose arguments only the garbage collector reveals.
        parts = gc.get_referents(self._local)
        args = next((part for part in parts if type(part) is tuple), ())
        named = (part for part in parts if type(part) is dict and part and all(type(key) is str for key in part))
        type(self._local).__init__(self._local, *args, **next(named, {}))

    def restore(self) -> None:
        self._visible.clear()
        self._visible.update(self._before)


def _per_task(cls: type) -> list[Patch]:
    def hook(name: str) -> Patch:
        real = getattr(cls, name)

        def access(scheduler: Scheduler, local: RealLocal, *args: object) -> object:
            if id(local) not in _state.storages:
                _state.storages[id(local)] = _Storage(local, scheduler)
            _state.storages[id(local)].select()
            return real(local, *args)

        return simulate(cls, name, access)

    return [hook(name) for name in ("__getattribute__", "__setattr__", "__delattr__")]


class Local(RealLocal):
    """Takes the place of `threading.local`, whose own methods cannot be patched."""


PATCHES: list[Patch] = [
    (threading, "Lock", locks.Lock),
    (threading, "RLock", locks.RLock),
    (threading, "_allocate_lock", locks.Lock),
    (threading, "local", Local),
    (queue, "SimpleQueue", SimpleQueue),
    (_thread, "allocate_lock", locks.Lock),
    (_thread, "RLock", locks.RLock),
    (_thread, "_local", Local),
    simulate(_thread, "get_ident", lambda scheduler: scheduler.current._ident),
    simulate(_thread, "get_native_id", lambda scheduler: scheduler.current._ident),
    simulate(_thread, "start_new_thread", _start_function),
    simulate(threading, "current_thread", lambda scheduler: _thread_of(scheduler, scheduler.current)),
    simulate(threading, "main_thread", lambda it: _thread_of(it, it.current.process or it.main)),
    simulate(threading, "enumerate", _enumerate),
    simulate(threading, "active_count", lambda scheduler: len(_enumerate(scheduler))),
    simulate(threading.Thread, "start", _start),
    refuse(multiprocessing.forkserver.ForkServer, "ensure_running", NO_PROCESSES),
    simulate(ThreadPoolExecutor, "submit", _submit_to_pool),
    *_numbered(threading.Thread),
    *_numbered(Future),
    *_per_task(Local),
]


@contextlib.contextmanager
def fresh() -> Iterator[list[Patch]]:
    """Forgets the threads of earlier runs, and yields the patches that differ between runs."""
    global _state
    _state = _State()
    subclasses = [cls for cls in RealLocal.__subclasses__() if not cls.__module__.startswith(TOOLS)]
    try:
        yield [
            (threading, "_counter", itertools.count(1).__next__),
            (ThreadPoolExecutor, "_counter", itertools.count().__next__),
            # The interpreter joins the threads in here when it exits.
            (concurrent.futures.thread, "_threads_queues", {}),
            *(patch for cls in subclasses for patch in _per_task(cls)),
        ]
    finally:
        for storage in _state.storages.values():
            storage.restore()
        _state.undo.undo()
        _state = _State()

"""Connects kazoo to the simulation through its `handler`, and removes what else would differ between two runs."""

import atexit
import functools
import logging
import sys
from collections.abc import Callable, Hashable, Iterable, Iterator, MutableSet, Sequence
from types import SimpleNamespace
from typing import Any, NamedTuple

import kazoo.client
import kazoo.recipe.barrier
import kazoo.recipe.partitioner
from kazoo.handlers.threading import SequentialThreadingHandler
from kazoo.retry import KazooRetry

from . import clocks, stacks
from .errors import NotSimulated
from .network import Connection, Network, Pipe
from .patching import Patch, simulate
from .scheduler import Scheduler, Task

# The attribute of a handler that says where a run has created its client.
ORIGIN = "_quorate_origin"


class Home(NamedTuple):
    """Where a handler's tasks and connections belong."""

    host: int
    process: Task[Any] | None
    #: Keeps the handler's id from being used again.
    handler: object


class Handlers:
    """Gives kazoo's threading handler tasks for its threads, and simulated connections for its sockets.

    The methods are replaced in kazoo's class, so that a subclass keeps its own and reaches these through `super()`.
    """

    def __init__(self, scheduler: Scheduler, network: Network, next_host: Callable[[], int]) -> None:
        self._scheduler = scheduler
        self._network = network
        self._next_host = next_host
        self._homes: dict[int, Home] = {}

    def patches(self) -> list[Patch]:
        client, handler = kazoo.client.KazooClient, SequentialThreadingHandler
        real_init, real_call, real_start_async = client.__init__, client._call, client.start_async
        real_start = handler.start

        def init(_: Scheduler, zk: Any, /, *args: Any, **kwargs: Any) -> None:
            __tracebackhide__ = True
            # The handler is the fourth parameter.
            if given := args[3] if len(args) > 3 else kwargs.get("handler"):
                self._check_type(given)
            real_init(zk, *args, **kwargs)
            self._check_run(zk.handler, may_be_stopped=True)
            self._home(zk.handler)

        def call(_: Scheduler, zk: Any, /, *args: Any, **kwargs: Any) -> object:
            __tracebackhide__ = True
            self._check_run(zk.handler, may_be_stopped=ORIGIN not in vars(zk.handler))
            return real_call(zk, *args, **kwargs)

        def start_async(_: Scheduler, zk: Any) -> object:
            __tracebackhide__ = True
            self._check_type(zk.handler)
            self._check_run(zk.handler, may_be_stopped=True)
            return real_start_async(zk)

        def start(_: Scheduler, handler: Any) -> None:
            real_start(handler)
            # The tasks end with the run, so nothing is left to stop at exit.
            atexit.unregister(handler.stop)

        return [
            simulate(client, "__init__", init),
            simulate(client, "_call", call),
            simulate(client, "start_async", start_async),
            simulate(handler, "start", start),
            simulate(handler, "spawn", self._spawn),
            simulate(handler, "create_socket_pair", lambda *_: (Pipe(),) * 2),
            simulate(handler, "create_connection", self._connect),
            simulate(handler, "select", self._select),
        ]

    def _check_type(self, handler: object) -> None:
        __tracebackhide__ = True
        if not isinstance(handler, SequentialThreadingHandler):
            advice = "use kazoo's SequentialThreadingHandler, or a subclass of it"
            self._scheduler.abort(NotSimulated(f"{type(handler).__name__} is not simulated; {advice}"))

    def _check_run(self, handler: Any, may_be_stopped: bool) -> None:
        """Refuses a client whose tasks and session belong to an earlier run, or to real servers."""
        __tracebackhide__ = True
        if id(handler) in self._homes or (may_be_stopped and not handler.running):
            return
        if origin := vars(handler).get(ORIGIN):
            what = f"the KazooClient from {origin} has outlived its run, and each run has new servers"
            advice = "reset the global or the cache that keeps it in a fixture, for example with monkeypatch"
        else:
            what = "this KazooClient was started outside the simulation"
            advice = "start it in the test, or in a function-scoped fixture"
        self._scheduler.abort(NotSimulated(f"{what}; {advice}"))

    def _home(self, handler: object) -> Home:
        if id(handler) not in self._homes:
            self._homes[id(handler)] = Home(self._next_host(), self._scheduler.current.process, handler)
            vars(handler)[ORIGIN] = stacks.caller()
        return self._homes[id(handler)]

    def _spawn[T](self, _: Scheduler, handler: object, func: Callable[..., T], /, *args: Any, **kwargs: Any) -> Task[T]:
        home = self._home(handler)
        return self._scheduler.spawn(functools.partial(func, *args, **kwargs), name_of(func), home.host, home.process)

    def _connect(
        self,
        _: Scheduler,
        handler: object,
        address: tuple[str, int],
        timeout: float | None = None,
        use_ssl: bool = False,
        **_tls: object,
    ) -> Connection:
        if use_ssl:
            self._scheduler.abort(NotSimulated("the simulator has no TLS; create the client without use_ssl"))
        home = self._home(handler)
        return self._network.connect(home.host, home.process, address, timeout)

    def _select(
        self,
        _: Scheduler,
        _handler: object,
        read: Sequence[Pipe],
        write: Sequence[Pipe],
        _errors: Sequence[Pipe],
        timeout: float | None = None,
    ) -> tuple[list[Pipe], list[Pipe], list[Pipe]]:
        if not write:
            self._scheduler.wait(lambda: any(map(Pipe.is_readable, read)), timeout)
        return [pipe for pipe in read if pipe.is_readable()], list(write), []


class OrderedSet(MutableSet[Hashable]):
    """kazoo keeps watchers and listeners in sets, whose order would depend on memory addresses."""

    def __init__(self, items: Iterable[Hashable] = ()) -> None:
        self._items = dict.fromkeys(items)

    def __contains__(self, item: object) -> bool:
        return item in self._items

    def __iter__(self) -> Iterator[Hashable]:
        return iter(list(self._items))

    def __len__(self) -> int:
        return len(self._items)

    def add(self, value: Hashable) -> None:
        self._items[value] = None

    def discard(self, value: Hashable) -> None:
        self._items.pop(value, None)


def name_of(function: Callable[..., object]) -> str:
    return str(getattr(function, "__name__", type(function).__name__))


def patches(scheduler: Scheduler, network: Network, next_host: Callable[[], int]) -> list[Patch]:
    """Returns the replacements that put every `KazooClient` of a run into the simulation."""
    real_log = logging.Logger.exception

    def log(logger: logging.Logger, *args: Any, **kwargs: Any) -> None:
        # kazoo only logs the exceptions of watchers and listeners, so an assertion there could never fail a test.
        error = sys.exc_info()[1]
        if isinstance(error, AssertionError) and sys._getframe(1).f_globals.get("__name__", "").startswith("kazoo."):
            scheduler.fail(error)
        real_log(logger, *args, **{**kwargs, "stacklevel": kwargs.get("stacklevel", 1) + 1})

    # Instances of `KazooRetry` from before the run keep the real `sleep`, and kazoo requires that of its handler.
    def get_sleep(retry: object) -> object:
        function = vars(retry)["sleep_func"]
        return clocks.SLEEP[2] if function is clocks.REAL_SLEEP else function

    def set_sleep(retry: object, function: object) -> None:
        vars(retry)["sleep_func"] = function

    # Two recipes write the process id into their znodes.
    process = SimpleNamespace(getpid=lambda: scheduler.current.host or 0)
    return [
        *Handlers(scheduler, network, next_host).patches(),
        (kazoo.client, "set", OrderedSet),
        (KazooRetry, "sleep_func", property(get_sleep, set_sleep)),
        (kazoo.recipe.barrier, "os", process),
        (kazoo.recipe.partitioner, "os", process),
        (logging.Logger, "exception", log),
    ]

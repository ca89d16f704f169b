"""What a test can do in a simulation."""

import functools
from collections.abc import Callable
from typing import Any

from kazoo.client import KazooClient

from .errors import FaultError
from .handler import name_of
from .run import Run
from .scheduler import Task

POLL_INTERVAL_S = 0.05


class Sim:
    """The fixture `sim`. All times are simulated seconds."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._scheduler = run.scheduler

    @property
    def hosts(self) -> str:
        """The connect string. During the test, `QUORATE_CONNECT` has it too."""
        return self._run.network.hosts

    @property
    def now(self) -> float:
        """The time since the servers started, as in the story and the diagram."""
        return self._scheduler.now_us / 1e6

    def client(self, **options: Any) -> KazooClient:
        """Returns a client once it has connected, however long that takes. The options are those of `KazooClient`."""
        client = KazooClient(**{"hosts": self.hosts, **options})
        client.start_async().wait()
        return client

    def run[T](self, work: Callable[[KazooClient], T], clients: int | None = None, **options: Any) -> list[T]:
        """Calls `work` on several clients at once, then calls `heal`, and returns the results.

        Each call gets a connected client with these options. `clients` defaults to that of the marker.
        """
        __tracebackhide__ = True
        count = self._run.clients if clients is None else clients
        if not 1 <= count <= self._run.clients:
            raise ValueError(f"clients must be from 1 to {self._run.clients}; the marker's `clients` adds more")

        def connect_and_work() -> T:
            __tracebackhide__ = True
            return work(self.client(**options))

        self._run.reach("test")
        tasks = [self._run.processes.start(connect_and_work, name_of(work), host) for host in range(1, count + 1)]
        results = [task.result() for task in tasks]
        self.heal()
        return results

    def spawn[**P, T](self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Task[T]:
        """Starts a task in the caller's process or, if the test itself calls, a process on the next client."""
        call, name, host = functools.partial(function, *args, **kwargs), name_of(function), self._run.next_host()
        if process := self._scheduler.current.process:
            return self._scheduler.spawn(call, name, host, process)
        return self._run.processes.start(call, name, host)

    def sleep(self, seconds: float) -> None:
        """The same as `time.sleep` during the test."""
        self._scheduler.sleep(seconds)

    def wait_until(self, condition: Callable[[], object]) -> None:
        """Polls the condition. If it never holds, the test fails as stuck."""
        while not condition():
            self.sleep(POLL_INTERVAL_S)

    def start_faults(self) -> None:
        """Ends the test's setup, during which the seed injects nothing. Only the first call counts."""
        __tracebackhide__ = True
        if self._run.faults_from != "start_faults":
            raise FaultError('the faults do not wait for this call; add faults_from="start_faults" to the marker')
        self._run.reach("start_faults", may_skip_the_rest=self._run.is_in_test)

    def fault(self, name: str, **fields: object) -> None:
        """Injects a fault of a scenario file now, such as `fault("kill", node="leader", for_="2s")`."""
        self._run.inject({"do": name, **{key.removesuffix("_"): value for key, value in fields.items()}})

    def heal(self) -> None:
        """Ends all faults for the rest of the run, and waits until abandoned sessions have expired."""
        self._run.heal()

    def note(self, text: str) -> None:
        """Adds a line to the report of a failure, and to its diagram."""
        self._run.note(str(text))

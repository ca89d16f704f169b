"""Runs one task at a time on one thread. The seed chooses the task, and time passes only when all of them wait."""

import itertools
import math
import random
from _thread import get_ident
from collections.abc import Callable
from types import FrameType
from typing import Any, ClassVar, NoReturn

from greenlet import GreenletExit, getcurrent, greenlet

from .errors import Abort, FaultError

# A loop around a very short sleep would otherwise need millions of steps for each simulated second.
WAIT_US_MIN = 1000
# A task that catches its cancellation this often has a bare `except` in a loop, and never ends.
CANCELLATIONS_MAX = 100
# Freeing such a task would cancel it again.
_abandoned: list[greenlet] = []


def _always() -> bool:
    return True


class Task[T]:
    """What a thread is outside the simulation. An exception that ends a task fails the test."""

    def __init__(self, scheduler: Scheduler, name: str, host: int | None, process: Task[Any] | None) -> None:
        self.name = name
        #: The number of the client whose pauses stop this task.
        self.host = host
        #: The first task of this task's process. It is None in the test's own process, which cannot be killed.
        self.process = process
        self._scheduler = scheduler
        self._stack = getcurrent()
        self._ident = get_ident()
        self._is_alive = True
        self._condition: Callable[[], object] = _always
        self._deadline_us: float = math.inf
        self._cancellations = 0
        self._result: T

    def is_alive(self) -> bool:
        return self._is_alive

    def join(self, timeout: float | None = None) -> None:
        """Waits until the task has ended, or for `timeout` simulated seconds."""
        self._scheduler.wait(lambda: not self._is_alive, timeout)

    def result(self) -> T:
        """Waits until the task has ended, and returns what its function returned."""
        self.join()
        if not hasattr(self, "_result"):
            raise FaultError(f"{self.name} has no result, because it was killed; `for_` starts it again")
        return self._result


class Scheduler:
    """The code that creates it becomes its first task, until `close`.

    `advance` is called when every task waits, with the time at which the first of them times out. It must move
    `now_us` towards that time, deliver an event, or raise.
    """

    _running: ClassVar[Scheduler | None] = None

    @classmethod
    def running(cls) -> Scheduler | None:
        """Returns the scheduler of the calling thread. Other threads, such as a debugger's, are not simulated."""
        scheduler = cls._running
        return scheduler if scheduler is not None and scheduler._thread == get_ident() else None

    def __init__(self, seed: int, advance: Callable[[float], None]) -> None:
        self.now_us = 0
        self.paused: set[int] = set()
        #: What has ended the run. From then on, every wait raises.
        self.error: BaseException | None = None
        #: Whether the run goes on although this exception has ended the thread of this name.
        self.survives: Callable[[str, Exception], bool] = lambda *_: False
        self._thread = get_ident()
        self.main: Task[None] = Task(self, "the test", None, None)
        self.current: Task[Any] = self.main
        self._tasks: list[Task[Any]] = [self.main]
        self._killed: list[tuple[Task[Any], greenlet]] = []
        self._idents = itertools.count(1)
        self._random = random.Random(seed)
        self._advance = advance
        self._hub = greenlet(self._loop)
        self._closed = False
        Scheduler._running = self

    @property
    def has_ended(self) -> bool:
        return self._closed or self.error is not None

    @property
    def tasks(self) -> list[Task[Any]]:
        return list(self._tasks)

    def spawn[T](
        self, function: Callable[[], T], name: str, host: int | None, process: Task[Any] | None = None
    ) -> Task[T]:
        task: Task[T] = Task(self, name, host, process)
        self.start(task, function)
        return task

    def start[T](self, task: Task[T], function: Callable[[], T]) -> None:
        """Gives a new or a killed task a stack on which it calls the function."""

        def body() -> None:
            __tracebackhide__ = True
            try:
                task._result = function()
            except BaseException as error:
                if not self._closed:
                    self.fail(error)
            task._is_alive = False
            if not self._closed:
                self._tasks.remove(task)

        task._stack, task._ident, task._is_alive = greenlet(body, self._hub), next(self._idents), True
        task._condition, task._deadline_us = _always, math.inf
        if not self._closed:
            self._tasks.append(task)

    def kill(self, process: Task[Any]) -> None:
        """Stops the tasks of a process where they wait, so that no `finally` runs before the run has ended.

        A caller that belongs to the process must call `stop_if_killed` next.
        """
        for task in self.tasks:
            if task.process is process:
                task._is_alive = False
                self._tasks.remove(task)
                self._killed.append((task, task._stack))

    def stop_if_killed(self) -> None:
        if any(stack is getcurrent() for _, stack in self._killed):
            self._hub.switch()

    def wait(self, condition: Callable[[], object], timeout: float | None = None) -> bool:
        """Lets other tasks run until the condition holds, or for `timeout` seconds. Returns whether it holds."""
        __tracebackhide__ = True
        if condition():
            return True
        task = self.current
        if not self.has_ended:
            task._condition = condition
            task._deadline_us = math.inf
            if timeout is not None and timeout != math.inf:
                task._deadline_us = self.now_us + max(math.ceil(timeout * 1e6), WAIT_US_MIN)
            self._hub.switch()
        if self._closed and task is not self.main:
            task._cancellations += 1
            if task._cancellations > CANCELLATIONS_MAX:
                _abandoned.append(getcurrent())
                self.main._stack.switch()
            raise GreenletExit
        if self.has_ended:
            if task is not self.main:
                self._hub.switch()
            raise Abort("the simulated run has ended")
        return bool(condition())

    def sleep(self, seconds: float) -> None:
        if seconds < 0:
            raise ValueError("sleep length must be non-negative")
        self.wait(lambda: False, seconds)

    def fail(self, error: BaseException) -> None:
        """Ends the run. Only the first error counts, because later ones may be its consequences."""
        if self.error is None:
            self.error = error

    def abort(self, error: Abort) -> NoReturn:
        """Ends the run even if the calling task catches the exception."""
        __tracebackhide__ = True
        self.fail(error)
        raise error

    def stacks(self) -> list[tuple[Task[Any], FrameType]]:
        """Returns each waiting task with its innermost frame."""
        return [(task, task._stack.gr_frame) for task in self._tasks if task._stack.gr_frame is not None]

    def close(self) -> None:
        """Unwinds all tasks but the first, which must be the caller."""
        self._closed = True
        for task, stack in [(task, task._stack) for task in self._tasks[1:]] + self._killed:
            if stack:
                self.current = task
                stack.parent = self.main._stack
                stack.throw()
            task._is_alive = False
        self.current = self.main
        self._tasks.clear()
        self._killed.clear()
        self._hub.throw()
        Scheduler._running = None

    def _loop(self) -> None:
        while self.error is None:
            try:
                self.current = self._choose()
            except BaseException as error:
                self.fail(error)
            else:
                self.current._stack.switch()
        # The hub returns to the first task, whose wait then raises.
        self.current = self.main

    def _choose(self) -> Task[Any]:
        while True:
            awake = [task for task in self._tasks if task.host not in self.paused]
            ready = [task for task in awake if task._deadline_us <= self.now_us or task._condition()]
            if ready:
                return ready[0] if len(ready) == 1 else self._random.choice(ready)
            self._advance(min(task._deadline_us for task in awake))

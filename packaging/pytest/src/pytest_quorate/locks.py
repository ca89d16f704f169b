"""Locks whose waits let other tasks run.

The standard library builds `Condition`, `Event`, `Semaphore` and `Queue` on these two, so they need no replacement.
Each wraps a real lock, which may be one from before the run. For real threads, and after the run, it acts as that one.
"""

import _thread
from typing import Any

from greenlet import getcurrent, greenlet

from .scheduler import Scheduler

_new_lock, _new_rlock = _thread.allocate_lock, _thread.RLock


class Lock:
    #: The run in which a task has acquired the lock.
    _run: Scheduler | None = None

    def __init__(self, real: Any = None) -> None:
        self._real: Any = real or _new_lock()

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        scheduler = Scheduler.running()
        if scheduler is None:
            return bool(self._real.acquire(blocking, timeout))
        self._wait(scheduler, blocking, timeout)
        if not self._real.acquire(False):
            return False
        self._run = scheduler
        return True

    def release(self) -> None:
        self._run = None
        self._real.release()

    def locked(self) -> bool:
        return bool(self._real.locked())

    def abandon(self) -> None:
        """Releases the lock if a task has it, whose run must have ended."""
        if self._run is not None:
            self.release()

    def __enter__(self) -> bool:
        return self.acquire()

    def __exit__(self, *_: object) -> None:
        self.release()

    def _wait(self, scheduler: Scheduler, blocking: bool, timeout: float) -> None:
        if self._run is not scheduler:
            self.abandon()
        if blocking:
            scheduler.wait(self._is_free, None if timeout < 0 else timeout)

    def _is_free(self) -> bool:
        return not self._real.locked()

    def _at_fork_reinit(self) -> None:
        self._real._at_fork_reinit()
        self._run = None


class RLock(Lock):
    """Belongs to a task. The real one belongs to a thread, and all tasks share that."""

    _owner: greenlet | None = None
    _depth = 0

    def __init__(self, real: Any = None) -> None:
        self._real = real or _new_rlock()

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        scheduler = Scheduler.running()
        if scheduler is None:
            return bool(self._real.acquire(blocking, timeout))
        if self._owner is not getcurrent() or self._run is not scheduler:
            self._wait(scheduler, blocking, timeout)
            if self._owner is not None:
                return False
        if not self._real.acquire(blocking, timeout):
            return False
        self._run, self._owner, self._depth = scheduler, getcurrent(), self._depth + 1
        return True

    def release(self) -> None:
        if not self._is_owned():
            raise RuntimeError("cannot release un-acquired lock")
        if self._depth > 1:
            self._depth -= 1
        else:
            self._disown()
        self._real.release()

    def locked(self) -> bool:
        return self._owner is not None

    def abandon(self) -> None:
        for _ in range(self._depth):
            self._real.release()
        self._disown()

    def _is_free(self) -> bool:
        return self._owner is None

    def _disown(self) -> None:
        self._run, self._owner, self._depth = None, None, 0

    def _at_fork_reinit(self) -> None:
        self._real._at_fork_reinit()
        self._disown()

    # `threading.Condition` and `multiprocessing` call the following methods.

    def _recursion_count(self) -> int:
        return int(self._real._recursion_count()) if self._is_owned() else 0

    def _is_owned(self) -> bool:
        return bool(self._real._is_owned()) if self._owner is None else self._owner is getcurrent()

    def _release_save(self) -> object:
        self._disown()
        return self._real._release_save()

    def _acquire_restore(self, state: tuple[int, int]) -> None:
        if scheduler := Scheduler.running():
            self._wait(scheduler, True, -1)
            self._run, self._owner, self._depth = scheduler, getcurrent(), state[0]
        self._real._acquire_restore(state)

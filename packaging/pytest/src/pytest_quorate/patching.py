"""Replaces attributes for one run.

A replacement acts as the original outside a run, because a module that the test imports may keep a reference to it.
"""

import functools
from collections.abc import Callable
from types import FunctionType, ModuleType
from typing import Any, NoReturn

from .errors import NotSimulated
from .scheduler import Scheduler

# These are not the application, and keep the real clock under the names that they have imported.
TOOLS = ("_pytest", "pytest", "pluggy", "xdist", "execnet", "coverage", "pydev", "_pydev", "debugpy", "pygments")

#: An object, the name of one of its attributes, and the value that the attribute has during a run.
Patch = tuple[object, str, object]


class _Builtin:
    """Does not become a method when a class stores it, as the built-in function that it replaces would not."""

    def __init__(self, function: Callable[..., Any]) -> None:
        functools.update_wrapper(self, function)
        self._function = function

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        __tracebackhide__ = True
        return self._function(*args, **kwargs)

    def __deepcopy__(self, _: object) -> _Builtin:
        return self


def simulate(owner: object, name: str, replacement: Callable[..., Any]) -> Patch:
    """Returns the patch with which a task's call goes to the replacement, with the scheduler as its first argument."""
    real = getattr(owner, name)

    @functools.wraps(real)
    def dispatch(*args: Any, **kwargs: Any) -> Any:
        __tracebackhide__ = True
        scheduler = Scheduler.running()
        return real(*args, **kwargs) if scheduler is None else replacement(scheduler, *args, **kwargs)

    is_builtin = isinstance(owner, ModuleType) and not isinstance(real, FunctionType)
    return owner, name, _Builtin(dispatch) if is_builtin else dispatch


def refuse(owner: object, name: str, message: str) -> Patch:
    def abort(scheduler: Scheduler, *_args: object, **_kwargs: object) -> NoReturn:
        __tracebackhide__ = True
        scheduler.abort(NotSimulated(message))

    return simulate(owner, name, abort)

"""Runs an attempt in a copy of this process, so that nothing it leaves behind reaches the next one."""

import _thread
import contextlib
import faulthandler
import os
import pickle
import signal
import sys
import time
import traceback
import warnings
from dataclasses import dataclass, field
from typing import IO, Any

import pytest

from . import settings
from .attempt import Attempt, Result, wide_teardowns

# How long a copy may take for its teardown after Ctrl-C.
TEARDOWN_S = 2.0


@dataclass
class Return:
    """What the copy sends back."""

    result: Result | None = None
    #: Ctrl-C or `pytest.exit`.
    interruption: BaseException | None = None
    #: The reports of subtests.
    logged: list[pytest.TestReport] = field(default_factory=list)
    #: The text, the category's module and name, the file and the line.
    warned: list[tuple[str, str, str, str, int]] = field(default_factory=list)
    covered: dict[str, set[object]] = field(default_factory=dict)


def obstacle(item: pytest.Item) -> str | None:
    """Returns why the runs of a test stay in this process, if they do."""
    config = item.config
    if config.getoption("usepdb", False) or config.getoption("trace", False) or "pydevd" in sys.modules:
        return "the debugger"
    choice = settings.fork(config)
    if choice != "auto":
        return None if choice == "true" else "quorate_fork"
    # Such a teardown may check what the runs have collected, or stop what they have started.
    return next((f"the teardown of the fixture {name}" for name in wide_teardowns(item)), None)


def execute(attempt: Attempt) -> Result:
    reading, writing = os.pipe()
    lifeline, held = os.pipe()
    _flush()
    with warnings.catch_warnings():
        # The threads of other plugins, such as pytest-xdist, are not needed in the copy.
        warnings.simplefilter("ignore", DeprecationWarning)
        child = os.fork()
    if child == 0:
        try:
            os.close(reading)
            os.close(held)
            _follow_parent(lifeline)
            with open(writing, "wb") as pipe:
                pickle.dump(_in_copy(attempt), pipe)
        except BaseException:
            traceback.print_exc(file=sys.__stderr__)
        finally:
            _flush()
            os._exit(0)
    os.close(writing)
    os.close(lifeline)
    try:
        return _await(child, reading, attempt)
    finally:
        os.close(held)


def _follow_parent(lifeline: int) -> None:
    """Makes the copy end when pytest does."""

    def follow() -> None:
        os.read(lifeline, 1)
        os._exit(1)

    _thread.start_new_thread(follow, ())
    # The thread of `faulthandler_timeout` stays with the parent, so to wait for it here would hang.
    faulthandler.cancel_dump_traceback_later = lambda: None


def _await(child: int, reading: int, attempt: Attempt) -> Result:
    try:
        with open(reading, "rb") as pipe:
            returned = _receive(pipe)
    except BaseException as error:
        _end(child)
        if not isinstance(error, pytest.fail.Exception):
            raise
        # That is how pytest-timeout ends a test.
        return attempt.lost(str(error))
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    if returned is None:
        how = f"exited with {code}" if code >= 0 else f"was ended by {signal.Signals(-code).name}"
        advice = "If it cannot run after a fork, set quorate_fork = false in the pytest configuration"
        return attempt.lost(f"the process of this run {how}. {advice}")
    return _take_over(returned, attempt.item)


def _receive(pipe: IO[bytes]) -> Return | None:
    with contextlib.suppress(EOFError, pickle.UnpicklingError):
        returned: Return = pickle.load(pipe)
        return returned
    return None


def _end(child: int) -> None:
    deadline = time.monotonic() + TEARDOWN_S
    while os.waitpid(child, os.WNOHANG)[0] == 0:
        if time.monotonic() > deadline:
            os.kill(child, signal.SIGKILL)
        time.sleep(0.01)


def _flush() -> None:
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError):
            stream.flush()


def _in_copy(attempt: Attempt) -> Return:
    returned = Return()
    with warnings.catch_warnings(record=True) as caught:
        try:
            returned.result, returned.logged = attempt.execute_apart()
        except KeyboardInterrupt:
            returned.interruption = KeyboardInterrupt()
        except pytest.exit.Exception as error:
            returned.interruption = error
    for report in [*(returned.result.reports if returned.result else []), *returned.logged]:
        vars(report).update({name: _portable(value) for name, value in vars(report).items()})
    for each in caught:
        names = each.category.__module__, each.category.__name__
        returned.warned.append((str(each.message), *names, each.filename, each.lineno))
    returned.covered = _covered()
    return returned


def _portable(value: object) -> object:
    """Tests and plugins can attach anything to a report."""
    try:
        pickle.loads(pickle.dumps(value))
    except Exception:
        if isinstance(value, list | tuple):
            return [_portable(each) for each in value]
        return str(value)
    return value


def _covered() -> Any:
    """Returns the lines that coverage.py has yet to save, for which it has no public interface."""
    coverage = getattr(sys.modules.get("coverage"), "Coverage", None)
    return getattr(getattr(coverage and coverage.current(), "_collector", None), "data", {})


def _take_over(returned: Return, item: pytest.Item) -> Result:
    covered = _covered()
    for file, lines in returned.covered.items():
        covered.setdefault(file, set()).update(lines)
    for text, module, name, file, line in returned.warned:
        category = getattr(sys.modules.get(module), name, None) or type(name, (Warning,), {})
        # The filters have been applied already.
        warnings.showwarning(text, category, file, line)
    for report in returned.logged:
        item.ihook.pytest_runtest_logreport(report=report)
    if returned.result is None:
        assert returned.interruption is not None
        raise returned.interruption
    return returned.result

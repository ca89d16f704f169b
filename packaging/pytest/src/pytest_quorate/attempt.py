"""Passes a test through pytest's setup, call and teardown once, so that each run has fresh fixtures and output.

pytest has no public interface for repeating a test. This module has the uses of the private one.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import cast

import pytest
from _pytest.runner import runtestprotocol

from . import stacks
from .errors import Abort, NotSimulated, Rehearsed, SimulatorError, Stuck
from .run import Run
from .simulator import Message

# These say nothing about the application under faults, so no other seed is tried and nothing is minimised.
UNJUDGED = (pytest.skip.Exception, pytest.xfail.Exception, pytest.FixtureLookupError, NotSimulated, SimulatorError)


class Attempt:
    """A quiet attempt has no tracebacks in its reports, because formatting one takes longer than most runs."""

    def __init__(self, item: pytest.Item, begin: Callable[[contextlib.ExitStack], Run], is_quiet: bool) -> None:
        self.run: Run | None = None
        self.reports: list[pytest.TestReport] = []
        #: The simulator's verdict, unless the run was not judged.
        self.finished: Message = {}
        self._item = item
        self._begin = begin
        self._is_quiet = is_quiet
        self._is_reported = False
        self._resources = contextlib.ExitStack()

    @property
    def error(self) -> BaseException | None:
        return self.run.scheduler.error if self.run else None

    @property
    def can_be_judged(self) -> bool:
        if self.error is not None:
            return not isinstance(self.error, UNJUDGED)
        # Another plugin, or unittest, can fail a test without an exception. A later seed must not hide that.
        failures = [report for report in self.reports if report.failed]
        return self.run is not None and all(str(report.longrepr).startswith("[XPASS") for report in failures)

    @property
    def failure(self) -> Message | None:
        """The application's failure, as the simulator takes it."""
        if self.error is None:
            return None
        kind = "stuck" if isinstance(self.error, Stuck) else stacks.origin(self.error)
        return {"kind": kind, "text": str(self.error).partition("\n")[0].encode(errors="replace").decode()}

    def execute(self) -> None:
        self._item.stash[CURRENT] = self
        self._item._report_sections.clear()
        self._item.user_properties = list(self._item.stash.setdefault(PROPERTIES, self._item.user_properties))
        # With the parent as the next item, only the fixtures of the test itself are torn down.
        parent = cast(pytest.Item, self._item.parent)
        try:
            self.reports = runtestprotocol(self._item, log=False, nextitem=parent)
        except BaseException as error:
            # After Ctrl-C, a fixture's teardown must not wait for tasks that no longer run.
            if self.run is not None:
                self.run.scheduler.fail(error)
                with contextlib.suppress(Abort, Exception):
                    self._item.session._setupstate.teardown_exact(parent)
            raise
        finally:
            self.leave()
            del self._item.stash[CURRENT]

    def enter(self) -> Run:
        self.run = self._begin(self._resources)
        return self.run

    def leave(self) -> None:
        self._resources.close()

    def on_phase(self, call: pytest.CallInfo[None]) -> None:
        """Makes the first error of any task the result of this phase, and drops those that follow from it."""
        if self.run is None:
            return
        if call.excinfo is not None and not call.excinfo.errisinstance(Rehearsed):
            self.run.scheduler.fail(call.excinfo.value)
        if isinstance(self.error, KeyboardInterrupt | pytest.exit.Exception):
            raise self.error
        call.excinfo = None
        if self.error is not None and not self._is_reported and not (self._is_quiet and self.can_be_judged):
            self._is_reported = True
            call.excinfo = pytest.ExceptionInfo.from_exception(self.error)


CURRENT = pytest.StashKey[Attempt]()
PROPERTIES = pytest.StashKey[list[tuple[str, object]]]()


def tear_down(item: pytest.Item, next_item: pytest.Item | None) -> pytest.TestReport | None:
    """Tears down the fixtures of wider scopes that the next test does not share. Returns a report if that fails."""
    call = pytest.CallInfo.from_call(
        lambda: item.session._setupstate.teardown_exact(next_item), "teardown", (KeyboardInterrupt,)
    )
    return pytest.TestReport.from_item_and_call(item, call) if call.excinfo else None

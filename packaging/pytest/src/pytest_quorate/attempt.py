"""Passes a test through pytest's setup, call and teardown once, so that each run has fresh fixtures and output.

pytest has no public interface for repeating a test. This module has the uses of the private one.
"""

import contextlib
import inspect
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, cast

import pytest
from _pytest.fixtures import SubRequest
from _pytest.runner import runtestprotocol

from . import stacks
from .errors import Abort, NotSimulated, Rehearsed, SimulatorError
from .run import Facts, Run
from .simulator import Message

# These say nothing about the application under faults, so no other seed is tried and nothing is minimised.
UNJUDGED = (pytest.skip.Exception, pytest.xfail.Exception, pytest.FixtureLookupError, NotSimulated, SimulatorError)


@dataclass
class Result:
    """What is left of an attempt, also of one in another process."""

    reports: list[pytest.TestReport]
    #: It is None if the simulation has not begun.
    run: Facts | None = None
    can_be_judged: bool = False
    #: The application's failure, as the simulator takes it.
    failure: Message | None = None
    has_simulator_failed: bool = False
    #: The simulator's verdict, unless the run was not judged.
    finished: Message = field(default_factory=dict)


class Attempt:
    """A quiet attempt has no tracebacks in its reports, because formatting one takes longer than most runs."""

    def __init__(self, item: pytest.Item, begin: Callable[[contextlib.ExitStack], Run], is_quiet: bool) -> None:
        self.item = item
        self.run: Run | None = None
        self.reports: list[pytest.TestReport] = []
        #: The fixtures of wider scopes that this attempt has set up.
        self.wide_fixtures: list[tuple[pytest.FixtureDef[object], SubRequest]] = []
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

    def execute(self) -> Result:
        item = self.item
        item.stash[CURRENT] = self
        item._report_sections.clear()
        item.user_properties = list(item.stash.setdefault(PROPERTIES, item.user_properties))
        # With the parent as the next item, only the fixtures of the test itself are torn down.
        parent = cast(pytest.Item, item.parent)
        try:
            self.reports = runtestprotocol(item, log=False, nextitem=parent)
        except BaseException as error:
            # After Ctrl-C, a fixture's teardown must not wait for tasks that no longer run.
            if self.run is not None:
                self.run.scheduler.fail(error)
                with contextlib.suppress(Abort, Exception):
                    item.session._setupstate.teardown_exact(parent)
            raise
        finally:
            self.leave()
            del item.stash[CURRENT]
        failure = None
        if self.error is not None and not self._is_accepted():
            text = str(self.error).partition("\n")[0].encode(errors="replace").decode()
            failure = {"kind": stacks.origin(self.error), "text": text}
        facts = self.run.facts() if self.run else None
        return Result(self.reports, facts, self.can_be_judged, failure, isinstance(self.error, SimulatorError))

    def execute_apart(self) -> tuple[Result, list[pytest.TestReport]]:
        """Executes in a process that ends afterwards. Also returns the reports that it would have logged."""
        manager, logged = self.item.config.pluginmanager, []
        call_hook = manager._inner_hookexec

        def hold_reports(name: str, methods: Any, arguments: Any, is_first: bool) -> object:
            if name != "pytest_runtest_logreport":
                return call_hook(name, methods, arguments, is_first)
            logged.append(arguments["report"])
            return []

        manager._inner_hookexec = hold_reports  # type: ignore[assignment]
        result = self.execute()
        # Only `getfixturevalue` leads to these, and no other process knows of them.
        for fixture, request in reversed(self.wide_fixtures):
            fixture.finish(request)
        return result, logged

    def lost(self, text: str) -> Result:
        """Returns the result of an attempt whose process has not lived to report one."""
        item, phases = self.item, ("setup", "call", "teardown")
        reports = [pytest.TestReport(item.nodeid, item.location, {}, "passed", None, cast(Any, at)) for at in phases]
        reports[1].outcome, reports[1].longrepr = "failed", text
        return Result(reports)

    def _is_accepted(self) -> bool:
        return self.run is not None and self.error is not None and self.can_be_judged and self.run.accepts(self.error)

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
        is_hidden = (self._is_quiet and self.can_be_judged) or self._is_accepted()
        if self.error is not None and not self._is_reported and not is_hidden:
            self._is_reported = True
            call.excinfo = pytest.ExceptionInfo.from_exception(self.error)


CURRENT = pytest.StashKey[Attempt]()
PROPERTIES = pytest.StashKey[list[tuple[str, object]]]()


def wide_teardowns(item: pytest.Item) -> Iterator[str]:
    """Yields the test's fixtures of wider scopes that have a teardown, apart from pytest's own."""
    for name, definitions in getattr(getattr(item, "_fixtureinfo", None), "name2fixturedefs", {}).items():
        function = inspect.unwrap(definitions[-1].func)
        if definitions[-1].scope != "function" and not function.__module__.startswith("_pytest."):
            names = getattr(getattr(function, "__code__", None), "co_names", ())
            if inspect.isgeneratorfunction(function) or "addfinalizer" in names:
                yield name


def tear_down(item: pytest.Item, next_item: pytest.Item | None) -> pytest.TestReport | None:
    """Tears down the fixtures of wider scopes that the next test does not share. Returns a report if that fails."""
    call = pytest.CallInfo.from_call(
        lambda: item.session._setupstate.teardown_exact(next_item), "teardown", (KeyboardInterrupt,)
    )
    return pytest.TestReport.from_item_and_call(item, call) if call.excinfo else None

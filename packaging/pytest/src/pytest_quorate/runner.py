"""Makes the runs of one test: each from the same state, and with a verdict from the simulator."""

import contextlib
import functools
import sys
from collections.abc import Callable

import pytest

from . import captured, forking, settings, stdlib
from .attempt import Attempt, Result
from .errors import SimulatorError
from .run import Purpose, Run
from .simulator import Message, Simulator

#: Starts a run in the simulator, and returns its first message.
Start = Callable[[], Message]


class Runner:
    def __init__(self, item: pytest.Item, options: settings.Settings) -> None:
        self.simulator = Simulator(functools.partial(settings.program, item.config))
        self.settings = options
        self.latest: Result
        #: Why all runs are in this process, if they are.
        self.fork_obstacle = forking.obstacle(item)
        self._item = item
        self._roots: list[object] | None = None
        self._references: list[captured.Reference] = []
        self._searched_modules = 0

    def prepare(self) -> bool:
        """Sets up the fixtures of wider scopes, which all runs share. If the test ends there, `latest` says why."""

        def begin(_: contextlib.ExitStack) -> Run:
            fixtures = dict(getattr(self._item, "funcargs", {}))
            parameters = getattr(getattr(self._item, "callspec", None), "params", None)
            self._roots = [fixtures, getattr(self._item, "instance", None), parameters]
            if "tmp_path_factory" in fixtures:
                # It would otherwise make a base directory in each run, which nobody removes.
                fixtures["tmp_path_factory"].getbasetemp()
            pytest.skip()

        self.latest = Attempt(self._item, begin, is_quiet=True).execute()
        return self._roots is not None

    def starter(self, **fields: object) -> Start:
        return lambda: self.simulator.ask("start", "started", **fields)

    def judge(self, start: Start, is_quiet: bool = False) -> Result:
        result = self.attempt(start, is_quiet)
        if result.can_be_judged:
            result.finished = self.finish(result, "finished")
        return result

    def attempt(self, start: Start, is_quiet: bool, purpose: Purpose = Purpose.TEST) -> Result:
        # An import may have stored more clocks and locks.
        if self._searched_modules != len(sys.modules):
            self._references, self._searched_modules = stdlib.patches(self._roots or ()), len(sys.modules)
        started: Message | SimulatorError
        try:
            started = start()
        except SimulatorError as error:
            started = error

        def begin(resources: contextlib.ExitStack) -> Run:
            if isinstance(started, SimulatorError):
                raise started
            run = Run(self.simulator, started, self.settings, purpose)
            resources.enter_context(run.active(self._references, settings.block_timeout_s(self._item.config)))
            return run

        attempt = Attempt(self._item, begin, is_quiet)
        self.latest = attempt.execute() if self.fork_obstacle else forking.execute(attempt)
        return self.latest

    def finish(self, result: Result, *replies: str) -> Message:
        return self.simulator.ask("finish", *replies, **({"failure": result.failure} if result.failure else {}))

    def play(self, command: str, answer: str, on_run: Callable[[int], None]) -> Message | Result:
        """Plays the runs that the simulator chooses. Returns its answer, or the run that has ended the test."""
        reply, runs = self.simulator.ask(command, "started", answer), 0
        while reply["type"] == "started":
            on_run(runs)
            result = self.attempt(reply.copy, is_quiet=True)
            if not result.can_be_judged:
                return result
            reply, runs = self.finish(result, "started", answer), runs + 1
        return reply

"""Adds up the runs that have passed."""

import collections

from .attempt import Result
from .report import count
from .runner import Start


class Passes:
    def __init__(self) -> None:
        self.first: tuple[Result, Start] | None = None
        self.seeds = 0
        #: The faults that have met the application in runs that went on to their end.
        self.faults = 0
        #: The runs that an accepted failure has ended.
        self.cut_short = 0
        self._accepted: collections.Counter[str] = collections.Counter()
        self._has_connected = False
        self._has_set_up = False

    def add(self, result: Result, start: Start) -> None:
        assert result.run is not None
        self.first = self.first or (result, start)
        self.seeds += 1
        if not result.run.is_cut_short:
            self.faults += result.run.kills + result.finished["faults_met"]
        self.cut_short += result.run.is_cut_short
        self._accepted.update(sorted(result.run.accepted))
        self._has_connected |= result.run.has_connected
        self._has_set_up |= result.run.setup_us is not None

    def summary(self, took_s: float) -> str:
        text = f"{count(self.seeds - self.cut_short, 'seed')} passed with {count(self.faults, 'fault')}"
        accepted = (f"; accepted {cause} in {count(seeds, 'seed')}" for cause, seeds in self._accepted.items())
        return f"{text} in {took_s:.1f} s{''.join(accepted)}"

    def why_no_fault(self) -> str:
        if self.cut_short:
            return "no run met a fault without ending in an accepted failure; handle that failure in the application"
        advice = "give the test more seeds or more to do, or set faults=False"
        if not self._has_connected:
            advice = "the test has not opened a connection"
        elif not self._has_set_up:
            advice = "the test has not called sim.start_faults()"
        return f"no fault met the application; {advice}"

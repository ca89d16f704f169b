"""Runs one test under its seeds, and turns a failure into a small scenario file that replays."""

import collections
import dataclasses
import math
import os
import re
import sys
import warnings
import zlib
from pathlib import Path
from time import monotonic
from typing import NamedTuple

import pytest

from . import replay, report, settings
from .attempt import Result
from .errors import NoFaultWarning, NondeterminismWarning, SimulatorError
from .passes import Passes
from .run import Purpose
from .runner import Runner, Start
from .simulator import Message

PROGRESS_AFTER_S = 2.0
# Each cause takes a minimisation.
EXPLAINED_MAX = 10
# The ensemble starts first, and a session expires at the tick after its timeout.
EXPIRY_MARGIN_US = 4_000_000


def file_prefix(item: pytest.Item) -> str:
    """Begins the names of a test's scenario files. The checksum separates tests whose names look alike."""
    name = re.sub(r"[^A-Za-z0-9_]+", "-", item.name).strip("-")[:100]
    return f"{name}-{zlib.crc32(item.nodeid.encode(errors='replace')):08x}-seed-"


class Failed(NamedTuple):
    result: Result
    start: Start
    heading: str


class Campaign:
    def __init__(self, item: pytest.Item, options: settings.Settings) -> None:
        #: One line for the end of the session, if all seeds have passed.
        self.summary: str | None = None
        self._item = item
        self._config = item.config
        self._settings = options
        self._runner = Runner(item, options)
        self._began = monotonic()
        #: The session timeouts that the application has without faults.
        self._sessions_us: list[int] = []
        #: Whether the setup takes simulated time. That is assumed until a rehearsal has shown otherwise.
        self._must_rehearse = options.draws_faults and options.faults_from != "fixtures"
        #: How long the faults of the current seed wait for the setup. None means that they never begin.
        self._delay_us: int | None = 0

    def execute(self) -> list[pytest.TestReport]:
        """Returns the reports of the one run that stands for the test."""
        try:
            if not self._runner.prepare():
                return self._runner.latest.reports
            return (self._survey() or self._search()).reports
        except SimulatorError as error:
            report.replace(self._runner.latest.reports, str(error))
            return self._runner.latest.reports
        finally:
            self._show_progress("")
            self._runner.simulator.close()

    def _survey(self) -> Result | None:
        """Finds the sessions that outages must outlast. Returns the run if that ends the test."""
        if not self._settings.draws_faults:
            return None
        # The seed is fixed, so that the faults of the others do not depend on which of them are chosen.
        result = self._runner.attempt(self._calm(0), True, Purpose.SURVEY)
        if result.run is None or not result.can_be_judged:
            return self._unjudged(result)
        self._runner.finish(result, "finished")
        self._sessions_us = result.run.sessions_us
        return None

    def _search(self) -> Result:
        passed = Passes()
        firsts: dict[str, Failed] = {}
        failed_seeds: dict[str, list[int]] = collections.defaultdict(list)
        ending, tried = "", 0
        for seed in self._settings.seeds:
            self._show_progress(f"{report.count(passed.seeds, 'seed')} passed")
            result, start = self._try(seed)
            if result.run is None or not result.finished or self._config.getoption("setuponly", False):
                if not firsts:
                    return self._unjudged(result)
                ending = f"The search ended at seed {seed}, which was skipped or could not be judged."
                # It is still in that run.
                self._runner.simulator.close()
                break
            tried += 1
            self._write_digest(result)
            if result.finished["verdict"] == "passed":
                passed.add(result, start)
                continue
            heading = f"Seed {result.run.seed} failed, after {report.count(passed.seeds, 'seed')} had passed."
            if not self._config.getoption("quorate_keep_going") or self._is_expected(result):
                return self._explain(Failed(result, start, heading))
            firsts.setdefault(report.cause(result.finished), Failed(result, start, heading))
            failed_seeds[report.cause(result.finished)].append(result.run.seed)
        if not firsts:
            return self._conclude(passed, result)
        first, *others = map(self._explain, list(firsts.values())[:EXPLAINED_MAX])
        for other in others:
            report.append(first.reports, "".join(entry.longreprtext for entry in other.reports))
        report.append(first.reports, f"{report.causes(failed_seeds, tried)}\n{ending}".rstrip())
        return first

    def _conclude(self, passed: Passes, last: Result) -> Result:
        """Makes sure that the passes mean something."""
        self.summary = passed.summary(monotonic() - self._began)
        if self._runner.fork_obstacle:
            self.summary += f"; in one process, because of {self._runner.fork_obstacle}"
        notes = last.finished["notes"]
        if self._settings.seeds == [None]:
            searched = self._runner.play("search", "searched", lambda _: self._show_progress("searching nearby"))
            if isinstance(searched, Result):
                return self._unjudged(searched)
            if searched["verdict"] != "passed":
                return self._explain_nearby(searched)
            if searched["saved_by"]:
                self.summary += (
                    f"; the failure that a build of {searched['saved_by']} saved no longer occurs,"
                    f" nor in {report.count(searched['runs'], 'run')} near it"
                )
                notes = [note for note in notes if not note.startswith("build.version")]
        if self._config.getoption("quorate_replay"):
            self.summary += f"; digest {last.finished['digest']}"
            return last
        assert passed.first is not None
        second = self._runner.judge(passed.first[1], is_quiet=True)
        if not second.finished:
            return second
        if difference := report.difference(passed.first[0], second):
            self._warn(last, NondeterminismWarning(difference))
        for note in notes:
            self._warn(last, pytest.PytestWarning(f"in the scenario file, {note}"))
        longest_us = max(self._sessions_us, default=0)
        if longest_us and self._settings.start.get("duration_us", math.inf) < longest_us + EXPIRY_MARGIN_US:
            text = f"`duration` ends the outages before a session of {longest_us / 1e6:g} s expires; remove or raise it"
            self._warn(last, pytest.PytestWarning(text))
        has_faults = self._settings.draws_faults or self._settings.crashes or last.finished["listed_faults"]
        if passed.cut_short == passed.seeds:
            self._fail(last, f"nothing was tested, because an accepted failure has ended every run: {self.summary}")
        elif has_faults and not passed.faults:
            with warnings.catch_warnings(record=True) as shown:
                self._warn(last, NoFaultWarning(passed.why_no_fault()))
            if shown:
                self._fail(last, f"nothing was tested, because {passed.why_no_fault()}")
        return last

    def _try(self, seed: int | None) -> tuple[Result, Start]:
        """Runs a seed. If the setup takes time, a rehearsal first shows how long the faults must wait."""
        was_rehearsed = self._must_rehearse
        if was_rehearsed:
            rehearsal = self._runner.attempt(self._calm(seed), True, Purpose.REHEARSAL)
            run = rehearsal.run
            if run is None or (run.setup_us is None and not rehearsal.can_be_judged) or rehearsal.has_simulator_failed:
                return rehearsal, self._calm(seed)
            self._runner.finish(rehearsal, "finished")
            self._delay_us, self._must_rehearse = run.setup_us, run.setup_us != 0
        start = self._start(seed)
        result = self._runner.judge(start)
        if not was_rehearsed and result.run and result.finished and self._settings.draws_faults:
            self._must_rehearse = result.run.setup_us != 0
            if self._must_rehearse:
                return self._try(seed)
        return result, start

    def _is_expected(self, failed: Result) -> bool:
        is_marked = any(hasattr(entry, "wasxfail") for entry in failed.reports)
        return is_marked and failed.finished["verdict"] == "application-failed"

    def _explain_nearby(self, searched: Message) -> Result:
        self.summary = None
        file = self._directory / f"{file_prefix(self._item)}{int(searched['seed'], 16)}-nearby.json"
        self._runner.simulator.ask("save", "saved", file=file)
        start = self._runner.starter(file=file)
        result = self._runner.judge(start)
        heading = (
            f"The run that a build of {searched['saved_by']} saved passes with this one,"
            f" but run {searched['runs']} near it fails. It is saved as {self._shown(file)}."
        )
        if not result.finished:
            return self._unjudged(result)
        if result.finished["verdict"] == "passed":
            report.replace(result.reports, f"{heading}\nThat run does not repeat. {report.CAUSES}")
            return result
        return self._explain(Failed(result, start, heading))

    def _explain(self, failure: Failed) -> Result:
        """Adds the story to the failure's reports, or returns a smaller run that fails in the same way."""
        failed, start, heading = failure
        assert failed.run is not None
        if self._is_expected(failed):
            return failed
        file = self._directory / f"{file_prefix(self._item)}{failed.run.seed}.json"
        diagram, runner = file.with_suffix(".html"), self._runner
        if self._config.getoption("quorate_replay") or self._config.getoption("usepdb"):
            return self._tell(failed, heading)
        try:
            again = runner.judge(start, is_quiet=True)
            if not again.finished:
                return again
            if difference := report.difference(failed, again):
                return self._tell(failed, heading, f"{difference}\nThe failure cannot be minimised or replayed.")
            # The whole run is saved first, in case minimising is interrupted.
            runner.simulator.ask("save", "saved", file=file)
            smallest = runner.play(
                "minimise", "minimised", lambda runs: self._show_progress(f"minimising, {report.count(runs, 'run')}")
            )
            if isinstance(smallest, Result):
                return smallest
            runner.simulator.ask("save", "saved", file=file)
            command = replay.command(self._item, self._shown(self._item.path), self._shown(file))
            final = runner.judge(runner.starter(file=file, diagram=diagram, command=command))
        except SimulatorError as error:
            return self._tell(failed, heading, f"The failure was not minimised, because {error}")
        if final.finished.get("digest") != smallest["digest"] or final.finished["verdict"] == "passed":
            return self._tell(failed, heading, f"The minimised run does not repeat. {report.CAUSES}")
        sizes = f"{report.count(failed.finished['listed_faults'], 'fault')} to {smallest['listed_faults']}"
        lines = [f"  scenario  {self._shown(file)}", f"  diagram   {self._shown(diagram)}", f"  replay    {command}"]
        if self._config.getini("quorate_confirm"):
            self._show_progress("replaying in a new process")
            has_passed, remark = replay.confirm(self._config, command, final.finished["digest"])
            if has_passed:
                # The diagram shows the command.
                diagram.unlink()
                return self._tell(failed, heading, f"{lines[0]}\n{report.CAUSES}", report.UNCONFIRMED)
            lines.append(remark)
        lines.insert(0, self._blame(final, file))
        heading += f" Minimised from {sizes} in {report.count(smallest['runs'], 'run')}."
        return self._tell(final, heading, "\n".join(filter(None, lines)))

    def _blame(self, final: Result, file: Path) -> str:
        """Says if the failure needs no fault. The minimiser has tried to remove all faults but the crashes."""
        assert final.run is not None
        if final.finished["verdict"] != "application-failed":
            return ""
        needs_faults = final.finished["listed_faults"] or final.run.has_injected
        if final.run.crashes:
            self._runner.settings = dataclasses.replace(self._settings, crashes=0)
            control = self._runner.judge(self._runner.starter(file=file), is_quiet=True)
            self._runner.settings = self._settings
            if not (control.failure and final.failure and control.failure["kind"] == final.failure["kind"]):
                return "The failure needs the crash of a client."
            if needs_faults:
                return "The failure does not need the crash of a client."
        return "" if needs_faults else report.WITHOUT_FAULTS

    def _calm(self, seed: int | None) -> Start:
        return self._runner.starter(**self._settings.start | {"seed": seed, "faults": False})

    def _start(self, seed: int | None) -> Start:
        fields = self._settings.start | ({} if seed is None else {"seed": seed})
        if self._settings.draws_faults:
            fields |= {"faults": False} if self._delay_us is None else {"delay_us": self._delay_us}
            fields |= {"sessions_us": self._sessions_us} if self._sessions_us else {}
        return self._runner.starter(**fields)

    def _unjudged(self, result: Result) -> Result:
        if result.run is not None and any(entry.failed for entry in result.reports):
            report.append(result.reports, f"This happened with seed {result.run.seed}.")
        return result

    def _fail(self, result: Result, text: str) -> None:
        self.summary = None
        report.replace(result.reports, text)

    def _tell(self, result: Result, heading: str, ending: str = "", verdict: str | None = None) -> Result:
        text = f"{heading}\n{report.story(result, verdict)}\n{ending}".rstrip()
        # An exception that a fault of Quorate has caused would blame the application.
        is_own = result.finished["verdict"] == "application-failed"
        (report.append if is_own else report.replace)(result.reports, text)
        return result

    def _warn(self, result: Result, warning: Warning) -> None:
        try:
            self._item.warn(warning)
        except Warning:
            # A filter has made it an error.
            self._fail(result, str(warning))

    def _write_digest(self, result: Result) -> None:
        if file := self._config.getoption("quorate_digests"):
            finished = result.finished
            with open(self._config.invocation_params.dir / file, "a", encoding="utf-8") as digests:
                digests.write(f"{self._item.nodeid} {int(finished['seed'], 16)} {finished['digest']}\n")

    def _show_progress(self, text: str) -> None:
        is_worker = hasattr(self._config, "workerinput")
        if monotonic() - self._began > PROGRESS_AFTER_S and sys.stderr.isatty() and not is_worker:
            # The cursor returns to where pytest has left it.
            print(f"\x1b7\x1b[K {text}\x1b8", end="", file=sys.stderr, flush=True)

    @property
    def _directory(self) -> Path:
        return self._config.invocation_params.dir / str(self._config.getoption("quorate_out"))

    def _shown(self, file: Path) -> str:
        here = self._config.invocation_params.dir
        return os.fspath(file.relative_to(here) if file.is_relative_to(here) else file)

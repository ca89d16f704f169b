"""Runs one test under its seeds, and turns the first failure into a small scenario file that replays."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import os
import re
import sys
import zlib
from collections.abc import Callable
from pathlib import Path
from time import monotonic

import pytest

from . import captured, replay, report, settings, stdlib
from .attempt import Attempt
from .errors import NoFaultWarning, NondeterminismWarning, SimulatorError
from .run import Run
from .simulator import Message, Simulator

PROGRESS_AFTER_S = 2.0


def file_prefix(item: pytest.Item) -> str:
    """Begins the names of a test's scenario files. The checksum separates tests whose names look alike."""
    name = re.sub(r"[^A-Za-z0-9_]+", "-", item.name).strip("-")[:100]
    return f"{name}-{zlib.crc32(item.nodeid.encode(errors='replace')):08x}-seed-"


class Campaign:
    def __init__(self, item: pytest.Item, options: settings.Settings) -> None:
        #: One line for the end of the session, if all seeds have passed.
        self.summary: str | None = None
        self._item = item
        self._config = item.config
        self._settings = options
        self._simulator = Simulator(functools.partial(settings.program, item.config))
        self._began = monotonic()
        self._references: list[captured.Reference] = []
        self._searched_modules = 0
        #: Whether the setup takes simulated time. That is assumed until a rehearsal has shown otherwise.
        self._must_rehearse = options.draws_faults and options.faults_from != "fixtures"
        #: How long the faults of the current seed wait for the setup. None means that they never begin.
        self._delay_us: int | None = 0
        self._latest: Attempt

    def execute(self) -> list[pytest.TestReport]:
        """Returns the reports of the one run that stands for the test."""
        try:
            return self._search().reports
        except SimulatorError as error:
            report.replace(self._latest.reports, str(error))
            return self._latest.reports
        finally:
            self._show_progress("")
            self._simulator.close()

    def _search(self) -> Attempt:
        first, met, passed, has_connected, has_set_up = None, 0, 0, False, False
        for seed in self._settings.seeds:
            self._show_progress(f"{report.count(passed, 'seed')} passed")
            attempt = self._try(seed)
            if not attempt.finished or self._config.getoption("setuponly", False):
                if attempt.run is not None and any(entry.failed for entry in attempt.reports):
                    report.append(attempt.reports, f"This happened with seed {attempt.run.seed}.")
                return attempt
            self._write_digest(attempt)
            if attempt.finished["verdict"] != "passed":
                return self._explain(attempt, seed, passed)
            assert attempt.run is not None
            if first is None:
                first, repeat = attempt, self._start(seed)
            met += attempt.run.processes.kills + attempt.finished["faults_met"]
            has_connected |= attempt.run.network.was_used
            has_set_up |= attempt.run.setup_ended_us is not None
            passed += 1
        assert first is not None
        took_s = monotonic() - self._began
        self.summary = f"{report.count(passed, 'seed')} passed with {report.count(met, 'fault')} in {took_s:.1f} s"
        if self._config.getoption("quorate_replay"):
            self.summary += f"; digest {attempt.finished['digest']}"
            return attempt
        second = self._judge(repeat, is_quiet=True)
        if not second.finished:
            return second
        if difference := report.difference(first, second):
            self._warn(attempt, NondeterminismWarning(difference))
        for note in attempt.finished["notes"]:
            self._warn(attempt, pytest.PytestWarning(f"in the scenario file, {note}"))
        if met == 0 and (self._settings.start.get("faults", True) or self._settings.crashes):
            advice = "give the test more seeds, or more to do"
            if not has_connected:
                advice = "the test has not opened a connection"
            elif not has_set_up:
                advice = "the test has not called sim.start_faults()"
            self._warn(attempt, NoFaultWarning(f"no fault met the application; {advice}"))
        return attempt

    def _try(self, seed: int | None) -> Attempt:
        """Runs a seed. If the setup takes time, a rehearsal first shows how long the faults must wait."""
        if self._must_rehearse:
            quiet = self._settings.start | {"seed": seed, "faults": False}
            rehearsal = self._attempt(lambda: self._simulator.ask("start", "started", **quiet), True, is_rehearsal=True)
            run = rehearsal.run
            if run is None or (run.setup_ended_us is None and not rehearsal.can_be_judged):
                return rehearsal
            if isinstance(rehearsal.error, SimulatorError):
                return rehearsal
            self._finish(rehearsal, "finished")
            self._delay_us = None if run.setup_ended_us is None else run.setup_ended_us - run.started_us
            self._must_rehearse = self._delay_us != 0
            return self._judge(self._start(seed))
        attempt = self._judge(self._start(seed))
        run = attempt.run
        if run and attempt.finished and self._settings.draws_faults and run.setup_ended_us != run.started_us:
            self._must_rehearse = True
            return self._try(seed)
        return attempt

    def _explain(self, failed: Attempt, seed: int | None, passed: int) -> Attempt:
        """Adds the story to the failure's reports, or returns a smaller run that fails in the same way."""
        assert failed.run is not None
        is_expected = any(hasattr(entry, "wasxfail") for entry in failed.reports)
        if is_expected and failed.finished["verdict"] == "application-failed":
            return failed
        heading = f"Seed {failed.run.seed} failed, after {report.count(passed, 'seed')} had passed."
        file = self._directory / f"{file_prefix(self._item)}{failed.run.seed}.json"
        diagram = file.with_suffix(".html")
        if self._config.getoption("quorate_replay") or self._config.getoption("usepdb"):
            return self._tell(failed, heading)
        try:
            again = self._judge(self._start(seed), is_quiet=True)
            if not again.finished:
                return again
            if difference := report.difference(failed, again):
                return self._tell(failed, heading, f"{difference}\nThe failure cannot be minimised or replayed.")
            # The whole run is saved first, in case minimising is interrupted.
            self._simulator.ask("save", "saved", file=file)
            smallest = self._minimise()
            if isinstance(smallest, Attempt):
                return smallest
            self._simulator.ask("save", "saved", file=file)
            command = replay.command(self._item, self._shown(self._item.path), self._shown(file))
            final = self._judge(
                lambda: self._simulator.ask("start", "started", file=file, diagram=diagram, command=command)
            )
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

    def _blame(self, final: Attempt, file: Path) -> str:
        """Says if the failure needs no fault. The minimiser has tried to remove all faults but the crashes."""
        assert final.run is not None
        if final.finished["verdict"] != "application-failed":
            return ""
        needs_faults = final.finished["listed_faults"] or final.run.has_injected
        if final.run.processes.crashes:
            options = self._settings
            self._settings = dataclasses.replace(options, crashes=0)
            control = self._judge(lambda: self._simulator.ask("start", "started", file=file), is_quiet=True)
            self._settings = options
            if not (control.failure and final.failure and control.failure["kind"] == final.failure["kind"]):
                return "The failure needs the crash of a client."
            if needs_faults:
                return "The failure does not need the crash of a client."
        return "" if needs_faults else report.WITHOUT_FAULTS

    def _minimise(self) -> Message | Attempt:
        """Plays the simulator's candidates. Returns its result, or the attempt that has ended the test."""
        reply, runs = self._simulator.ask("minimise", "started", "minimised"), 0
        while reply["type"] == "started":
            self._show_progress(f"minimising, {report.count(runs, 'run')}")
            attempt = self._attempt(reply.copy, is_quiet=True)
            if not attempt.can_be_judged:
                return attempt
            reply, runs = self._finish(attempt, "started", "minimised"), runs + 1
        return reply

    def _start(self, seed: int | None) -> Callable[[], Message]:
        fields = self._settings.start | ({} if seed is None else {"seed": seed})
        if self._settings.draws_faults:
            fields |= {"faults": False} if self._delay_us is None else {"delay_us": self._delay_us}
        return lambda: self._simulator.ask("start", "started", **fields)

    def _judge(self, start: Callable[[], Message], is_quiet: bool = False) -> Attempt:
        attempt = self._attempt(start, is_quiet)
        if attempt.can_be_judged:
            attempt.finished = self._finish(attempt, "finished")
        return attempt

    def _attempt(self, start: Callable[[], Message], is_quiet: bool, is_rehearsal: bool = False) -> Attempt:
        def begin(resources: contextlib.ExitStack) -> Run:
            # An import may have stored more clocks and locks. Fixtures of wider scopes have been set up by now.
            if self._searched_modules != len(sys.modules):
                roots = [getattr(self._item, name, None) for name in ("funcargs", "instance")]
                roots.append(getattr(getattr(self._item, "callspec", None), "params", None))
                self._references, self._searched_modules = stdlib.patches(roots), len(sys.modules)
            run = Run(self._simulator, start(), self._settings, is_rehearsal)
            resources.enter_context(run.active(self._references, settings.block_timeout_s(self._config)))
            return run

        self._latest = Attempt(self._item, begin, is_quiet)
        self._latest.execute()
        return self._latest

    def _finish(self, attempt: Attempt, *replies: str) -> Message:
        return self._simulator.ask("finish", *replies, **({"failure": attempt.failure} if attempt.failure else {}))

    def _tell(self, attempt: Attempt, heading: str, ending: str = "", verdict: str | None = None) -> Attempt:
        text = f"{heading}\n{report.story(attempt, verdict)}\n{ending}".rstrip()
        # An exception that a fault of Quorate has caused would blame the application.
        is_own = attempt.finished["verdict"] == "application-failed"
        (report.append if is_own else report.replace)(attempt.reports, text)
        return attempt

    def _warn(self, attempt: Attempt, warning: Warning) -> None:
        try:
            self._item.warn(warning)
        except Warning:
            # A filter has made it an error.
            self.summary = None
            report.replace(attempt.reports, str(warning))

    def _write_digest(self, attempt: Attempt) -> None:
        if file := self._config.getoption("quorate_digests"):
            finished = attempt.finished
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

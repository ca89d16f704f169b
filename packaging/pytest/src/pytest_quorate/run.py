"""One run of a test in the simulator."""

from __future__ import annotations

import contextlib
import itertools
import logging
import math
import os
from collections.abc import Iterator

import pytest

from . import captured, handler, stacks, stdlib, watchdog
from .errors import FaultError, Rehearsed, Stuck
from .network import Action, Network
from .processes import Processes
from .scheduler import Scheduler
from .settings import Settings
from .simulator import Message, Simulator


class Run:
    """Passes time and events between the simulator and the tasks. `started` is the simulator's first message.

    A rehearsal has no faults, and only shows when the test's setup ends.
    """

    def __init__(self, simulator: Simulator, started: Message, settings: Settings, is_rehearsal: bool) -> None:
        self.seed = int(started["seed"], 16)
        self.clients: int = started["clients"]
        self.is_healed = False
        self.is_in_test = False
        self.has_injected = False
        self.notes: list[str] = []
        self.started_us: int = started["now_us"]
        self.setup_ended_us: int | None = None
        self.faults_from = settings.faults_from
        self.scheduler = Scheduler(self.seed, self._advance)
        self.scheduler.now_us = started["now_us"]
        self.network = Network(self.scheduler, simulator, started["servers"], self.seed)
        self.processes = Processes(self.scheduler, self.network, self.seed, lambda: self.is_healed)
        self._simulator = simulator
        self._crashes = 0 if is_rehearsal else settings.crashes
        self._is_rehearsal = is_rehearsal
        self._timeout_s = settings.timeout_s
        self._deadline_us: int = started["heal_us"] + round(self._timeout_s * 1e6)
        self._hosts = itertools.cycle(range(1, self.clients + 1))

    @contextlib.contextmanager
    def active(self, references: list[captured.Reference], block_timeout_s: float) -> Iterator[None]:
        """Puts the calling code into the simulation, and unwinds all tasks afterwards."""
        with (
            pytest.MonkeyPatch.context() as environment,
            stdlib.patched(references, self.seed, handler.patches(self.scheduler, self.network, self.next_host)),
            watchdog.watch(self.scheduler, self._simulator, block_timeout_s),
            contextlib.ExitStack() as ending,
        ):
            ending.callback(self._unwind)
            environment.setitem(os.environ, "QUORATE_CONNECT", self.network.hosts)
            self.reach("fixtures")
            yield

    def reach(self, point: str, may_skip_the_rest: bool = False) -> None:
        """Ends the setup, if the marker's `faults_from` names this point."""
        if point == self.faults_from and self.setup_ended_us is None:
            self.setup_ended_us = self.scheduler.now_us
            self.processes.allow_crashes(self._crashes)
        is_over = self._is_rehearsal and self.setup_ended_us is not None
        if is_over and may_skip_the_rest and self.scheduler.current is self.scheduler.main:
            raise Rehearsed

    def next_host(self) -> int:
        """Returns the calling task's client or, for the test itself, each client in turn."""
        return self.scheduler.current.host or next(self._hosts)

    def note(self, text: str) -> None:
        host = self.scheduler.current.host
        if not self.scheduler.has_ended:
            self.notes.append(f"at {self.scheduler.now_us / 1e6:.3f} s: {f'c{host} ' if host else ''}{text}")
            self.network.act(f"a task noted {text!r}", "note", text=text, **({"client": host} if host else {}))

    def inject(self, fault: Message) -> None:
        if self.is_healed or self.scheduler.has_ended:
            raise FaultError("the faults have ended; inject before sim.heal() or sim.run(), or raise `duration`")
        self.has_injected = True
        if self.processes.inject(fault, self.clients):
            return
        self.network.actions.append(Action(self.scheduler.now_us, f"the test injected {fault}"))
        if not self._simulator.ask("inject", "injected", fault=fault)["hit"]:
            raise FaultError(f"{fault} selects no server or client now")

    def heal(self) -> None:
        self.network.act("the test ended the faults", "heal")
        self.scheduler.wait(lambda: self.is_healed)

    def _unwind(self) -> None:
        # Pools and applications log the exception that cancels their tasks.
        level = logging.root.manager.disable
        logging.disable()
        try:
            self.scheduler.close()
        finally:
            logging.disable(level)

    def _advance(self, until_us: float) -> None:
        if self.scheduler.now_us >= self._deadline_us:
            raise self._stuck(f"{self._timeout_s:g} s after the faults ended (the marker's `timeout`)")
        reply = self._simulator.ask("run", "events", "ended", until_us=math.ceil(min(until_us, self._deadline_us)))
        self.scheduler.now_us = reply["now_us"]
        if reply["type"] == "ended":
            # If a violation has ended the run, the verdict says so, and this error is dropped.
            raise self._stuck(f"at {reply['now_us'] / 1e6:g} s, the simulator's limit")
        for event in reply["events"]:
            match event["event"]:
                case "paused":
                    self.scheduler.paused.add(event["client"])
                case "resumed":
                    self.scheduler.paused.discard(event["client"])
                case "healed":
                    self.is_healed = True
                    self._deadline_us = self.scheduler.now_us + round(self._timeout_s * 1e6)
                case _:
                    self.network.on_event(event)

    def _stuck(self, when: str) -> Stuck:
        tasks = stacks.describe_tasks(self.scheduler)
        return Stuck(f"the application is stuck: it has not finished {when}\n\n{tasks}", pytrace=False)

"""One run of a test in the simulator."""

import contextlib
import enum
import itertools
import logging
import math
import os
import warnings
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from . import accepting, captured, faults, handler, stacks, stdlib, watchdog
from .errors import FaultError, Rehearsed, Stuck
from .network import Action, Network
from .processes import Processes
from .scheduler import Scheduler
from .settings import Settings
from .simulator import Message, Simulator

# The wait after the faults covers an election, and then the expiry of a session whose client has gone.
ELECTION_US = 900_000
RECOVERY_MIN_US = 5_000_000


class Purpose(enum.Enum):
    TEST = enum.auto()
    #: It has no faults, and shows which sessions the application has.
    SURVEY = enum.auto()
    #: It has no faults, and only shows when the test's setup ends.
    REHEARSAL = enum.auto()


@dataclass
class Facts:
    """What a run has done."""

    seed: int
    ended_us: int
    #: How long the setup took, if it has ended.
    setup_us: int | None
    sessions_us: list[int]
    actions: list[Action]
    has_connected: bool
    has_injected: bool
    kills: int
    crashes: int
    history: list[str]
    notes: list[str]
    #: The causes of the accepted exceptions, and whether one of them has ended the run.
    accepted: set[str]
    is_cut_short: bool


class Run:
    """Passes time and events between the simulator and the tasks. `started` is the simulator's first message."""

    def __init__(self, simulator: Simulator, started: Message, settings: Settings, purpose: Purpose) -> None:
        self.seed = int(started["seed"], 16)
        self.clients: int = started["clients"]
        self.is_healed = False
        #: When the faults that the test has injected are meant to end.
        self._injected_until_us = 0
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
        self._crashes = settings.crashes if purpose is Purpose.TEST else 0
        self._is_rehearsal = purpose is Purpose.REHEARSAL
        self._patterns = settings.accept
        self._accepted: set[str] = set()
        self._tick_us: int = started["tick_us"]
        self.scheduler.survives = self._survives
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
            ending.callback(self._simulator.flush)
            ending.callback(self._unwind)
            environment.setitem(os.environ, "QUORATE_CONNECT", self.network.hosts)
            self.reach("fixtures")
            yield

    def facts(self) -> Facts:
        error, network, processes = self.scheduler.error, self.network, self.processes
        ending = {stacks.origin(error)} if error is not None and self.accepts(error) else set()
        return Facts(
            seed=self.seed,
            ended_us=self.scheduler.now_us,
            setup_us=None if self.setup_ended_us is None else self.setup_ended_us - self.started_us,
            sessions_us=sorted(network.sessions_us),
            actions=network.actions,
            has_connected=network.was_used,
            has_injected=self.has_injected,
            kills=processes.kills,
            crashes=processes.crashes,
            history=processes.history,
            notes=self.notes,
            accepted=self._accepted | ending,
            is_cut_short=bool(ending),
        )

    def accepts(self, error: BaseException) -> bool:
        return accepting.matches(self._patterns, error)

    def _survives(self, thread: str, error: Exception) -> bool:
        if not self.accepts(error) and not accepting.is_filtered(thread, error):
            return False
        self._accepted.add(stacks.origin(error))
        self.note(f"{thread} ends with {stacks.origin(error)}, which is accepted")
        return True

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
        # The simulator explains a bad duration.
        with contextlib.suppress(ValueError):
            until_us = self.scheduler.now_us + faults.parse_us(fault.get("for"))
            self._injected_until_us = max(self._injected_until_us, until_us)
        if self.processes.inject(fault, self.clients):
            return
        self.network.actions.append(Action(self.scheduler.now_us, f"the test injected {fault}"))
        if not self._simulator.ask("inject", "injected", fault=fault)["hit"]:
            raise FaultError(f"{fault} selects no server or client now")

    def heal(self) -> None:
        self._injected_until_us = 0
        self.network.act("the test ended the faults", "heal")
        self.scheduler.wait(lambda: self.is_healed)
        wait_us = max(ELECTION_US + max(self.network.sessions_us, default=0) + self._tick_us, RECOVERY_MIN_US)
        # Long sessions must not use up the test's timeout.
        self._deadline_us += wait_us - RECOVERY_MIN_US
        self.scheduler.sleep(wait_us / 1e6)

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
                    if self.scheduler.now_us < self._injected_until_us:
                        text = "all faults ended before one of the test's had lasted its time; raise `duration`"
                        warnings.warn(pytest.PytestWarning(text), stacklevel=1)
                    self._deadline_us = self.scheduler.now_us + round(self._timeout_s * 1e6)
                case _:
                    self.network.on_event(event)

    def _stuck(self, when: str) -> Stuck:
        tasks = stacks.describe_tasks(self.scheduler)
        return Stuck(f"the application is stuck: it has not finished {when}\n\n{tasks}", pytrace=False)

"""Kills the application's processes, and starts them again.

A process is a function that the test has started, with all the threads and clients that it creates. The simulator only
sees its connections close.
"""

import math
import random
import re
from collections.abc import Callable
from typing import Any

from .errors import FaultError
from .faults import parse_us
from .network import Network
from .scheduler import Scheduler, Task
from .simulator import Message

# A crash comes within this many messages. The length of a test is unknown, so the distribution is logarithmic.
MESSAGES_MAX = 1000
# A process is back while its old session still exists, or after that has expired. Longer sessions raise the maximum.
DOWN_S = (0.1, 10.0)
DOWN_SESSIONS = 2.5
# The same as for a server.
RESTART_S = 0.5


class Processes:
    def __init__(self, scheduler: Scheduler, network: Network, seed: int, is_healed: Callable[[], bool]) -> None:
        #: The lines for the story.
        self.history: list[str] = []
        #: How many processes were killed, and how many of them by the seed.
        self.kills = self.crashes = 0
        self._scheduler = scheduler
        self._network = network
        self._is_healed = is_healed
        self._random = random.Random(f"crashes {seed}")
        self._functions: dict[Task[Any], Callable[[], object]] = {}
        #: The processes that were killed before their function had returned, and have not started again.
        self._down: list[Task[Any]] = []
        #: For each crash to come, the number of messages before it.
        self._countdowns: list[int] = []
        network.on_traffic = self._on_traffic

    def start[T](self, function: Callable[[], T], name: str, host: int) -> Task[T]:
        process = self._scheduler.spawn(function, name, host)
        process.process = process
        self._functions[process] = function
        return process

    def allow_crashes(self, count: int) -> None:
        self._countdowns = [int(self._log_uniform(1, MESSAGES_MAX)) for _ in range(count)]

    def inject(self, fault: Message, clients: int) -> bool:
        """Carries out a `kill`, `start` or `restart` of clients. Returns `False` for any other fault."""
        node = fault.get("node", "")
        names = [name.strip() for name in (",".join(map(str, node)) if type(node) is list else str(node)).split(",")]
        numbers = [re.fullmatch(r"c(\d+)|clients", name) for name in names]
        if fault["do"] not in ("kill", "start", "restart") or not any(numbers):
            return False
        if not all(numbers):
            raise FaultError(f"{fault} names clients and servers; inject one fault for each")
        if extra := sorted(set(fault) - {"do", "node"} - ({"for"} if fault["do"] == "kill" else set())):
            raise FaultError(f"{fault['do']} of a client takes no {extra[0]!r}")
        try:
            down_s = parse_us(fault["for"]) / 1e6 if "for" in fault else RESTART_S if fault["do"] == "restart" else None
        except ValueError as error:
            raise FaultError(f"for: {error}") from None
        hosts = range(1, clients + 1) if "clients" in names else [int(number[1]) for number in numbers if number]

        if fault["do"] == "start":
            chosen = [process for process in self._down if process.host in hosts]
            if not chosen:
                raise FaultError(f"{fault} selects no process that was killed")
            for process in chosen:
                self._scheduler.kill(process)
                self._restart(process, 0)
            return True
        running = {task.process for task in self._scheduler.tasks}.difference(self._down)
        chosen = [process for process in self._functions if process.host in hosts and process in running]
        if not chosen:
            raise FaultError(f"{fault} selects no process; only what sim.spawn() or sim.run() starts can be killed")
        for process in chosen:
            self._kill(process, down_s)
        self._scheduler.stop_if_killed()
        return True

    def _on_traffic(self, process: Task[Any] | None) -> None:
        if not self._countdowns or process is None or not process.is_alive() or process in self._down:
            return
        if self._is_healed() or self._scheduler.has_ended:
            return
        self._countdowns[0] -= 1
        if self._countdowns[0] == 0:
            del self._countdowns[0]
            self.crashes += 1
            longest_s = max(DOWN_S[1], DOWN_SESSIONS * max(self._network.sessions_us, default=0) / 1e6)
            self._kill(process, round(self._log_uniform(DOWN_S[0], longest_s), 1))
            self._scheduler.stop_if_killed()

    def _kill(self, process: Task[Any], down_s: float | None) -> None:
        is_unfinished = process.is_alive()
        self.kills += 1
        self._record(process, "is killed" + (f" for {down_s:g} s" if down_s is not None and is_unfinished else ""))
        self._scheduler.kill(process)
        self._network.disconnect(process)
        if is_unfinished:
            self._down.append(process)
            if down_s is not None:
                self._restart(process, down_s)

    def _restart(self, process: Task[Any], after_s: float) -> None:
        until_us = self._scheduler.now_us + after_s * 1e6

        def again() -> object:
            __tracebackhide__ = True
            self._scheduler.wait(self._is_healed, (until_us - self._scheduler.now_us) / 1e6)
            self._down.remove(process)
            self._record(process, "starts again")
            return self._functions[process]()

        self._scheduler.start(process, again)

    def _record(self, process: Task[Any], what: str) -> None:
        text = f"{process.name} {what}"
        self.history.append(f"at {self._scheduler.now_us / 1e6:.3f} s: c{process.host} {text}")
        self._network.act(f"c{process.host} {text}", "note", text=text, client=process.host)

    def _log_uniform(self, low: float, high: float) -> float:
        return math.exp(self._random.uniform(math.log(low), math.log(high)))

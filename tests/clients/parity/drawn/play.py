"""Plays a case on real servers of one kind, and measures its costs."""

import asyncio
import collections
import functools
import itertools
import math
import random
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from ... import wire
from ...harness import Context, check
from ..client import Request
from ..network import private_network
from ..rig import LONGEST_SESSION_S, SETTINGS
from .actor import Actor
from .case import Case, Fault, require
from .costs import Costs
from .kazoo_actor import KazooActor
from .machine import Machine
from .switch import WITNESS, Switch, open_tun

CONNECT_AT_S = 3
# The player carries every packet, so its own stall silences the network. This is half of `leaderTimeout`.
LONGEST_STALL_S = 0.25
# The most by which the case's clock may lag behind the first leader's, which times the removal of containers.
LATEST_START_S = 2
LOOK_EVERY_S = 0.5


@dataclass
class Outcome:
    costs: Costs
    # For each fault: the packets or fsyncs that it hit, or how often it stopped its process.
    evidence: dict[str, int]
    # The workload's requests that succeeded.
    requests: int
    longest_stall_ms: int


class Disturbed(Exception):
    """The machine stalled, or the ensemble did not start as in the simulator."""


def play(context: Context, directory: Path, kind: str, case: Case, leader: str) -> Outcome:
    """Runs the case on new servers. Their data is in memory, so that an fsync takes only the time of the case."""
    require(case.voters // 2 < int(leader[1:]), f"{leader} cannot win the first election of real servers")

    async def run(disks: Path) -> Outcome:
        return await Stage(context, directory, kind, case).run(disks, leader)

    with private_network(), tempfile.TemporaryDirectory(dir="/dev/shm", prefix="drawn-") as disks:
        return asyncio.run(run(Path(disks)))


class Stage:
    """The servers, clients and faults of one run."""

    def __init__(self, context: Context, directory: Path, kind: str, case: Case) -> None:
        self._case = case
        self._switch = Switch(case.delays_s)
        self._machines = {s: Machine(context, directory / s, s, kind, case, self._switch) for s in case.servers}
        self._actors: dict[str, Actor] = {}
        # One for each server. They see znodes disappear and epochs change, and their own costs do not count.
        self._witnesses: list[Actor] = []
        self._origin = 0.0
        self._over = asyncio.Event()
        self._evidence = collections.Counter[str]()
        self._stall_s = 0.0
        self._epochs: set[int] = set()
        # The zxid that created each znode whose removal is awaited.
        self._transient: dict[str, int] = {}
        self._removed_ms: dict[str, int] = {}
        self._left = math.inf if case.workload.total is None else case.workload.total
        self._requests = 0
        context.ensemble(0).servers = list(self._machines.values())

    async def run(self, disks: Path, leader: str) -> Outcome:
        try:
            self._switch.plug(open_tun([WITNESS, *self._case.clients]), WITNESS, *self._case.clients)
            await self._start(disks, self._machines[leader])
            async with asyncio.TaskGroup() as group:
                costs = await self._perform(group)
            for machine in self._machines.values():
                check(machine.running or not machine.process, f"{machine} has exited by itself")
        finally:
            for actor in [*self._actors.values(), *self._witnesses]:
                actor.stop()
            for machine in self._machines.values():
                machine.close()
            self._switch.close()
        if self._stall_s > LONGEST_STALL_S:
            raise Disturbed(f"the machine stalled for {self._stall_s:.2f} s")
        return Outcome(costs, dict(self._evidence), self._requests, round(self._stall_s * 1000))

    async def _start(self, disks: Path, leader: Machine) -> None:
        """Lets all servers begin their first election together, and sets the case's clock by its end."""
        machines = list(self._machines.values())
        local = str(self._case.local_sessions).lower()
        features = {"localSessionsEnabled": local, "localSessionsUpgradingEnabled": local}
        for machine in machines:
            machine.data = disks / machine.name
            machine.data.mkdir()
            own = {"clientPortAddress": machine.host, "extendedTypesEnabled": "true"}
            machine.configure(SETTINGS | features | own, [other.member for other in machines])
        # Among empty servers the highest id wins, so nobody may hear from a higher voter until the election is over.
        higher = machines[leader.sid : self._case.voters]
        electors = [machine for machine in reversed(machines) if machine not in higher]
        # Quorate's servers start one by one, because together they would elect a leader before they are frozen.
        for group in (higher, electors) if leader.kind == "java" else ([each] for each in higher + electors):
            await asyncio.gather(*(machine.boot_until_election() for machine in group))
        for machine in electors:
            machine.thaw()
        if await leader.role() != "leader":
            raise Disturbed(f"{leader.name} lost the first election")
        elected = time.monotonic()
        for machine in higher:
            machine.thaw()
        await asyncio.gather(*(machine.role() for machine in machines))
        self._witnesses = [Actor(WITNESS, {m.client_port: m.host}, LONGEST_SESSION_S) for m in machines]
        await asyncio.gather(*(witness.established() for witness in self._witnesses))
        paths = ["/q", "/e", *(f"/r{n}" for n in range(self._case.workload.paths))]
        creates = [(wire.CREATE, wire.create(path, b"")) for path in paths]
        check(await self._witnesses[0].pipeline(creates, len(paths)) == len(paths), "cannot prepare the znodes")
        self._origin = max(elected, time.monotonic() - CONNECT_AT_S)
        if self._origin - elected > LATEST_START_S:
            raise Disturbed(f"the ensemble was ready {self._origin - elected:.1f} s late")

    async def _perform(self, group: asyncio.TaskGroup) -> Costs:
        case, machines = self._case, list(self._machines.values())
        await self._until(CONNECT_AT_S)
        for first, name in zip(itertools.cycle(range(len(machines))), case.clients):
            servers = {machine.client_port: machine.host for machine in machines[first:] + machines[:first]}
            self._actors[name] = (KazooActor if case.uses_kazoo else Actor)(name, servers, case.session_s)
        for fault in case.faults:
            group.create_task(self._inject(fault))
        busy = list(self._actors.values())[case.idle_clients :]
        duties = [self._notice_stalls(), *map(self._look, self._witnesses), *map(self._operate, case.clients)]
        duties += [self._work(actor, len(busy)) for actor in busy]
        tasks = [group.create_task(duty) for duty in duties]
        await self._until(case.duration_s)
        living = [actor for actor in self._actors.values() if not actor.ended]
        figures = {
            "lost_sessions": sum(actor.observed.lost_sessions for actor in living),
            "errors": sum(actor.observed.errors for actor in living),
            "closed_connections": sum(actor.observed.disconnects for actor in living),
            "longest_pause_ms": round(1000 * max(actor.longest_pause_s for actor in living)),
            "leader_changes": len(self._epochs) - 1,
        }
        for task in tasks:
            task.cancel()
        # The last events are still on their way.
        await asyncio.sleep(1)
        self._over.set()
        lost_events = sum(max(0, actor.expected_events - actor.changes) for actor in living)
        return Costs(**figures, lost_events=lost_events, removed_ms=self._removed_ms)

    def _now_s(self) -> float:
        return time.monotonic() - self._origin

    async def _until(self, at_s: float) -> None:
        await asyncio.sleep(at_s - self._now_s())

    async def _notice_stalls(self) -> None:
        while True:
            due = time.monotonic() + 0.02
            await asyncio.sleep(0.02)
            self._stall_s = max(self._stall_s, time.monotonic() - due)

    async def _end_of(self, fault: Fault) -> bool:
        """Waits until the fault ends, and returns whether the case goes on."""
        if fault.for_s is None or fault.at_s + fault.for_s >= self._case.duration_s:
            await self._over.wait()
            return False
        await self._until(fault.at_s + fault.for_s)
        return True

    async def _inject(self, fault: Fault) -> None:
        if fault.at_s >= self._case.duration_s:
            return
        await self._until(fault.at_s)
        end = asyncio.ensure_future(self._end_of(fault))
        if fault.node in self._actors:
            # The servers must not hear that the client's connection closes.
            routes = tuple((fault.node, server) for server in self._machines)
            with self._switch.impaired(Fault("one-way", fault.at_s, None, routes=routes)) as rule:
                self._actors[fault.node].stop()
                await end
            hits = rule.hits
        elif fault.routes:
            with self._switch.impaired(fault) as rule:
                await end
            hits = rule.hits
        elif fault.kind == "slow-disk":
            hits = await self._machines[fault.node].slowed(fault, end)
        elif fault.kind == "pause":
            hits = await self._machines[fault.node].paused(end)
        else:
            hits = await self._machines[fault.node].down(fault, end)
        self._evidence[str(fault)] += hits

    async def _operate(self, client: str) -> None:
        for operation in sorted((o for o in self._case.operations if o.client == client), key=lambda o: o.at_s):
            await self._until(operation.at_s)
            reply = await self._actors[client].ask(operation.request)
            if operation.is_transient and not reply.err:
                self._transient[operation.path] = reply.zxid

    async def _look(self, witness: Actor) -> None:
        while True:
            for path in [*self._transient] or ["/"]:
                reply = await witness.ask((wire.EXISTS, wire.read(path)))
                self._note_epoch(reply)
                if reply.err == wire.NO_NODE and reply.zxid >= self._transient.get(path, math.inf):
                    del self._transient[path]
                    self._removed_ms[path] = round(self._now_s() * 1000)
            await asyncio.sleep(LOOK_EVERY_S)

    def _note_epoch(self, reply: wire.Reply) -> None:
        if reply.zxid > 0:
            self._epochs.add(reply.zxid >> 32)

    async def _work(self, actor: Actor, shares: int) -> None:
        """Sends the client's share of the workload. It skips a request while it cannot send one."""
        workload, draws = self._case.workload, random.Random(actor.name)
        created: collections.deque[str] = collections.deque()

        def on_reply(kind: str, path: str, done: asyncio.Future[wire.Reply]) -> None:
            if (reply := done.result()).err:
                return
            self._requests += 1
            self._note_epoch(reply)
            if kind == "create-seq":
                created.append(reply.data().decode())
            elif kind == "set":
                for watcher in self._actors.values():
                    watcher.expected_events += watcher.watches(path)

        at_s = self._now_s()
        while self._left > 0:
            at_s += draws.uniform(0, 2 * shares / workload.rate)
            await self._until(at_s)
            if not (self._left and actor.connected.is_set() and actor.in_flight < workload.pipeline):
                continue
            (kind,) = draws.choices(list(workload.mix), list(workload.mix.values()))
            path, data = f"/r{draws.randrange(workload.paths)}", bytes(draws.randint(0, workload.data_max))
            request: Request = (wire.GET_DATA, wire.read(path))
            if kind == "set":
                request = (wire.SET_DATA, wire.set_data(path, data))
            elif kind == "create-seq":
                request = (wire.CREATE, wire.create("/q/n-", data, wire.SEQUENTIAL))
            elif kind == "create-eph":
                request = (wire.CREATE, wire.create(f"/e/x{draws.randrange(6)}", data, wire.EPHEMERAL))
            elif kind == "delete" and created:
                request = (wire.DELETE, wire.delete(created.popleft()))
            self._left -= 1
            actor.submit(request).add_done_callback(functools.partial(on_reply, kind, path))

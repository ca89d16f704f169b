"""Rounds of one fault, its repair, and a kill of all servers, under a load that verifies every response.

INTEGRITY_ROUNDS is the number of rounds, and INTEGRITY_SEED the seed of the first one. A seed chooses the fault, but
not the timing.
"""

import contextlib
import os
import random
import re
import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path

from ..cloud import isolated_test
from ..ensemble import Server
from ..harness import Context, check, equal, test, until
from .load import Load
from .relays import ELECTION, QUORUM, Change, Relays, Stream
from .servers import MISMATCH, Cluster, Output, corrupt, numbered_files, used_bytes

ROUNDS = int(os.environ.get("INTEGRITY_ROUNDS", "10"))
FIRST_SEED = int(os.environ.get("INTEGRITY_SEED", "0"))
SETTINGS: dict[str, object] = {
    "quorate.scrubInterval": 100,
    # A changed length in a handshake stalls its connection until one of these limits.
    "tickTime": 250,
    "initLimit": 20,
    "syncLimit": 20,
    # Each start purges, which keeps the directories small.
    "autopurge.purgeInterval": 1,
}
HANDSHAKE_BYTES = 100


class Rounds:
    """Three servers that reach each other through relays, and the faults. Each fault returns after its repair."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.cluster, self.relays = Cluster(context, 3, **SETTINGS), Relays(context)
        self.servers = self.cluster.servers
        for server in self.servers:
            self.cluster.configure(server, [self.relays.member_line(server, member) for member in self.servers])
        self.cluster.ensemble.start()
        self.load = Load(context, self.servers)
        self.mismatches = self.repairs = 0

    def run(self, seed: int) -> None:
        rng = random.Random(seed)
        self.context.say(f"seed {seed}")
        self.load.progress(rng.randrange(1, 20))
        # Any three seeds in a row have each of these.
        (self.change_traffic, self.corrupt_files, self.delete_files)[seed % 3](rng)
        self.load.progress()
        self.mismatches += self.cluster.total("checksum_mismatches")
        self.repairs += self.cluster.total("file_repairs")
        self.cluster.kill_all()
        for server in self.servers:
            # Recovery changes the files that would explain a failure.
            copy = server.directory / "data-before-restart"
            shutil.rmtree(copy, ignore_errors=True)
            shutil.copytree(server.data, copy)
            shutil.rmtree(server.data / "quorate-kept", ignore_errors=True)
        self.cluster.start_intact(self.servers)
        self.load.verify()

    def change_traffic(self, rng: random.Random) -> None:
        kind = rng.choice((QUORUM, ELECTION))
        if rng.random() < 0.3:
            self._change_handshake(rng, kind)
        else:
            self.change_established(rng, kind)

    def change_established(self, rng: random.Random, kind: str) -> None:
        leader = self.cluster.ensemble.leader()
        follower = rng.choice([server for server in self.servers if server is not leader])
        sender, receiver = rng.sample([leader, follower] if kind == QUORUM else self.servers, 2)
        output, before = Output(receiver), self.cluster.metric(receiver, "checksum_mismatches")
        skip, mask = rng.randrange(1000 if kind == QUORUM else 300), rng.randrange(1, 256)

        def matches(stream: Stream) -> bool:
            return (stream.kind, stream.sender, stream.receiver) == (kind, sender, receiver)

        def is_reported() -> bool:
            change = Change(matches, skip, mask, spared=HANDSHAKE_BYTES)
            # Election connections are idle while there is a leader.
            self._inject(change, (QUORUM,) if kind == ELECTION else ())
            until(f"{receiver} to close the connection with the changed byte", lambda: change.closed)
            self.load.progress()
            return bool(output.lines(MISMATCH))

        if kind == ELECTION:
            # A server replaces an election connection when its peer calls, and often does so before it reads the byte.
            until(f"{receiver} to log a {MISMATCH}", is_reported)
        else:
            check(is_reported(), f"{receiver} has not logged a {MISMATCH}")
        line = output.lines(MISMATCH)[0]
        check("WARN" in line and len(re.findall(r"127\.0\.0\.1:\d+", line)) >= 2, f"no warning with both ends: {line}")
        until("the mismatch to be counted", lambda: self.cluster.metric(receiver, "checksum_mismatches") > before)

    def _change_handshake(self, rng: random.Random, kind: str) -> None:
        """Changes one of the first bytes of a connection. These may precede the checksums, so no count is expected."""
        from_initiator = rng.random() < 0.5

        def matches(stream: Stream) -> bool:
            return stream.kind == kind and stream.from_initiator == from_initiator

        self.relays.reset(QUORUM, kind)
        self._inject(Change(matches, rng.randrange(HANDSHAKE_BYTES), rng.randrange(1, 256)), (QUORUM, kind))

    def _inject(self, change: Change, resets: tuple[str, ...]) -> None:
        """Waits until the byte is changed. Until then it keeps closing the connections of the kinds in `resets`."""
        what = f"byte {change.skip} ^ {change.mask:#x}"
        self.relays.arm(change)

        def is_changed() -> Stream | None:
            self.load.progress()
            if not change.hit:
                self.relays.reset(*resets)
            return change.hit

        self.context.say(f"  changed {what} on {until('a byte to be changed', is_changed)}")

    def corrupt_files(self, rng: random.Random) -> None:
        def damage(path: Path) -> str:
            # Most of a log is preallocated space, which would otherwise get most of the faults.
            size = used_bytes(path) if rng.random() < 0.85 else path.stat().st_size
            offset, mask = int(rng.random() * size), rng.randrange(1, 256)
            corrupt(path, offset, mask)
            return f"changed byte {offset} ^ {mask:#x} of"

        self._damage_files(rng, damage)

    def delete_files(self, rng: random.Random) -> None:
        def damage(path: Path) -> str:
            path.unlink()
            return "deleted"

        self._damage_files(rng, damage)

    def _damage_files(self, rng: random.Random, damage: Callable[[Path], str]) -> None:
        """Damages the same kind of file on each victim, so that no server has a good copy if all are victims."""
        victims = self.servers if rng.random() < 0.5 else [rng.choice(self.servers)]
        kind = rng.choice(("log", "snapshot", "other"))
        position = rng.random() if kind == "other" or rng.random() < 0.25 else None

        def attempt(server: Server) -> str | None:
            # The server may replace or purge the file meanwhile.
            with contextlib.suppress(FileNotFoundError):
                paths = other_files(server) if kind == "other" else numbered_files(server, kind)
                path = paths[-1 if position is None else int(position * len(paths))]
                return f"{damage(path)} {path.relative_to(server.data)}"
            return None

        for server in victims:
            self.context.say(f"  {until('a file to damage', partial(attempt, server))} on {server}")
        self.cluster.await_clean_pass(victims)


def other_files(server: Server) -> list[Path]:
    """Returns the files that the server writes besides its logs and snapshots. `myid` is the operator's."""
    return sorted([*server.data.glob("version-2/*Epoch"), *server.data.glob("quorate/*")])


# A changed byte can turn a server's address into that of another host.
@isolated_test("integrity.rounds", limit_s=120 + 30 * ROUNDS)
def rounds(context: Context) -> None:
    """After changed bytes between servers, and corrupt or deleted files, no write is lost and no read is wrong."""
    stage = Rounds(context)
    equal(stage.cluster.total("checksum_mismatches"), 0, "the mismatches before any fault")
    for seed in range(FIRST_SEED, FIRST_SEED + ROUNDS):
        stage.run(seed)
    stage.load.stop()
    context.say(f"{ROUNDS} rounds: {stage.mismatches} checksum mismatches, {stage.repairs} repairs, {stage.load}")


@test("integrity.changed")
def changed(context: Context) -> None:
    """A changed byte between a leader and a follower is reported, and never used."""
    stage = Rounds(context)
    for seed in range(3):
        stage.load.progress()
        stage.change_established(random.Random(seed), QUORUM)
    stage.load.verify()
    stage.load.stop()

"""docs/restore.md under faults: a following backup outlives its ensemble, and ZooKeeper's own files are restored."""

from __future__ import annotations

import json
import shutil
import subprocess
import threading
import time
from pathlib import Path

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from ..ensemble import Ensemble
from ..findings import binary
from ..harness import PATIENCE_S, Context, check, equal, test, until
from ..subject import CURATOR_JARS, JARS, JAVA, PATIENT, JavaClient, built
from .restore import Operator, commands, queue

# With the Java writer, there are 16.
KAZOO_WRITERS = 15
# How far a backup that has caught up may be behind, in seconds.
LAG_MAX_S = 2.0


def connect(context: Context, hosts: str) -> KazooClient:
    """A client that keeps trying to connect."""
    client = KazooClient(hosts, timeout=60, connection_retry=PATIENT)
    client.start(PATIENCE_S)
    context.cleanup(client.stop)
    return client


class KazooWriter:
    """A session that appends to the queue, and has no code of its own for reconnecting."""

    def __init__(self, context: Context, hosts: str) -> None:
        self.client = connect(context, hosts)
        self.states = []
        # The path, czxid and time of each acknowledged znode.
        self.items = []
        self._stop = threading.Event()
        self.client.add_listener(self.states.append)
        self.client.ensure_path("/queue")
        context.cleanup(self._stop.set)
        threading.Thread(target=self._write, daemon=True).start()

    def _write(self) -> None:
        while not self._stop.wait(0.02):
            try:
                path, stat = self.client.create_async("/queue/item-", sequence=True, include_data=True).get(timeout=5)
            except (KazooException, KazooTimeoutError):
                continue
            self.items.append((path, stat.czxid, time.monotonic()))


class JavaWriter:
    """The same with Curator."""

    def __init__(self, context: Context, hosts: str) -> None:
        self._output = context.directory / "appended.txt"
        jars = ":".join([str(built("Appender.java").parent), *JARS, *CURATOR_JARS])
        errors = context.logs.setdefault("the Java writer", context.directory / "appender.txt")
        with self._output.open("wb") as out, errors.open("wb") as err:
            process = subprocess.Popen([*JAVA, "-cp", jars, "Appender", hosts], stdout=out, stderr=err)
        context.cleanup(lambda: (process.kill(), process.wait()))

    @property
    def items(self) -> list[tuple[str, int, str]]:
        """The path, czxid and session of each acknowledged znode."""
        lines = self._output.read_text().split("\n")[:-1]
        return [(path, int(zxid), session) for path, zxid, session in map(str.split, lines)]


def await_writes(writers: list[KazooWriter | JavaWriter]) -> None:
    """Waits until every writer has had more writes acknowledged."""
    wanted = [len(writer.items) + 10 for writer in writers]
    until("every writer to write", lambda: all(len(w.items) >= n for w, n in zip(writers, wanted, strict=True)))


def lag(operator: Operator, writers: list[KazooWriter]) -> float:
    """The age of the oldest acknowledged write that the backup lacks, in seconds."""
    asked = time.monotonic()
    last = operator.backed_up()
    return max([0.0, *(asked - at for writer in writers for _, zxid, at in writer.items if zxid > last)])


@test("manual.restore-after-disaster", limit_s=600, ci=False)
def disaster(context: Context) -> None:
    """16 writers, killed leaders and a killed backup; then all servers are destroyed and restored under the clients"""
    operator = Operator(context)
    servers = operator.servers
    kazoos = [KazooWriter(context, servers.hosts) for _ in range(KAZOO_WRITERS)]
    java = JavaWriter(context, servers.hosts)
    writers = [*kazoos, java]
    plain = JavaClient(context, servers.hosts, 60_000)
    plain.state("connected")
    kazoos[0].client.create("/lock", ephemeral=True)
    backup = operator.follow()
    until("the first backup", lambda: operator.backed_up() >= 0)

    for turn in range(3):
        await_writes(writers)
        leader = servers.leader()
        leader.kill9()
        await_writes(writers)
        check(backup.poll() is None, "the backup has exited")
        if turn == 1:
            backup.kill()
            backup.wait()
            await_writes(writers)
            backup = operator.follow()
        leader.start()
        servers.wait_serving()

    until("the backup to catch up", lambda: lag(operator, kazoos) < LAG_MAX_S / 2)
    lags = []
    for _ in range(20):
        await_writes(writers)
        lags.append(lag(operator, kazoos))
    context.say(f"the backup was at most {max(lags):.2f} s behind")
    check(max(lags) <= LAG_MAX_S, f"the backup fell {max(lags):.2f} s behind")

    destroyed = time.monotonic()
    for server in servers.servers:
        server.kill9()
    for server in servers.servers:
        for name in ("version-2", "quorate"):
            shutil.rmtree(server.data / name)
    backup.kill()
    backup.wait()
    last = operator.backed_up()
    acknowledged = [item[:2] for writer in writers for item in writer.items]
    lost = [at for writer in kazoos for _, zxid, at in writer.items if zxid > last]
    check(all(destroyed - at <= LAG_MAX_S for at in lost), "the backup lacks a write older than its allowed lag")
    listed = json.loads(operator.run('quorate backup list "$BACKUP" --json'))
    equal(len(listed["ranges"]), 1, "the number of restorable ranges")
    operator.run(*commands("List and verify"))

    _, restore = commands("Restore offline")
    for server in servers.servers:
        operator.run(restore, server)
    servers.start()
    until("every kazoo session to expire", lambda: all(KazooState.LOST in writer.states for writer in kazoos))
    plain.state("expired")
    await_writes(writers)
    check(java.items[-1][2] != java.items[0][2], "the Java writer has kept its session")

    reader = kazoos[0].client
    reader.sync("/")
    equal(reader.exists("/lock"), None, "the lock of an old session")
    expected = {path: zxid for path, zxid in acknowledged if zxid <= last}
    stats = {path: reader.exists_async(path) for path in expected}
    wrong = [path for path, stat in stats.items() if getattr(stat.get(PATIENCE_S), "czxid", None) != expected[path]]
    equal(wrong, [], "the acknowledged znodes that are missing or have another zxid")
    for server in servers.servers:
        check(set(expected) <= queue(server), f"{server} lacks an acknowledged write")
    context.say(f"all {len(expected)} writes up to {last:#x} are restored; {len(lost)} later ones are lost")
    for writer in writers:
        zxids = [item[1] for item in writer.items]
        check(zxids == sorted(set(zxids)), "a zxid was issued twice or went back")


def restore_from(context: Context, source: Path, *options: str) -> None:
    """Runs a restore that must succeed."""
    command = [str(binary(context)), "restore", "--from", str(source), "--yes", *options]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    check(done.returncode == 0, f"{command} exited with {done.returncode}:\n{done.stdout}{done.stderr}")


@test("manual.restore-from-zookeeper", ci=False)
def from_zookeeper(context: Context) -> None:
    """the directory of a running ZooKeeper, with fuzzy snapshots, is restored to earlier times into both servers"""
    java = Ensemble(context, context.directory / "java", 1, kinds=("java",), snapCount=40)
    context.ensembles.append(java)
    java.start()
    source = java.servers[0].data
    client = connect(context, java.hosts)
    client.create("/app")
    moments = []
    for count in range(50, 201, 50):
        for reply in [client.create_async("/app/item-", sequence=True) for _ in range(50)]:
            reply.get(PATIENCE_S)
        stat = client.set("/app", str(count).encode())
        moments.append((count, stat))
        until("the clock to advance", lambda stat=stat: time.time() * 1000 > stat.mtime + 2)
    client.delete("/app", recursive=True)

    def at(stat) -> str:
        return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(stat.mtime // 1000)) + f".{stat.mtime % 1000:03}Z"

    for count, stat in reversed(moments):
        restore_from(context, source, "--at", at(stat), "--path", "/app", "--server", java.hosts)
        equal((client.get("/app")[0], len(client.get_children("/app"))), (str(count).encode(), count), "/app")

    _, stat = moments[1]
    target = context.ensemble(1)
    restore_from(context, source, "--at", at(stat), "--data-dir", str(target.servers[0].data))
    target.start()
    restored = connect(context, target.hosts)
    equal(restored.exists("/app"), stat, "the stat of /app")

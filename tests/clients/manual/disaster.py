"""docs/restore.md under faults: a following backup outlives its ensemble, and ZooKeeper's own files are restored."""

import json
import shutil
import subprocess
import time
from pathlib import Path

from kazoo.client import KazooState

from ..ensemble import Ensemble
from ..findings import binary
from ..harness import PATIENCE_S, Context, check, equal, test, until
from ..subject import CURATOR_JARS, JARS, JAVA, JavaClient, built
from ..writer import Write, Writer, await_writes, check_servers, connect
from .restore import Operator, commands

# With the Java writer, there are 16.
KAZOO_WRITERS = 15
# How far a backup that has caught up may be behind, in seconds.
LAG_MAX_S = 2.0


class JavaWriter:
    """A Curator client that appends to /queue, and has no code of its own for reconnecting."""

    def __init__(self, context: Context, hosts: str) -> None:
        self._output = context.directory / "appended.txt"
        jars = ":".join([str(built("Appender.java").parent), *JARS, *CURATOR_JARS])
        errors = context.logs.setdefault("the Java writer", context.directory / "appender.txt")
        with self._output.open("wb") as out, errors.open("wb") as err:
            process = subprocess.Popen([*JAVA, "-cp", jars, "Appender", hosts], stdout=out, stderr=err)
        context.cleanup(lambda: (process.kill(), process.wait()))

    def _lines(self) -> list[list[str]]:
        """The path, czxid and session of each acknowledged znode."""
        return [line.split() for line in self._output.read_text().split("\n")[:-1]]

    @property
    def acknowledged(self) -> list[Write]:
        return [Write(path, int(zxid)) for path, zxid, _ in self._lines()]

    def sessions(self) -> set[str]:
        return {session for _, _, session in self._lines()}


def lag(operator: Operator, writers: list[Writer]) -> float:
    """The age of the oldest acknowledged write that the backup lacks, in seconds."""
    asked = time.monotonic()
    last = operator.backed_up()
    return max([0.0, *(asked - at for writer in writers for _, zxid, at in writer.acknowledged if zxid > last)])


@test("manual.restore-after-disaster", limit_s=600, ci=False)
def disaster(context: Context) -> None:
    """16 writers, killed leaders and a killed backup; then all servers are destroyed and restored under the clients"""
    operator = Operator(context)
    servers = operator.servers
    kazoos = [Writer(context, servers.hosts, f"/writer-{n}", 60) for n in range(KAZOO_WRITERS)]
    kazoos[0].client.create("/queue")
    java = JavaWriter(context, servers.hosts)
    writers = [*kazoos, java]
    plain = JavaClient(context, servers.hosts, 60_000)
    plain.state("connected")
    kazoos[0].client.create("/lock", ephemeral=True)
    backup = operator.follow()
    until("the first backup", lambda: operator.backed_up() >= 0)

    for turn in range(3):
        await_writes(writers, 10)
        leader = servers.leader()
        leader.kill9()
        await_writes(writers, 10)
        check(backup.poll() is None, "the backup has exited")
        if turn == 1:
            backup.kill()
            backup.wait()
            await_writes(writers, 10)
            backup = operator.follow()
        leader.start()
        servers.wait_serving()

    until("the backup to catch up", lambda: lag(operator, kazoos) < LAG_MAX_S / 2)
    lags = []
    for _ in range(20):
        await_writes(writers, 10)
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
    acknowledged = [write for writer in writers for write in writer.acknowledged]
    lost = [at for writer in kazoos for _, zxid, at in writer.acknowledged if zxid > last]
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
    await_writes(writers, 10)
    check(len(java.sessions()) > 1, "the Java writer has kept its session")

    reader = kazoos[0].client
    reader.sync("/")
    equal(reader.exists("/lock"), None, "the lock of an old session")
    expected = [write for write in acknowledged if write.zxid <= last]
    check_servers(context, servers.servers, expected)
    stats = {write: reader.exists_async(write.path) for write in expected}
    wrong = [write for write, stat in stats.items() if stat.get(PATIENCE_S).czxid != write.zxid]
    equal(wrong, [], "the acknowledged znodes that have another zxid")
    context.say(f"the backup ended at {last:#x}; {len(lost)} later writes are lost")
    for writer in writers:
        zxids = [write.zxid for write in writer.acknowledged]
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

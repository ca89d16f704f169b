"""docs/backup.md and docs/restore.md: their shell commands run as written, while a client keeps writing."""

import json
import os
import re
import subprocess
import textwrap
import time
from collections.abc import Callable
from pathlib import Path

from kazoo.client import KazooClient, KazooState
from kazoo.interfaces import IAsyncResult
from kazoo.security import make_acl, make_digest_acl

from ..ensemble import Ensemble, Server, free_port
from ..findings import binary
from ..harness import PATIENCE_S, Context, check, equal, test, until
from ..writer import Writer, await_writes

PAGES = [Path("docs/backup.md"), Path("docs/restore.md")]
# The password is "secret".
SUPER_DIGEST = "super:lK75jTNcA+U9vtVEw5vB51mj/w4="


def commands(heading: str) -> list[str]:
    """The shell blocks of one section of the pages."""
    section = "\n## ".join(page.read_text() for page in PAGES).split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return [textwrap.dedent(block) for block in re.findall(r"```sh\n(.*?)```", section, re.DOTALL)]


class Operator:
    """Three running servers, and a shell with the page's variables."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.servers = context.ensemble(3, **{"DigestAuthenticationProvider.superDigest": SUPER_DIGEST})
        self.admin_ports = [free_port() for _ in self.servers.servers]
        for server, port in zip(self.servers.servers, self.admin_ports, strict=True):
            admin = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": port}
            server.configure(self.servers.settings | admin, self.servers.members)
        self.first = self.servers.servers[0]
        self.backup = context.directory / "the backup"
        self.zone = "UTC"
        self.servers.start()

    def variables(self, server: Server | None = None) -> dict[str, str]:
        """The environment on a server's machine."""
        return {
            "PATH": f"{binary(self.context).resolve().parent}:{os.environ['PATH']}",
            "ADMIN": ",".join(f"127.0.0.1:{port}" for port in self.admin_ports),
            "SERVERS": self.servers.hosts,
            "QUORATE_LOGIN": "super:secret",
            "DATADIR": str((server or self.first).data),
            "BACKUP": str(self.backup),
            "TZ": self.zone,
        }

    def attempt(self, script: str, server: Server | None = None, answer: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a block on a server's machine, at a terminal on which `answer` is typed."""
        keyboard, terminal = os.openpty()
        try:
            os.write(keyboard, f"{answer}\n".encode())
            return subprocess.run(
                ["sh", "-ec", script],
                env=self.variables(server),
                cwd=self.context.directory,
                stdin=terminal,
                capture_output=True,
                text=True,
                check=False,
            )
        finally:
            os.close(keyboard)
            os.close(terminal)

    def follow(self) -> subprocess.Popen[bytes]:
        """Starts the page's continuous backup."""
        (script,) = commands("Back up continuously")
        with self.context.logs.setdefault("the backup", self.context.directory / "backup.txt").open("ab") as log:
            process = subprocess.Popen(["sh", "-c", f"exec {script}"], env=self.variables(), stdout=log, stderr=log)
        self.context.cleanup(lambda: (process.kill(), process.wait()))
        return process

    def backed_up(self) -> int:
        """The last zxid in the backup, or -1 if there is none yet."""
        listed = self.attempt('quorate backup list "$BACKUP" --json')
        ranges = json.loads(listed.stdout)["ranges"] if listed.returncode == 0 else []
        return int(ranges[-1]["last"]["zxid"], 16) if ranges else -1

    def run(self, script: str, server: Server | None = None, answer: str = "") -> str:
        """Runs a block that must succeed, and returns its output."""
        done = self.attempt(script, server, answer)
        check(done.returncode == 0, f"{script} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
        return done.stdout

    def stop(self) -> None:
        """Stops all servers."""
        for server in self.servers.servers:
            equal(server.stop(), None, f"the shutdown of {server}")


class Application(Writer):
    """A client that holds a lock and appends to a queue."""

    def __init__(self, context: Context, servers: Ensemble) -> None:
        super().__init__(context, servers.hosts, "/queue", 60)
        self.client.create("/lock", ephemeral=True)

    def _send(self, attempt: int) -> IAsyncResult:
        return self.client.create_async("/queue/item-", sequence=True, include_data=True)

    def await_writes(self) -> list[str]:
        """Waits for more acknowledged writes, and returns the paths of all so far."""
        await_writes([self], 20)
        return [write.path for write in self.acknowledged]


def queue(server: Server) -> set[str]:
    """The items that a server has, once it has caught up."""
    client = KazooClient(server.address, timeout=60)
    client.start(PATIENCE_S)
    try:
        client.sync("/")
        return {f"/queue/{name}" for name in client.get_children("/queue")}
    finally:
        client.stop()
        client.close()


@test("manual.restore-to-14-01")
def to_a_time(context: Context) -> None:
    """/app is deleted at 14:02, and one command brings back 14:01 from a following backup"""
    operator = Operator(context)
    app = Application(context, operator.servers)
    operator.follow()
    until("the first backup", lambda: operator.backed_up() >= 0)
    client = app.client
    client.create("/app/config", b"first", makepath=True)
    client.create("/app/users/ada", b"admin", makepath=True)
    written = client.set("/app/config", b"good").mtime
    # The operator's time zone is the one in which it is 14:01:00 on the next full second.
    moment = written // 1000 + 1
    behind = (moment - (14 * 3600 + 60)) % 86400
    operator.zone = f"LOCAL+{behind // 3600}:{behind // 60 % 60:02}:{behind % 60:02}"
    until("14:01 to pass", lambda: time.time() > moment + 0.01)
    client.set("/app/config", b"bad")
    client.delete("/app", recursive=True)
    later = client.create("/later", include_data=True)[1].czxid
    until("the backup to have the deletion", lambda: operator.backed_up() >= later)

    show, export, compare = commands("Look before you restore")[0].splitlines()
    check('data = "good"' in operator.run(show), "--show lacks the value of 14:01")
    operator.run(export)
    exported = json.loads((context.directory / "app.json").read_text())["znodes"]
    equal([znode["path"] for znode in exported], ["", "/config", "/users", "/users/ada"], "the export")
    check("0 added, 4 removed, 0 changed" in operator.run(compare), "--compare misses the deletion")

    (restore,) = commands("Undo a mistake")
    equal(len(restore.splitlines()), 1, "the number of commands")
    declined = operator.attempt(restore, answer="no")
    equal(declined.returncode, 1, f"the exit code after declining ({declined.stderr})")
    check('create /app/config "good"' in declined.stdout, f"the difference is not shown: {declined.stdout}")
    check("assuming this machine's time zone" in declined.stderr, f"no time zone is named: {declined.stderr}")
    client.sync("/")
    equal(client.exists("/app"), None, "/app after declining")
    operator.run(restore, answer="yes")
    client.sync("/")
    equal([client.get(path)[0] for path in ("/app/config", "/app/users/ada")], [b"good", b"admin"], "the values")
    check(client.exists("/later"), "a znode outside /app was rolled back")
    check(set(app.await_writes()) <= queue(operator.first), "the application lost writes outside /app")
    check(KazooState.LOST not in app.states, "the session has expired")


@test("manual.restore-online")
def online(context: Context) -> None:
    """a backup taken under load undoes a deleteall; the session stays and sequential names go on"""
    operator = Operator(context)
    app = Application(context, operator.servers)
    before = app.await_writes()
    for server in operator.servers.servers:
        queue(server)
    operator.run(*commands("Take a backup"))
    app.await_writes()
    operator.run(commands("Take a backup")[0].strip() + " --snapshot")
    operator.run(*commands("Retention"))
    equal(len(list(operator.backup.glob("snapshot.*"))), 1, "the snapshots after pruning")
    end = operator.backed_up()
    (operator.backup / "manifest").unlink()
    operator.run(*commands("Repair"))
    equal(operator.backed_up(), end, "the end of the repaired backup")
    operator.run(*commands("List and verify"))
    app.await_writes()
    app.stop()
    app.client.delete("/queue", recursive=True)
    app.client.create("/queue")
    app.client.create("/mistake")

    dry_run, restore = commands("Restore online")
    listed = operator.run(dry_run).splitlines()
    check({'delete /mistake ""', f'create {before[-1]} ""'} <= set(listed), f"the dry run lists {listed}")
    equal(queue(operator.first), set(), "the queue after the dry run")
    operator.run(restore, answer="yes")
    restored = queue(operator.first)
    check(set(before) <= restored, "an item that was acknowledged before the backup is missing")
    for server in operator.servers.servers:
        equal(queue(server), restored, f"the queue on {server}")
    app.client.sync("/")
    equal(sorted(app.client.get_children("/")), ["lock", "queue", "zookeeper"], "the top level")
    check(KazooState.LOST not in app.states, "the session has expired")
    check(app.client.create("/queue/item-", sequence=True) > max(restored), "a new name sorts before a restored one")


def confirm_a_changing_tree(context: Context, servers: Ensemble) -> None:
    """Restores at a terminal, while a client writes at each question. Both use the first server."""
    address = servers.servers[0].address
    client = KazooClient(address, timeout=60, auth_data=[("digest", "ops:secret")])
    client.start(PATIENCE_S)
    context.cleanup(client.stop)
    closed = [make_acl("world", "anyone", read=True), make_digest_acl("ops", "secret", all=True)]
    client.create("/app/config", b"good", makepath=True)
    client.create("/app/closed", acl=closed)
    for kind in (["-c", "/app/box"], ["-t", "3600000", "/app/brief"]):
        subprocess.run([binary(context), "cli", "-server", address, "create", *kind], capture_output=True, check=True)
    client.create("/app/closed/gone")
    client.delete("/app/closed/gone")
    point = client.create("/app/closed/key", b"k", include_data=True)[1].czxid
    for name in ("closed", "box", "brief"):
        client.delete(f"/app/{name}", recursive=True)
    client.set("/app/config", b"bad")
    client.set_acls("/app/config", closed)
    client.create("/app/job", b"old")
    source = [str(binary(context)), "restore", "--from", str(servers.servers[0].data)]
    command = [*source, "--at", hex(point), "--path", "/app", "--server", address, "--json", "--login"]
    mistyped = subprocess.run([*command, "ops:typo", "--dry-run"], capture_output=True, text=True, check=False)
    check(mistyped.returncode == 1 and "denies that" in mistyped.stderr, f"a wrong password passes: {mistyped}")

    def restore(*questions: tuple[Callable[[], object], str]) -> tuple[int, dict, list[str]]:
        """Returns the exit code, the report, and the text before each question."""
        keyboard, terminal = os.openpty()
        log = context.directory / "questions.txt"
        with log.open("wb") as errors:
            process = subprocess.Popen([*command, "ops:secret"], stdin=terminal, stdout=subprocess.PIPE, stderr=errors)
        context.cleanup(lambda: (process.kill(), process.wait(), os.close(keyboard), os.close(terminal)))
        for asked, (meanwhile, answer) in enumerate(questions):
            until("a question", lambda n=asked: log.read_text().count("Type yes") > n or process.poll() is not None)
            check(process.poll() is None, f"the restore ended before question {asked + 1}: {log.read_text()}")
            meanwhile()
            os.write(keyboard, f"{answer}\n".encode())
        report = json.loads(process.communicate(timeout=PATIENCE_S)[0])
        return process.returncode, report, log.read_text().split("Type yes")

    code, report, shown = restore((lambda: client.create("/app/order"), "yes"), (lambda: None, "no"))
    equal((code, report["paths"]), (1, []), "the exit code and the changes after declining")
    check("delete /app/order" in shown[1] and "/app/job" not in shown[1], f"the second question shows {shown[1]}")
    equal(sorted(client.get_children("/app")), ["config", "job", "order"], "/app after declining")

    # The new job has the version of the old one. A plan that only shrinks needs no question.
    code, report, shown = restore(
        (lambda: (client.delete("/app/job"), client.create("/app/job", b"new")), "yes"),
        (lambda: client.delete("/app/order"), "yes"),
    )
    check('delete /app/job "new"' in shown[1], f"the second question shows {shown[1]}")
    equal([code, report["created"], report["changed"], report["deleted"]], [0, 4, 1, 1], f"the result ({shown})")
    client.sync("/")
    equal(sorted(client.get_children("/app")), ["box", "brief", "closed", "config"], "/app")
    equal([client.get(path)[0] for path in ("/app/config", "/app/closed/key")], [b"good", b"k"], "the values")
    equal(client.create("/app/closed/n", sequence=True), "/app/closed/n0000000002", "the next sequential name")
    way_back = [*source, "--at", report["previous_zxid"], "--path", "/app/job", "--data"]
    equal(subprocess.run(way_back, capture_output=True, check=False).stdout, b"new", "the job on the way back")


@test("manual.restore-asks-again")
def asks_again(context: Context) -> None:
    """what clients write while the question waits is shown in another question, and the way back includes it"""
    servers = context.ensemble(1, extendedTypesEnabled="true")
    servers.start()
    confirm_a_changing_tree(context, servers)


@test("manual.restore-asks-again-on-zookeeper", ci=False)
def asks_again_on_zookeeper(context: Context) -> None:
    """the same on ZooKeeper, which has no virtual znodes, and on Quorate under a ZooKeeper leader"""
    for kinds in (("java",), ("quorate", "java")):
        servers = Ensemble(context, context.directory / kinds[0], len(kinds), kinds=kinds, extendedTypesEnabled="true")
        context.ensembles.append(servers)
        servers.start()
        equal(servers.servers[-1].mode(), "leader" if len(kinds) > 1 else "standalone", "ZooKeeper's role")
        confirm_a_changing_tree(context, servers)


@test("manual.restore-offline")
def offline(context: Context) -> None:
    """a copied directory is restored twice under a running client, which loses its session and gets a new one"""
    operator = Operator(context)
    servers = operator.servers
    app = Application(context, servers)
    before = app.await_writes()
    # The recipe is repeated, and the restore must use the second copy.
    for day in ["/first-day", "/second-day"]:
        app.await_writes()
        app.client.retry(app.client.ensure_path, day)
        queue(operator.first)
        equal(operator.first.stop(), None, "the shutdown for the backup")
        operator.run(*commands("Other sources"))
        operator.first.start()
        servers.wait_serving()
    # The client sees epochs that the backup does not know.
    for _ in range(2):
        operator.stop()
        servers.start()
        app.await_writes()

    move_aside, restore = commands("Restore offline")
    for count in (1, 2):
        app.await_writes()
        operator.stop()
        equal(operator.attempt(restore).returncode, 2, "the exit code of a restore over existing data")
        files = set()
        for server in servers.servers:
            operator.run(move_aside, server)
            operator.run(restore, server)
            files |= {(file.name, file.read_bytes()) for file in (server.data / "version-2").iterdir()}
        equal(len(files), 1, "the number of different files on the members")
        servers.start()
        until("the session to expire", lambda count=count: app.states.count(KazooState.LOST) >= count)
        app.await_writes()
        equal(app.client.exists("/lock"), None, "the lock of the old session")
        check(app.client.exists("/second-day") is not None, "the restore has used the first copy")
        for server in servers.servers:
            check(set(before) <= queue(server), f"{server} lacks an item that was acknowledged before the backup")
        app.client.create("/lock", ephemeral=True)
    zxids = [write.zxid for write in app.acknowledged]
    check(zxids == sorted(set(zxids)), "a zxid was issued twice or went back")

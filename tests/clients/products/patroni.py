"""Patroni: two PostgreSQL servers, one of them the primary because it holds a lock in ZooKeeper."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import urllib.request
from pathlib import Path

from ..background import Background
from ..ensemble import Ensemble, free_port
from ..harness import Context, Failure, check, equal, test, until
from .packages import INSTALL_LIMIT_S, debian, pypi
from .process import Process

# PostgreSQL refuses to run as root: then its package's user runs it.
USER = "postgres"
ROWS = 10
# Patroni gives a dead primary's lock away after 20 s at the earliest.
PATIENCE_S = 120.0


def binaries() -> Path:
    """The newest PostgreSQL of the machine."""
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda path: float(path.parent.name))
    return found[-1]


class Node:
    """A PostgreSQL server and the Patroni that looks after it."""

    def __init__(self, context: Context, name: str, patroni: Path, servers: Ensemble) -> None:
        self.name = name
        self.port, self._api = free_port(), free_port()
        self._directory = context.directory / name
        self._directory.mkdir(parents=True)
        self._data = self._directory / "data"
        configuration = self._directory / "patroni.json"
        configuration.write_text(json.dumps(self._configuration(servers), indent=4))
        context.cleanup(self._end_postgres)
        context.logs[f"PostgreSQL {name}"] = self._directory / "postgresql.txt"
        # Without its runner Patroni stops PostgreSQL before it ends.
        self.process = Process(
            context,
            f"Patroni {name}",
            [str(patroni / "bin/patroni"), str(configuration)],
            environment={"HOME": str(self._directory)},
            orphan="TERM",
            user=USER if os.geteuid() == 0 else None,
        )

    def __str__(self) -> str:
        return self.name

    def _configuration(self, servers: Ensemble) -> dict[str, object]:
        """YAML understands JSON."""
        parameters = {"shared_buffers": "16MB", "max_connections": 30, "fsync": "off", "unix_socket_directories": ""}
        logging = {"logging_collector": "on", "log_directory": str(self._directory), "log_filename": "postgresql.txt"}
        return {
            "scope": "quorate",
            "name": self.name,
            "zookeeper": {"hosts": [server.address for server in servers.servers]},
            "restapi": {"listen": f"127.0.0.1:{self._api}", "connect_address": f"127.0.0.1:{self._api}"},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {
                    "ttl": 20,
                    "loop_wait": 1,
                    "retry_timeout": 3,
                    # What is acknowledged is on both.
                    "synchronous_mode": True,
                    "postgresql": {"use_pg_rewind": True, "parameters": parameters},
                },
                "initdb": [{"encoding": "UTF8"}, {"locale": "C"}, {"auth": "trust"}, "no-sync", "data-checksums"],
            },
            "postgresql": {
                "listen": f"127.0.0.1:{self.port}",
                "connect_address": f"127.0.0.1:{self.port}",
                "bin_dir": str(binaries()),
                "data_dir": str(self._data),
                "pgpass": str(self._directory / "pgpass"),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "parameters": logging,
            },
        }

    def members(self) -> dict[str, tuple[str, str]]:
        """What this Patroni knows of the cluster: each member's role and state."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self._api}/cluster", timeout=10) as answer:
                members = json.load(answer)["members"]
        except OSError:
            return {}
        return {member["name"]: (member["role"], member["state"]) for member in members}

    def hand_over(self, other: Node) -> None:
        """Asks for a switchover from this primary to the other node."""
        wish = json.dumps({"leader": self.name, "candidate": other.name}).encode()
        with urllib.request.urlopen(f"http://127.0.0.1:{self._api}/switchover", wish, timeout=60) as answer:
            equal(answer.status, 200, f"answer to the switchover: {answer.read()!r}")

    def query(self, text: str) -> str | None:
        """The answer of this PostgreSQL, None when it has none."""
        return query([self], text)

    def kill9(self) -> None:
        """Patroni and PostgreSQL end at once."""
        self.process.kill9()
        self._end_postgres(signal.SIGKILL)

    def _end_postgres(self, how: signal.Signals = signal.SIGQUIT) -> None:
        """Ends this node's PostgreSQL if Patroni has left it behind; its other processes follow the first."""
        pid_file = self._data / "postmaster.pid"
        if not pid_file.exists():
            return
        pid = int(pid_file.read_text().split()[0])
        process = Path(f"/proc/{pid}")

        def there() -> bool:
            # The id may be another's by now. One that has ended and was not waited for has no directory.
            try:
                return (process / "cwd").resolve() == self._data.resolve()
            except OSError:
                return False

        if there():
            os.kill(pid, how)
            until(f"PostgreSQL of {self} to end", lambda: not there())


def query(nodes: list[Node], text: str, wanted: str = "any") -> str | None:
    """The answer of the first of these servers that is `any` or takes writes (`read-write`)."""
    ports = ",".join(str(node.port) for node in nodes)
    hosts = ",".join("127.0.0.1" for _ in nodes)
    target = f"host={hosts} port={ports} user=postgres dbname=postgres connect_timeout=3 target_session_attrs={wanted}"
    done = subprocess.run(
        [binaries() / "psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-c", text, target],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    return done.stdout.strip() if done.returncode == 0 else None


class Writer(Background):
    """Inserts numbers, one after the other, into whichever server is the primary; each as often as it takes."""

    def __init__(self, context: Context, nodes: list[Node]) -> None:
        self.acknowledged = 0
        self._nodes = nodes
        super().__init__(context, "the writer")

    def _run(self) -> None:
        while not self.stopping.wait(0.05):
            number = self.acknowledged + 1
            insert = f"INSERT INTO numbers VALUES ({number}) ON CONFLICT DO NOTHING"
            if query(self._nodes, insert, "read-write") is not None:
                self.acknowledged = number

    def goes_on(self) -> None:
        """Waits until some more numbers have been acknowledged."""
        goal = self.acknowledged + ROWS
        self.until(f"{ROWS} more inserts", lambda: self.acknowledged >= goal, PATIENCE_S)


def settled(nodes: list[Node]) -> Node:
    """The primary, once all agree that there is one and that the other follows it."""
    seen: dict[str, object] = {}

    def probe() -> Node | None:
        for node in nodes:
            node.process.check_running()
            seen[node.name] = node.members()
        views = list(seen.values())
        roles = {name: role for name, (role, _) in views[0].items()}
        whole = sorted(views[0].values()) == [("leader", "running"), ("sync_standby", "streaming")]
        if whole and all(view == views[0] for view in views):
            return next(node for node in nodes if roles[node.name] == "leader")
        return None

    try:
        return until("a primary and its standby", probe, PATIENCE_S)
    except Failure as error:
        raise Failure(f"{error}; the nodes see {seen}") from None


@test("products.patroni", INSTALL_LIMIT_S, on_request=True)
def patroni(context: Context) -> None:
    """two PostgreSQL servers keep a primary through a killed leader, a switchover and the primary's death"""
    debian(context, {"postgresql": "/usr/lib/postgresql/*/bin/postgres"})
    installed = pypi(context, "patroni", "patroni[zookeeper,psycopg3]==4.1.6", "psycopg[binary]==3.3.10")
    servers = context.serving()
    nodes = [Node(context, name, installed, servers) for name in ("one", "two")]
    primary = settled(nodes)
    context.say(f"{primary} is the primary")
    check(primary.query("CREATE TABLE numbers (number int PRIMARY KEY)") is not None, "create a table")
    writer = Writer(context, nodes)
    writer.goes_on()

    victim = servers.leader()
    victim.kill9()
    context.say(f"killed {victim}, the leader")
    writer.goes_on()
    primary = settled(nodes)
    context.say(f"{primary} is the primary")
    victim.start()
    servers.wait_serving()

    other = next(node for node in nodes if node is not primary)
    primary.hand_over(other)
    until(f"{other} to be the primary", lambda: settled(nodes) is other)
    context.say(f"switchover: {other} is the primary")
    writer.goes_on()

    other.kill9()
    context.say(f"killed {other}")
    writer.goes_on()
    context.say(f"{primary} takes writes")
    other.process.start()
    equal(settled(nodes), primary, "the primary after the other is back")
    writer.stop()

    wanted = f"{writer.acknowledged}|1|{writer.acknowledged}"
    for node in nodes:
        # One more may have been written without an answer.
        rows = f"SELECT count(*), min(number), max(number) FROM numbers WHERE number <= {writer.acknowledged}"
        until(f"{node} to have {wanted}", lambda node=node, rows=rows: node.query(rows) == wanted)
    context.say(f"{writer.acknowledged} inserts acknowledged, all of them in both")

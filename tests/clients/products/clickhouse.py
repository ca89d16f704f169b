"""ClickHouse: two replicas of one table, which agree through ZooKeeper on what each has inserted and merged."""

from __future__ import annotations

import json
import re
import threading
import urllib.error
import urllib.request
from http.client import HTTPException
from pathlib import Path
from xml.sax.saxutils import escape

from ..ensemble import Ensemble, four_letter, free_port
from ..harness import Context, Failure, check, equal, same, test, until
from ..session import Observed
from ..subject import Program
from .faults import kill_leader, start_ensemble
from .packages import INSTALL_LIMIT_S, debian, pypi
from .process import Process

COMMAND = "/usr/sbin/clickhouse-server"
ROWS = 100
# Blocks that each replica must have taken before and after the leader is killed.
BLOCKS = 10

CONFIGURATION = """<yandex>
    <logger><level>information</level><log>{directory}/log</log><errorlog>{directory}/errors</errorlog></logger>
    <listen_host>127.0.0.1</listen_host>
    <http_port>{port}</http_port>
    <tcp_port>{native_port}</tcp_port>
    <interserver_http_host>127.0.0.1</interserver_http_host>
    <interserver_http_port>{replication_port}</interserver_http_port>
    <path>{directory}/data/</path>
    <tmp_path>{directory}/tmp/</tmp_path>
    <user_files_path>{directory}/files/</user_files_path>
    <format_schema_path>{directory}/formats/</format_schema_path>
    <users_config>{directory}/users.xml</users_config>
    <default_profile>default</default_profile>
    <default_database>default</default_database>
    <mark_cache_size>8388608</mark_cache_size>
    <uncompressed_cache_size>0</uncompressed_cache_size>
    <max_concurrent_queries>20</max_concurrent_queries>
    <merge_tree>
        <replicated_deduplication_window>1000000</replicated_deduplication_window>
        <zookeeper_session_expiration_check_period>1</zookeeper_session_expiration_check_period>
    </merge_tree>
    <zookeeper>{nodes}<session_timeout_ms>10000</session_timeout_ms></zookeeper>
</yandex>
"""

USERS = """<yandex>
    <profiles><default>
        <max_memory_usage>200000000</max_memory_usage>
        <max_threads>2</max_threads>
        <background_pool_size>2</background_pool_size>
        <background_schedule_pool_size>4</background_schedule_pool_size>
    </default></profiles>
    <users><default>
        <password></password>
        <networks><ip>127.0.0.1</ip></networks>
        <profile>default</profile>
        <quota>default</quota>
    </default></users>
    <quotas><default></default></quotas>
</yandex>
"""


class Replica:
    """One ClickHouse server."""

    def __init__(self, context: Context, name: str, servers: Ensemble) -> None:
        self.name = name
        self.port = free_port()
        directory = context.directory / name
        for part in ("data", "tmp", "files", "formats"):
            (directory / part).mkdir(parents=True)
        nodes = "".join(
            f'<node index="{server.sid}"><host>127.0.0.1</host><port>{server.client_port}</port></node>'
            for server in servers.servers
        )
        (directory / "users.xml").write_text(USERS)
        configuration = directory / "config.xml"
        configuration.write_text(
            CONFIGURATION.format(
                directory=escape(str(directory)),
                port=self.port,
                native_port=free_port(),
                replication_port=free_port(),
                nodes=nodes,
            )
        )
        context.logs[f"errors of {name}"] = directory / "errors"
        self.process = Process(context, name, [COMMAND, f"--config-file={configuration}"])
        self.answers()

    def __str__(self) -> str:
        return self.name

    def answers(self) -> None:
        """Waits until it answers queries."""

        def probe() -> bool:
            self.process.check_running()
            return self.tried("SELECT 1") == "1"

        until(f"{self} to answer", probe)

    def run(self, query: str) -> str:
        """The answer to a query that must succeed."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.port}/", query.encode(), timeout=60) as answer:
                return answer.read().decode().strip()
        except urllib.error.HTTPError as error:
            raise Failure(f"{self}: `{query[:100]}`: {error.read().decode(errors='replace').strip()}") from None

    def tried(self, query: str) -> str | None:
        """The same, or None: it refuses the query, or does not answer yet."""
        try:
            return self.run(query)
        except (Failure, OSError, HTTPException):
            return None


class Writer:
    """Inserts blocks of rows into one replica, one after the other, each as often as it takes.

    ClickHouse keeps the checksums of the last 100 blocks, here of all of them, in ZooKeeper and takes an equal one once only:
    whatever became of an insert without an answer, repeating it is right.
    """

    def __init__(self, context: Context, replica: Replica, start: int, step: int) -> None:
        self.acknowledged: list[int] = []
        self.refusals = 0
        self._replica = replica
        self._blocks = range(start, 1_000_000, step)
        self._ends, self._given_up = threading.Event(), threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)
        context.cleanup(self._give_up)
        self._thread.start()

    def _write(self) -> None:
        for block in self._blocks:
            rows = ",".join(f"({block * ROWS + i},'{block}')" for i in range(ROWS))
            while self._replica.tried(f"INSERT INTO events VALUES {rows}") is None:
                self.refusals += 1
                if self._given_up.wait(0.1):
                    return
            self.acknowledged.append(block)
            if self._ends.is_set():
                return

    def goes_on(self) -> None:
        """Waits until some more blocks have been acknowledged."""
        goal = len(self.acknowledged) + BLOCKS
        until(f"{BLOCKS} more inserts into {self._replica}", lambda: len(self.acknowledged) >= goal)

    def end(self) -> None:
        """Waits until the last block has been acknowledged."""
        self._ends.set()
        until(f"the last insert into {self._replica}", lambda: not self._thread.is_alive())

    def _give_up(self) -> None:
        self._ends.set()
        self._given_up.set()
        self._thread.join()


@test("products.clickhouse", INSTALL_LIMIT_S, on_request=True)
def clickhouse(context: Context) -> None:
    """two replicas take inserts while the leader is killed and comes back: equal, each acknowledged row once"""
    debian(context, {"clickhouse-server": COMMAND})
    servers = context.serving()
    replicas = [Replica(context, name, servers) for name in ("one", "two")]
    for replica in replicas:
        replica.run(
            "CREATE TABLE events (number UInt64, block String)"
            f" ENGINE = ReplicatedMergeTree('/clickhouse/events', '{replica}') ORDER BY number"
        )
    one, two = replicas
    one.run("INSERT INTO events VALUES (0, 'first')")
    until("the other replica to have what one inserted", lambda: two.run("SELECT block FROM events") == "first")

    writers = [Writer(context, replica, start, 2) for start, replica in enumerate(replicas, 1)]
    for writer in writers:
        writer.goes_on()
    victim = servers.leader()
    victim.kill9()
    context.say(f"killed {victim}, the leader, behind {sum(len(w.acknowledged) for w in writers)} inserts")
    for writer in writers:
        writer.goes_on()
    victim.start()
    servers.wait_serving()
    for writer in writers:
        writer.goes_on()
        writer.end()

    blocks = sorted(block for writer in writers for block in writer.acknowledged)
    refusals = sum(writer.refusals for writer in writers)
    context.say(f"{len(blocks)} inserts acknowledged, {refusals} refused and repeated")
    for replica in replicas:
        # It waits until the replica has done all that the log in ZooKeeper asks of it.
        until(f"{replica} to catch up", lambda replica=replica: replica.tried("SYSTEM SYNC REPLICA events") is not None)
        rows = (
            "SELECT block, count(), uniq(number) FROM events WHERE number > 0 GROUP BY block ORDER BY toUInt64(block)"
        )
        same(
            replica.run(rows).splitlines(),
            [f"{block}\t{ROWS}\t{ROWS}" for block in blocks],
            f"blocks and rows in {replica}",
        )
    sums = {replica.run("SELECT count(), sum(cityHash64(number, block)) FROM events") for replica in replicas}
    check(len(sums) == 1, f"the replicas differ: {sums}")
    state = "SELECT is_readonly, is_session_expired, active_replicas, total_replicas FROM system.replicas"
    for replica in replicas:
        until(f"{replica} to be whole again", lambda replica=replica: replica.tried(state) == "0\t0\t2\t2")


EMBEDDED_CONFIGURATION = """<clickhouse>
    <zookeeper>{nodes}<session_timeout_ms>10000</session_timeout_ms></zookeeper>
    <keeper_map_path_prefix>/maps</keeper_map_path_prefix>
    <send_crash_reports><enabled>false</enabled></send_crash_reports>
</clickhouse>
"""


class Embedded:
    """A current ClickHouse, from chDB. It has no port for replication, so its replicated tables stay read-only."""

    def __init__(self, context: Context, servers: Ensemble) -> None:
        python = pypi(context, "chdb", "chdb-core==26.12.0") / "bin/python"
        nodes = "".join(f"<node><host>127.0.0.1</host><port>{s.client_port}</port></node>" for s in servers.servers)
        configuration = context.directory / "clickhouse.xml"
        configuration.write_text(EMBEDDED_CONFIGURATION.format(nodes=nodes))
        database = f"{context.directory / 'clickhouse'}?config-file={configuration}"
        program = Path(__file__).parent / "programs/chdb_shell.py"
        self._program = Program(context, [str(python), str(program), database], "clickhouse")
        context.logs["ClickHouse"] = context.directory / "clickhouse.txt"

    def run(self, query: str) -> str:
        """The result of a query, which is repeated while ClickHouse replaces its session."""
        result: dict[str, str] = {}

        def succeeds() -> bool:
            nonlocal result
            self._program.send(query)
            result = json.loads(self._program.answer(300))
            return "rows" in result

        try:
            until(query, succeeds, 120, 0.5)
        except Failure as failure:
            raise Failure(f"{failure}: {result}") from None
        return result["rows"]


@test("products.clickhouse.dialect", INSTALL_LIMIT_S, on_request=True)
def dialect(context: Context) -> None:
    """ClickHouse 26.12 speaks Keeper's dialect through three killed leaders, and reads 1,000 rows in a few requests"""
    servers = start_ensemble(context, kinds=("quorate",), **{"quorate.keeper.writes": "true"})
    run = Embedded(context, servers).run
    run("CREATE DATABASE shop")
    flags = four_letter(servers.follower().client_port, "ftfl") or ""
    check("remove_recursive\t1" in flags, f"the write flags are not announced: {flags}")
    run("CREATE TABLE shop.prices (item UInt64, price UInt64) ENGINE = KeeperMap('/prices') PRIMARY KEY item")
    rows, serial_ids, replicas = 0, [], []

    def children(path: str) -> list[str]:
        client = Observed(context, servers.leader().address)
        names = sorted(client.zk.retry(client.zk.get_children, path))
        client.close()
        return names

    def work(_: str) -> None:
        nonlocal rows
        run(f"INSERT INTO shop.prices SELECT number, number * 2 FROM numbers({rows}, 250)")
        replicas.append(f"orders{len(replicas)}")
        engine = f"ReplicatedMergeTree('/orders', '{replicas[-1]}')"
        run(f"CREATE TABLE shop.{replicas[-1]} (item UInt64) ENGINE = {engine} ORDER BY item")
        rows += 250
        serial_ids.extend(map(int, run("SELECT generateSerialID('orders') FROM numbers(5)").split()))
        equal(children("/orders/replicas"), replicas, "the replicas")

    work("at the start")
    for _ in range(3):
        kill_leader(servers, work)
    equal(serial_ids, sorted(set(serial_ids)), "the serial ids")
    for replica in replicas:
        run(f"DROP TABLE shop.{replica} SYNC")

    def received() -> int:
        answers = (four_letter(server.client_port, "srvr") or "" for server in servers.servers)
        return sum(int(re.findall(r"Received: (\d+)", answer)[0]) for answer in answers)

    before = received()
    equal(run("SELECT count(), sum(price) FROM shop.prices"), "1000\t999000", "the prices")
    cost = received() - before
    context.say(f"reading 1,000 rows took {cost} requests, including pings and the words that counted them")
    check(cost <= 30, f"{cost} requests")
    run("DROP TABLE shop.prices SYNC")
    check("orders" not in children("/"), "the dropped table's znodes are left")

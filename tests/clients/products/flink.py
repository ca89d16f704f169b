"""Flink with two JobManagers: ZooKeeper elects the leader, and holds the job and its latest checkpoint."""

import re
from pathlib import Path

from .. import wire
from ..ensemble import NO_HOLD, Ensemble, free_port
from ..failover import change_leader_around
from ..harness import Context, check, equal, test
from . import faults
from .jvm import Jvm, wait
from .packages import INSTALL_LIMIT_S, pypi
from .process import Process

# Flink's distribution is not in Maven Central.
REQUIREMENT = "apache-flink-libraries==2.4.0"
OPTIONS = [
    *(f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in ("lang", "net", "io", "nio", "util")),
    # Flink's own `pekko.startup-timeout` leaves this one at ten seconds, which a busy machine exceeds.
    "-Dpekko.remote.classic.startup-timeout=120s",
]
LOGGING = """rootLogger.level = INFO
rootLogger.appenderRef.out.ref = out
appender.out.name = out
appender.out.type = CONSOLE
appender.out.layout.type = PatternLayout
appender.out.layout.pattern = %d{HH:mm:ss.SSS} %p %c{1} %m%n
"""
# Without Flink's start scripts, every part of a TaskManager's memory has to be given.
TASK_MANAGER = {
    "taskmanager.host": "127.0.0.1",
    "taskmanager.bind-host": "127.0.0.1",
    "taskmanager.cpu.cores": 1,
    "taskmanager.memory.task.heap.size": "128m",
    "taskmanager.memory.task.off-heap.size": "0m",
    "taskmanager.memory.framework.heap.size": "128m",
    "taskmanager.memory.framework.off-heap.size": "64m",
    "taskmanager.memory.network.min": "16m",
    "taskmanager.memory.network.max": "16m",
    "taskmanager.memory.managed.size": "16m",
    "taskmanager.memory.jvm-metaspace.size": "256m",
    "taskmanager.memory.jvm-overhead.min": "192m",
    "taskmanager.memory.jvm-overhead.max": "192m",
}


class Cluster:
    """Two JobManagers and a TaskManager, which run the job in `programs/FlinkJob.java`."""

    def __init__(self, context: Context, jars: Path, servers: Ensemble, settings: dict[str, object]) -> None:
        self.context = context
        self.servers = servers
        self.journal = context.directory / "journal.txt"
        self.journal.touch()
        context.logs["the job's journal"] = self.journal
        logging = context.directory / "log4j2.properties"
        logging.write_text(LOGGING)
        classpath = ":".join(str(jar) for jar in sorted(jars.glob("*.jar")) if re.match("flink-dist|log4j", jar.name))
        self.jvm = Jvm(context, classpath, [*OPTIONS, f"-Dlog4j.configurationFile={logging}"])
        self.jvm.compile("FlinkJob.java")
        self.settings = {
            "high-availability.type": "zookeeper",
            "high-availability.zookeeper.quorum": servers.hosts,
            "high-availability.zookeeper.client.session-timeout": "30s",
            "high-availability.storageDir": (context.directory / "metadata").as_uri(),
            "execution.checkpointing.dir": (context.directory / "checkpoints").as_uri(),
            "pekko.ask.timeout": "60s",
            "pekko.startup-timeout": "120s",
            **{key: "127.0.0.1" for key in ("jobmanager.rpc.address", "jobmanager.bind-host")},
            **{key: "127.0.0.1" for key in ("rest.address", "rest.bind-address")},
            **settings,
        }
        entry_point = "entrypoint.StandaloneSessionClusterEntrypoint"
        # The JobManagers, by the port of their REST API.
        self.managers = {
            port: self._start(f"JobManager {number}", entry_point, {"rest.port": port})
            for number, port in ((1, free_port()), (2, free_port()))
        }
        self.worker = self._start("TaskManager", "taskexecutor.TaskManagerRunner", TASK_MANAGER)
        wait("both JobManagers to be candidates", lambda: len(self.candidates()) == 2, self.managers.values())
        self.jvm.run("FlinkJob", self.leader(), self.journal)
        self.healthy("the start")

    def _start(self, name: str, main: str, settings: dict[str, object]) -> Process:
        directory = self.context.directory / name.replace(" ", "-")
        directory.mkdir()
        lines = [f"{key}: {value}\n" for key, value in (self.settings | settings).items()]
        (directory / "config.yaml").write_text("".join(lines))
        return self.jvm.start(name, f"org.apache.flink.runtime.{main}", "--configDir", directory, heap_mb=384)

    def candidates(self) -> list[str]:
        return [path for path in faults.ephemerals(self.servers, "/flink") if "/latch/" in path]

    def leader(self) -> int:
        """Waits for a running JobManager to publish its address as the leader's, and returns its port."""

        def probe() -> int | None:
            with wire.Client(self.servers.leader().client_port) as client:
                reply = client.call(wire.GET_DATA, wire.read("/flink/default/leader/rest_server/connection_info"))
                client.close()
            running = (port for port, manager in self.managers.items() if manager.running)
            return next((port for port in running if f"127.0.0.1:{port}".encode() in reply.body), None)

        return wait("a leading JobManager", probe)

    def events(self, kind: str) -> list[int]:
        return [int(count) for count in re.findall(rf"^{kind} (\d+)\n", self.journal.read_text(), re.MULTILINE)]

    def healthy(self, step: str) -> None:
        """Waits for new checkpoints. The job has skipped no record, and never went back behind a checkpoint."""
        wanted = len(self.events("committed")) + 3
        processes = [self.worker, *(manager for manager in self.managers.values() if manager.running)]
        wait(f"checkpoints after {step}", lambda: len(self.events("committed")) >= wanted, processes)
        equal(self.events("gap"), [], "counts at which a record was skipped or repeated")
        committed = self.events("(?:committed|started)")
        check(committed == sorted(committed), f"the job went back behind a completed checkpoint: {committed}")
        leader = self.managers[self.leader()]
        starts = len(self.events("started"))
        self.context.say(f"  {leader} leads; {committed[-1]} records in checkpoints; starts of the job: {starts}")

    def kill_leader(self) -> None:
        starts = len(self.events("started"))
        victim = self.managers[self.leader()]
        victim.kill9()
        self.context.say(f"killed {victim}, the leader")
        wait("the other JobManager to restore the job", lambda: len(self.events("started")) > starts, [self.worker])
        self.healthy("its failover")


def start(context: Context, settings: dict[str, object], servers: Ensemble | None = None) -> Cluster:
    (jars,) = pypi(context, "flink", REQUIREMENT).glob("lib/python*/site-packages/pyflink/lib")
    return Cluster(context, jars, servers or faults.start_ensemble(context), settings)


@test("products.flink.failover", 2 * INSTALL_LIMIT_S, on_request=True)
def failover(context: Context) -> None:
    """a job runs on through the ensemble's failures, and resumes from its last checkpoint after a killed JobManager"""
    cluster = start(context, {"high-availability.zookeeper.client.tolerate-suspended-connections": "true"})
    leader = cluster.leader()
    faults.ensemble_faults(cluster.servers, cluster.healthy)
    equal(cluster.events("started"), [0], "starts of the job")
    equal(cluster.leader(), leader, "the port of the leading JobManager")
    cluster.kill_leader()


@test("products.flink.defaults", 2 * INSTALL_LIMIT_S, on_request=True)
def defaults(context: Context) -> None:
    """without seamless failover, a killed ensemble leader restarts a job with Flink's default settings"""
    cluster = start(context, {}, faults.start_ensemble(context, **NO_HOLD))
    faults.kill_leader(cluster.servers, cluster.healthy)
    check(len(cluster.events("started")) > 1, "the job was not restarted, so docs/products.md is out of date")


@test("products.flink.seamless", 2 * INSTALL_LIMIT_S, on_request=True)
def seamless(context: Context) -> None:
    """with seamless failover, a job with Flink's default settings is not restarted by a transfer or a killed leader"""
    servers = faults.start_ensemble(context)
    survivor = servers.follower()
    cluster = start(context, {"high-availability.zookeeper.quorum": survivor.address}, servers)
    change_leader_around(servers, survivor, cluster.healthy)
    equal(cluster.events("started"), [0], "starts of the job")

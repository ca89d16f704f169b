"""HBase with two masters and two region servers, which abort when they lose their sessions."""

from ..ensemble import Ensemble, free_port
from ..harness import Context, equal, test
from . import faults, hadoop
from .jvm import Driver, wait
from .process import Process
from .records import Records

ARTIFACTS = (
    "org.apache.hbase:hbase-server:2.6.4-hadoop3",
    "ch.qos.reload4j:reload4j:1.2.22",
    # HBase's own version of Hadoop does not run on Java 25.
    *(f"org.apache.hadoop:hadoop-{part}:{hadoop.VERSION}" for part in ("common", "auth")),
)
LIMIT_S = 3000


class Cluster:
    """HBase on the local file system, under a load of puts. Its processes are known by their ports."""

    def __init__(self, context: Context, **ensemble: object) -> None:
        self.context = context
        self._jvm = hadoop.install(context, "hbase", "HBaseDriver", *ARTIFACTS)
        self.servers = faults.start_ensemble(context, **ensemble)
        hadoop.write_site(context, "hbase-site.xml", settings(context, self.servers))
        self.masters = dict(self._start("master", "master.HMaster", number) for number in (1, 2))
        self.region_servers = dict(
            self._start("regionserver", "regionserver.HRegionServer", number) for number in (1, 2)
        )
        self.driver = Driver(self._jvm, "HBaseDriver")
        self.active = hadoop.active(self.driver, self.masters, self.processes)
        self._wait_members()
        self.records = Records(context, self.driver)
        context.say(f"{self.masters[self.active]} is active")
        self.healthy("the start")

    def _start(self, role: str, main: str, number: int) -> tuple[str, Process]:
        port = str(free_port())
        arguments = [f"-Dhbase.{role}.port={port}", "start"]
        return port, self._jvm.start(f"{role} {number}", f"org.apache.hadoop.hbase.{main}", *arguments, heap_mb=512)

    @property
    def processes(self) -> list[Process]:
        """The processes that must be running."""
        return [*self.masters.values(), *self.region_servers.values()]

    def _wait_members(self) -> None:
        wanted = f"{sorted(map(int, self.masters))} {sorted(map(int, self.region_servers))}"
        wait(f"the master to list {wanted}", lambda: self.driver.attempt("members") == wanted, self.processes)

    def healthy(self, step: str) -> None:
        """Checks that the expected master alone is active, that it knows all servers, and that no row is lost."""
        equal(hadoop.active(self.driver, self.masters, self.processes), self.active, f"the active master ({step})")
        self._wait_members()
        # Puts do not involve the ensemble. This does: the master publishes the new location there for the clients.
        if len(self.region_servers) > 1:
            wait(f"hbase:meta to move ({step})", lambda: self.driver.attempt("move-meta"), self.processes)
        self.records.verify(step, self.processes)

    def lose(self, group: dict[str, Process], port: str) -> None:
        """Kills a master or a region server, and starts it again once HBase works without it."""
        victim = group.pop(port)
        victim.kill9()
        self.context.say(f"killed {victim}")
        if port == self.active:
            (self.active,) = self.masters
        self.healthy(f"killed {victim}")
        victim.start()
        group[port] = victim
        self.context.say(f"started {victim}")
        self.healthy(f"started {victim}")


def settings(context: Context, servers: Ensemble) -> dict[str, object]:
    """Returns the contents of hbase-site.xml."""
    return {
        "hbase.cluster.distributed": "true",
        "hbase.zookeeper.quorum": servers.hosts,
        "zookeeper.session.timeout": hadoop.SESSION_TIMEOUT_MS,
        "hbase.rootdir": (context.directory / "hbase").as_uri(),
        "hbase.tmp.dir": context.directory / "tmp",
        "hbase.fs.tmp.dir": context.directory / "staging",
        # The local file system stands in for HDFS.
        "hbase.unsafe.stream.capability.enforce": "false",
        "hbase.wal.provider": "filesystem",
        "hbase.master.hostname": "localhost",
        "hbase.unsafe.regionserver.hostname": "localhost",
        "hbase.master.ipc.address": "127.0.0.1",
        "hbase.regionserver.ipc.address": "127.0.0.1",
        "hbase.master.info.port": -1,
        "hbase.regionserver.info.port": -1,
        "hbase.envvars.logging.disabled": "true",
        "hbase.regionserver.handler.count": 6,
        "hbase.master.wait.on.regionservers.mintostart": 1,
        # The client gives up early, because the test repeats what fails.
        "hbase.client.retries.number": 7,
    }


@test("products.hbase.faults", LIMIT_S, on_request=True)
def failures(context: Context) -> None:
    """one master is active and no row is lost through ensemble failures, a killed master and a killed region server"""
    cluster = Cluster(context)
    faults.ensemble_faults(cluster.servers, cluster.healthy)
    cluster.lose(cluster.masters, cluster.active)
    cluster.lose(cluster.region_servers, cluster.driver.ask("meta"))


@test("products.hbase.migration", LIMIT_S, on_request=True)
def migration(context: Context) -> None:
    """three ZooKeeper servers are replaced by Quorate and back under HBase, which loses no row and no session"""
    cluster = Cluster(context, kinds=("java",))
    faults.live_migration(cluster.servers, cluster.healthy, "/hbase")

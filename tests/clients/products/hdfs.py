"""HDFS with two NameNodes, whose failover controllers (ZKFC) elect the active one."""

import re
import shutil
from collections.abc import Mapping, Sequence

from .. import wire
from ..ensemble import Ensemble, four_letter, free_port
from ..harness import Context, check, equal, test
from ..logins import PROVIDER, jaas
from . import faults, hadoop
from .jvm import Driver, Jvm, wait
from .process import Process
from .records import Records

ARTIFACTS = [f"org.apache.hadoop:hadoop-{name}:{hadoop.VERSION}" for name in ("common", "hdfs", "hdfs-client")]
LIMIT_S = 3000

NAMENODE = "org.apache.hadoop.hdfs.server.namenode.NameNode"
CONTROLLER = "org.apache.hadoop.hdfs.tools.DFSZKFailoverController"
DATANODE = "org.apache.hadoop.hdfs.server.datanode.DataNode"
NAMES = ("nn1", "nn2")
LOCK = "/hadoop-ha/cluster/ActiveStandbyElectorLock"
NO_AUTH = -102


class Cluster:
    """Two NameNodes with a shared directory of edits, their controllers and a DataNode, under a load of new files."""

    def __init__(self, context: Context, jvm: Jvm, servers: Ensemble, security: Mapping[str, object]) -> None:
        self.context = context
        self.servers = servers
        # The defaults of HDFS override core-site.xml, and some parts of Hadoop read no other file.
        site = settings(context, servers) | dict(security)
        for file in ("core-site.xml", "hdfs-site.xml"):
            hadoop.write_site(context, file, site)
        jvm.run(NAMENODE, "-Ddfs.ha.namenode.id=nn1", "-format", "-nonInteractive")
        # This is what `-bootstrapStandby` does, without the need to start one NameNode before the other.
        shutil.copytree(context.directory / "nn1", context.directory / "nn2")
        self.namenodes = {name: jvm.start(name, NAMENODE, f"-Ddfs.ha.namenode.id={name}") for name in NAMES}
        self._datanode = jvm.start("datanode", DATANODE)
        jvm.run(CONTROLLER, "-Ddfs.ha.namenode.id=nn1", "-formatZK", "-nonInteractive")
        self.controllers = {
            name: jvm.start(f"zkfc of {name}", CONTROLLER, f"-Ddfs.ha.namenode.id={name}") for name in NAMES
        }
        self._driver = Driver(jvm, "HdfsDriver")
        self.active = hadoop.active(self._driver, NAMES, self.processes)
        context.say(f"{self.active} is active")
        self._records = Records(context, self._driver)
        self.healthy("the start")

    @property
    def processes(self) -> list[Process]:
        """The processes that must be running."""
        return [*self.namenodes.values(), *self.controllers.values(), self._datanode]

    def candidates(self) -> set[str]:
        """Waits until every controller with a running NameNode watches the lock, and returns their sessions."""

        def probe() -> set[str] | None:
            watches = "".join(four_letter(server.client_port, "wchp") or "" for server in self.servers.servers)
            sessions = set("".join(re.findall(rf"{LOCK}\n((?:\t0x\w+\n)+)", watches)).split())
            return sessions if len(sessions) == len(self.namenodes.keys() & self.controllers.keys()) else None

        return wait("the controllers to watch the lock", probe, self.processes)

    def healthy(self, step: str) -> None:
        """Checks that the expected NameNode alone is active, and that no file is lost."""
        self.candidates()
        self._records.verify(step, self.processes)
        equal(hadoop.active(self._driver, self.namenodes, self.processes), self.active, f"the active NameNode ({step})")

    def lose_active(self, *groups: dict[str, Process]) -> None:
        """Kills the active side's process in each group, and starts them again once the other side has taken over."""
        name = self.active
        victims = [group.pop(name) for group in groups]
        for victim in victims:
            victim.kill9()
        step = f"killed {' and '.join(map(str, victims))}"
        self.context.say(step)
        (self.active,) = set(NAMES) - {name}
        hadoop.active(self._driver, self.namenodes, self.processes, expected=self.active)
        self.healthy(step)
        for group, victim in zip(groups, victims, strict=True):
            victim.start()
            group[name] = victim
        self.context.say(f"started {' and '.join(map(str, victims))}")
        self.healthy(f"{name} is back")

    def survive_failures(self) -> None:
        """Goes through the failures of the ensemble, and then through those of HDFS itself."""
        sessions = self.candidates()
        faults.ensemble_faults(self.servers, self.healthy)
        equal(self.candidates(), sessions, "the controllers' sessions after the failures of the ensemble")
        # The controller notices, and gives up its lock.
        self.lose_active(self.namenodes)
        # The session expires, and the other controller must demote a NameNode that is still active.
        self.lose_active(self.controllers)


def settings(context: Context, servers: Ensemble) -> dict[str, object]:
    """Returns the configuration of all processes."""
    directory = context.directory
    (directory / "edits").mkdir()
    # The daemons need these directories to start, and the jars in Maven have no web pages.
    for application in ("hdfs", "datanode", "static"):
        (hadoop.configuration(context) / "webapps" / application).mkdir(parents=True)
    site: dict[str, object] = {
        "fs.defaultFS": "hdfs://cluster",
        "hadoop.tmp.dir": directory / "tmp",
        "ha.zookeeper.quorum": servers.hosts,
        "ha.zookeeper.session-timeout.ms": hadoop.SESSION_TIMEOUT_MS,
        "dfs.nameservices": "cluster",
        "dfs.ha.namenodes.cluster": ",".join(NAMES),
        "dfs.ha.automatic-failover.enabled": "true",
        "dfs.ha.fencing.methods": "shell(/bin/true)",
        # A NameNode that is only slow must be demoted, because the method above does not stop it.
        "ha.failover-controller.graceful-fence.rpc-timeout.ms": 60_000,
        "dfs.namenode.shared.edits.dir": (directory / "edits").as_uri(),
        "dfs.namenode.safemode.extension": 0,
        "dfs.replication": 1,
        "dfs.datanode.data.dir": (directory / "blocks").as_uri(),
        "dfs.datanode.hostname": "localhost",
        "dfs.client.failover.proxy.provider.cluster": (
            "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider"
        ),
        "dfs.client.failover.sleep.max.millis": 2000,
    }
    for key in ("address", "ipc.address", "http.address"):
        site[f"dfs.datanode.{key}"] = f"127.0.0.1:{free_port()}"
    for name in NAMES:
        site[f"dfs.namenode.rpc-address.cluster.{name}"] = f"localhost:{free_port()}"
        site[f"dfs.namenode.http-address.cluster.{name}"] = f"localhost:{free_port()}"
        site[f"dfs.namenode.name.dir.cluster.{name}"] = (directory / name).as_uri()
        site[f"dfs.ha.zkfc.port.cluster.{name}"] = free_port()
    return site


def install(context: Context, options: Sequence[str] = ()) -> Jvm:
    """Returns the JVM of all processes."""
    jvm = hadoop.install(context, "hdfs", "HdfsDriver", *ARTIFACTS)
    jvm.options += options
    return jvm


@test("products.hdfs", LIMIT_S, on_request=True)
def failures(context: Context) -> None:
    """one NameNode is active and no file is lost through ensemble failures, a killed NameNode and a killed ZKFC"""
    jvm = install(context)
    Cluster(context, jvm, faults.start_ensemble(context), {}).survive_failures()


@test("logins.kerberos.hdfs", LIMIT_S, on_request=True)
def kerberos(context: Context) -> None:
    """as products.hdfs, with Kerberos in HDFS and towards the ensemble; needs a build with `--features kerberos`"""
    # That module imports this package.
    from ..tickets import REALM, Kdc

    kdc = Kdc(context, hdfs="hdfs/localhost", http="HTTP/localhost", server="zookeeper/localhost")
    client = jaas(context, "client.conf", kdc.section("Client", "hdfs", "hdfs/localhost"))
    server = jaas(context, "server.conf", kdc.section("Server", "server", "zookeeper/localhost"))
    jvm = install(
        context, [f"-Djava.security.krb5.conf={kdc.configuration}", f"-Djava.security.auth.login.config={client}"]
    )
    authentication = {
        "authProvider.1": PROVIDER,
        "java.security.auth.login.config": server,
        "java.security.krb5.conf": kdc.configuration,
        "kerberos.removeHostFromPrincipal": "true",
        "kerberos.removeRealmFromPrincipal": "true",
    }
    servers = faults.start_ensemble(context, **authentication)
    security: dict[str, object] = {
        "hadoop.security.authentication": "kerberos",
        "ha.zookeeper.quorum": servers.hosts.replace("127.0.0.1", "localhost"),
        "ha.zookeeper.acl": "sasl:hdfs:cdrwa",
        "dfs.web.authentication.kerberos.principal": f"HTTP/localhost@{REALM}",
        "dfs.web.authentication.kerberos.keytab": kdc.keytab("http"),
        "dfs.block.access.token.enable": "true",
        "dfs.data.transfer.protection": "authentication",
        # Otherwise the DataNode insists on HTTPS or privileged ports.
        "ignore.secure.ports.for.testing": "true",
    }
    for daemon in ("namenode", "datanode"):
        security[f"dfs.{daemon}.kerberos.principal"] = f"hdfs/localhost@{REALM}"
        security[f"dfs.{daemon}.keytab.file"] = kdc.keytab("hdfs")
    Cluster(context, jvm, servers, security).survive_failures()
    with wire.Client(servers.leader().client_port, timeout_s=60) as anonymous:
        equal(anonymous.call(wire.GET_DATA, wire.read(LOCK)).err, NO_AUTH, "reading the lock without a ticket")
        anonymous.close()
    check(f"for zookeeper/localhost@{REALM}" in (kdc.home / "kdc.log").read_text(), "no ticket for the ensemble")

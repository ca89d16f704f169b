"""Kafka in ZooKeeper mode: three brokers under a producer with `acks=all`, while topics and ACLs change."""

import json
from collections.abc import Mapping, Sequence

from .. import logins, tls, wire
from ..ensemble import Ensemble, free_port
from ..harness import Context, check, equal, test
from ..mixed import GET_ACL
from . import faults
from .jvm import Driver, Jvm, wait, write_properties

ARTIFACTS = ("org.apache.kafka:kafka_2.13:3.9.2", "org.slf4j:slf4j-reload4j:1.7.36")
LIMIT_S = 3600
ROOT = "/kafka"
NO_AUTH = -102

LOGGING = {
    "log4j.rootLogger": "INFO, out",
    "log4j.appender.out": "org.apache.log4j.ConsoleAppender",
    "log4j.appender.out.layout": "org.apache.log4j.PatternLayout",
    "log4j.appender.out.layout.ConversionPattern": "%d{HH:mm:ss.SSS} %p %c{1} %m%n",
    "log4j.logger.state.change.logger": "WARN",
    "log4j.logger.kafka.log": "WARN",
}
# Few threads and small files, and timeouts that tolerate a busy machine.
COMMON = {
    "num.network.threads": 1,
    "num.io.threads": 4,
    "background.threads": 2,
    "log.cleaner.enable": "false",
    "log.index.size.max.bytes": 65536,
    "auto.create.topics.enable": "false",
    "allow.everyone.if.no.acl.found": "true",
    "zookeeper.session.timeout.ms": 30_000,
    "zookeeper.connection.timeout.ms": 120_000,
    "broker.session.timeout.ms": 30_000,
    "initial.broker.registration.timeout.ms": 240_000,
}
KRAFT_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
KRAFT_CONTROLLER = 100
# Values of the metric ZkMigrationState.
DUAL_WRITE, MIGRATED = 1, 3


class Node:
    """A broker, or a KRaft controller."""

    def __init__(self, jvm: Jvm, number: int, settings: Mapping[str, object], options: Sequence[str] = ()) -> None:
        self.number = number
        self.file = jvm.context.directory / f"node-{number}.properties"
        self.settings = {**COMMON, "log.dirs": jvm.context.directory / f"node-{number}", **settings}
        write_properties(self.file, self.settings)
        self._jvm = jvm
        self._options = options

    def __str__(self) -> str:
        return f"node {self.number}"

    def start(self) -> None:
        self._metrics = Driver(self._jvm, "KafkaNode", self.file, name=str(self), options=self._options)
        self.process = self._metrics.process
        self._jvm.context.cleanup(self.process.kill_if_running)

    def restart(self, changes: Mapping[str, object]) -> None:
        """Restarts it with changed settings; None removes one."""
        self.process.stop()
        self.settings = {key: value for key, value in {**self.settings, **changes}.items() if value is not None}
        write_properties(self.file, self.settings)
        self.process.start()

    def metric(self, name: str, attribute: str = "Value") -> int | None:
        """Returns the sum of the metrics with that name, or None if it has none."""
        answer = self._metrics.attempt(f"kafka.*:name={name},*", attribute)
        return int(answer) if answer else None

    def wait_running(self) -> None:
        running = 3
        wait(f"{self} to run", lambda: self.metric("BrokerState") == running, [self.process])


class Cluster:
    """Three brokers and the client that keeps them under load."""

    def __init__(
        self,
        context: Context,
        servers: Ensemble,
        settings: Mapping[str, object] | None = None,
        options: Sequence[str] = (),
    ) -> None:
        self.context = context
        self.servers = servers
        logging = write_properties(context.directory / "log4j.properties", LOGGING)
        self.jvm = Jvm.from_maven(context, "kafka", *ARTIFACTS, options=[f"-Dlog4j.configuration={logging.as_uri()}"])
        self.jvm.compile("KafkaNode.java", "KafkaDriver.java")
        addresses = {number: f"127.0.0.1:{free_port()}" for number in (1, 2, 3)}
        shared = {
            "zookeeper.connect": servers.hosts + ROOT,
            "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
            **(settings or {}),
        }
        self.brokers = [
            Node(self.jvm, number, {"broker.id": number, "listeners": f"PLAINTEXT://{address}", **shared}, options)
            for number, address in addresses.items()
        ]
        # The nodes that should be running.
        self.live = list(self.brokers)
        for broker in self.brokers:
            broker.start()
        for broker in self.brokers:
            broker.wait_running()
        self.driver = Driver(self.jvm, "KafkaDriver", ",".join(addresses.values()))
        self.driver.ask("start")
        self.healthy("the start")

    def read(self, path: str) -> wire.Reply:
        """Reads a znode below Kafka's chroot, as an anonymous client."""
        return self.call(wire.GET_DATA, wire.read(ROOT + path))

    def call(self, operation: int, body: bytes) -> wire.Reply:
        with wire.Client(self.servers.leader().client_port) as client:
            reply = client.call(operation, body)
            client.close()
        return reply

    def controller(self) -> Node:
        """Waits for the node that ZooKeeper names as the controller to be active, and checks that no other is."""

        def probe() -> Node | None:
            active = [node for node in self.live if node.metric("ActiveControllerCount")]
            check(len(active) <= 1, f"several active controllers: {', '.join(map(str, active))}")
            reply = self.read("/controller")
            named = json.loads(reply.data())["brokerid"] if reply.err == 0 else None
            return next((node for node in active if node.number == named), None)

        return wait("an active controller", probe, [node.process for node in self.live])

    def serves(self) -> str:
        """Checks that every running broker acts on changes and that records are acknowledged; returns their number."""
        self.driver.ask("change", *(broker.number for broker in self.brokers if broker in self.live))
        return self.driver.ask("progress")

    def healthy(self, step: str) -> None:
        controller = self.controller()
        acknowledged = self.serves()
        equal(self.controller().number, controller.number, f"the controller after {step}")
        self.context.say(f"  {controller} is the controller; {acknowledged} records acknowledged")

    def kill_controller(self) -> None:
        """Kills the controller, and starts it again once another has taken over."""
        victim = self.controller()
        epoch = int(self.read("/controller_epoch").data())
        victim.process.kill9()
        self.live.remove(victim)
        self.context.say(f"killed {victim}, the controller")
        self.healthy("its failover")
        equal(int(self.read("/controller_epoch").data()), epoch + 1, "the controller's epoch")
        victim.process.start()
        victim.wait_running()
        self.live.append(victim)
        self.driver.ask("in-sync")
        self.healthy(f"the return of {victim}")

    def restart_brokers(self, changes: Mapping[str, object]) -> None:
        """Restarts the brokers in turn with changed settings, without a break in the load."""
        for broker in self.brokers:
            broker.restart(changes)
            broker.wait_running()
            self.driver.ask("in-sync")
            self.context.say(f"  restarted {broker}; {self.driver.ask('progress')} records acknowledged")

    def check_sessions(self) -> None:
        """No session has expired: neither a broker's own nor that of its authorizer, which has no ephemeral znode."""
        for broker in self.brokers:
            equal(broker.metric("ZooKeeperExpiresPerSec", "Count"), 0, f"expired sessions of {broker}")

    def check_protected(self, scheme: str, identity: str) -> None:
        """Kafka's znodes belong to that identity, and others cannot change them."""
        path = f"{ROOT}/brokers/topics/load"
        acl = self.call(GET_ACL, wire.text(path)).body
        check(wire.text(scheme) + wire.text(identity) in acl, f"{scheme}:{identity} is not in the ACL {acl!r}")
        equal(self.call(wire.SET_DATA, wire.set_data(path, b"")).err, NO_AUTH, "the error of an anonymous write")

    def survive_faults(self) -> None:
        controller = self.controller()
        faults.ensemble_faults(self.servers, self.healthy)
        equal(self.controller().number, controller.number, "the controller after the ensemble's failures")
        self.check_sessions()
        self.kill_controller()
        self.verify()

    def verify(self) -> None:
        self.context.say(f"all {self.driver.ask('verify')} acknowledged records are stored once, at their offsets")


@test("products.kafka.failover", LIMIT_S, on_request=True)
def failover(context: Context) -> None:
    """no record is lost through a killed ensemble leader, a rolling restart of the ensemble and a killed controller"""
    Cluster(context, faults.start_ensemble(context)).survive_faults()


@test("products.kafka.sasl", LIMIT_S, on_request=True)
def sasl(context: Context) -> None:
    """the same failures, with brokers that authenticate with SASL and protect their znodes with ACLs"""
    accounts = logins.jaas(context, "server.jaas", logins.CLIENTS)
    login = logins.jaas(context, "broker.jaas", f'Client {{ {logins.MODULE} username="bob" password="bobsecret"; }};\n')
    settings = {"authProvider.1": logins.PROVIDER, "java.security.auth.login.config": accounts}
    servers = faults.start_ensemble(context, **settings)
    cluster = Cluster(context, servers, {"zookeeper.set.acl": "true"}, [f"-Djava.security.auth.login.config={login}"])
    cluster.check_protected("sasl", "bob")
    cluster.survive_faults()


@test("products.kafka.tls", LIMIT_S, on_request=True)
def mutual_tls(context: Context) -> None:
    """the same failures, with brokers that connect with TLS and own their znodes through their certificate"""
    servers = context.ensemble(3, **faults.SETTINGS, secureClientPortAddress="127.0.0.1")
    ports = tls.secure(servers)
    servers.start()
    key_store = context.directory / "broker.pem"
    key_store.write_text("".join((tls.CERTIFICATES / name).read_text() for name in ("client.key", "client-alice.pem")))
    settings = {
        "zookeeper.connect": ",".join(f"localhost:{port}" for port in ports) + ROOT,
        "zookeeper.clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
        "zookeeper.ssl.client.enable": "true",
        "zookeeper.ssl.keystore.location": key_store,
        "zookeeper.ssl.truststore.location": tls.CERTIFICATES / "ca.pem",
        "zookeeper.set.acl": "true",
    }
    cluster = Cluster(context, servers, settings)
    cluster.check_protected("x509", tls.ALICE)
    cluster.survive_faults()


@test("products.kafka.migration", LIMIT_S, on_request=True)
def migration(context: Context) -> None:
    """three ZooKeeper servers are replaced by Quorate and back under load; no record and no session is lost"""
    servers = faults.start_ensemble(context, kinds=("java",))
    cluster = Cluster(context, servers)
    faults.live_migration(servers, cluster.healthy, ROOT)
    cluster.check_sessions()
    cluster.verify()


@test("products.kafka.kraft", LIMIT_S, on_request=True)
def kraft(context: Context) -> None:
    """Kafka's migration to KRaft under load, with a killed ensemble leader while it writes to both"""
    servers = faults.start_ensemble(context)
    cluster = Cluster(context, servers, {"inter.broker.protocol.version": "3.9"})
    address = f"127.0.0.1:{free_port()}"
    migrating = {
        "zookeeper.metadata.migration.enable": "true",
        "controller.quorum.voters": f"{KRAFT_CONTROLLER}@{address}",
        "controller.listener.names": "CONTROLLER",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    }
    settings = {
        "process.roles": "controller",
        "node.id": KRAFT_CONTROLLER,
        "listeners": f"CONTROLLER://{address}",
        "inter.broker.listener.name": "PLAINTEXT",
        "zookeeper.connect": servers.hosts + ROOT,
        "authorizer.class.name": KRAFT_AUTHORIZER,
        "super.users": "User:ANONYMOUS",
    }
    controller = Node(cluster.jvm, KRAFT_CONTROLLER, settings | migrating)
    cluster_id = json.loads(cluster.read("/cluster/id").data())["id"]
    cluster.jvm.run("kafka.tools.StorageTool", "format", f"--cluster-id={cluster_id}", "--config", controller.file)
    controller.start()

    def reach(state: int) -> None:
        wait(f"migration state {state}", lambda: controller.metric("ZkMigrationState") == state, [controller.process])

    context.say("enables the migration on the brokers")
    cluster.restart_brokers(migrating)
    reach(DUAL_WRITE)
    cluster.live.append(controller)
    context.say("the metadata is copied, and the KRaft controller writes to both")
    cluster.healthy("the copy")
    faults.kill_leader(servers, cluster.healthy)

    context.say("moves the brokers to KRaft")
    without_zookeeper = {"zookeeper.connect": None, "zookeeper.metadata.migration.enable": None}
    # `node.id` defaults to `broker.id`.
    role = {"process.roles": "broker", "authorizer.class.name": KRAFT_AUTHORIZER, "inter.broker.protocol.version": None}
    cluster.restart_brokers(without_zookeeper | role)
    # The session that once owned /controller has ended, and must not have taken its persistent successor along.
    equal(faults.ephemerals(servers, ROOT), {}, "ephemeral znodes")
    equal(cluster.controller().number, KRAFT_CONTROLLER, "the controller that ZooKeeper names")
    cluster.driver.ask("create", "late")
    wait("a new topic to be written to ZooKeeper", lambda: cluster.read("/brokers/topics/late").err == 0)

    context.say("finalises the migration and stops the ensemble")
    controller.restart(without_zookeeper)
    reach(MIGRATED)
    equal(servers.close(), [], "complaints about the servers")
    cluster.serves()
    cluster.verify()

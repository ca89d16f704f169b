"""Spark's standalone masters: one leads, and ZooKeeper has what the next one must know of the cluster."""

from __future__ import annotations

import json
import urllib.request
from pathlib import Path

from ..ensemble import NO_HOLD, free_port
from ..failover import change_leader_around
from ..harness import Context, Failure, check, equal, test, until
from .packages import INSTALL_LIMIT_S, pypi
from .process import Process

# A master waits that long (60 s by default) for the workers that it has read of; they answer sooner.
PATIENCE_S = 120.0


class Daemon:
    """A master or a worker, and the page on which it tells its state."""

    def __init__(
        self, context: Context, name: str, installed: Path, kind: str, options: dict[str, str], *words: str
    ) -> None:
        self.name = name
        self._page = free_port()
        (home,) = installed.glob("lib/python*/site-packages/pyspark")
        # `spark-class` becomes the Java process that it has found the options of.
        command = [str(home / "bin/spark-class"), f"org.apache.spark.deploy.{kind}.{kind.capitalize()}"]
        environment = {
            "SPARK_HOME": str(home),
            "SPARK_LOCAL_IP": "127.0.0.1",
            "SPARK_DAEMON_MEMORY": "256m",
            "SPARK_DAEMON_JAVA_OPTS": " ".join(
                ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", *(f"-D{key}={value}" for key, value in options.items())]
            ),
        }
        page = ["--host", "127.0.0.1", "--webui-port", str(self._page)]
        self.process = Process(context, name, [*command, *page, *words], environment=environment)

    def __str__(self) -> str:
        return self.name

    def state(self) -> dict[str, object]:
        """What its page says, nothing while there is none."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self._page}/json/", timeout=10) as answer:
                return json.load(answer)
        except OSError:
            return {}


class Master(Daemon):
    """A master that asks ZooKeeper whether it leads."""

    def __init__(self, context: Context, name: str, installed: Path, hosts: str) -> None:
        self.port = free_port()
        options = {
            "spark.deploy.recoveryMode": "ZOOKEEPER",
            "spark.deploy.zookeeper.url": hosts,
            "spark.deploy.zookeeper.dir": "/spark",
        }
        super().__init__(context, name, installed, "master", options, "--port", str(self.port))

    @property
    def status(self) -> object:
        """`ALIVE` for the one that leads, `STANDBY` for the others."""
        return self.state().get("status")

    def workers(self) -> list[str]:
        """The workers that it can use."""
        return [worker["id"] for worker in self.state().get("workers", []) if worker["state"] == "ALIVE"]


def leading(masters: list[Master], worker: str | None = None) -> Master:
    """The one master that leads, once it knows the worker and the other stands by."""
    seen: list[object] = []

    def probe() -> Master | None:
        for master in masters:
            master.process.check_running()
        seen[:] = [master.status for master in masters]
        if sorted(map(str, seen)) != ["ALIVE", "STANDBY"]:
            return None
        leader = masters[seen.index("ALIVE")]
        return leader if worker is None or worker in leader.workers() else None

    try:
        return until("one master to lead", probe, PATIENCE_S)
    except Failure as error:
        raise Failure(f"{error}; the masters are {seen}, wanted is {worker}") from None


@test("products.spark", INSTALL_LIMIT_S, on_request=True)
def spark(context: Context) -> None:
    """one of two masters leads; after a killed leader, and after its own death, the other one knows the worker"""
    installed = pypi(context, "spark", "pyspark==4.3.0")
    # Spark asks for a minute, for which a dead master would go on leading.
    servers = context.serving(maxSessionTimeout=10_000, **NO_HOLD)
    masters = [Master(context, name, installed, servers.hosts) for name in ("one", "two")]
    leader = leading(masters)
    context.say(f"{leader} leads")
    hosts = ",".join(f"127.0.0.1:{master.port}" for master in masters)
    directory = context.directory / "work"
    Daemon(
        context,
        "worker",
        installed,
        "worker",
        {},
        "--cores",
        "1",
        "--memory",
        "512M",
        "--work-dir",
        str(directory),
        f"spark://{hosts}",
    )
    (worker,) = until("the worker to be known", leader.workers, PATIENCE_S)

    victim = servers.leader()
    victim.kill9()
    context.say(f"killed {victim}, the leader")
    # Every client loses its connection then, and a master that leads ends itself: whoever runs it has to start it again.
    until(f"{leader} to end itself", lambda: not leader.process.running)
    leader.process.start()
    leader = leading(masters, worker)
    context.say(f"{leader} leads and knows the worker")
    victim.start()
    servers.wait_serving()

    other = next(master for master in masters if master is not leader)
    leader.process.kill9()
    context.say(f"killed {leader}")
    until(
        f"{other} to lead and to know the worker",
        lambda: other.status == "ALIVE" and worker in other.workers(),
        PATIENCE_S,
    )
    leader.process.start()
    equal(leading(masters, worker), other, "who leads when the old master is back")
    check(other.workers() == [worker], f"workers: {other.workers()}")


@test("products.spark.seamless", INSTALL_LIMIT_S, on_request=True)
def seamless(context: Context) -> None:
    """with seamless failover, the leading master lives through a transfer and a killed leader"""
    installed = pypi(context, "spark", "pyspark==4.3.0")
    servers = context.serving(maxSessionTimeout=10_000)
    survivor = servers.follower()
    masters = [Master(context, name, installed, survivor.address) for name in ("one", "two")]
    leader = leading(masters)
    change_leader_around(servers, survivor, lambda step: equal(leading(masters), leader, f"who leads after {step}"))

"""YARN with two resource managers, which elect the active one and keep their applications in the ensemble."""

import os
import signal

from ..ensemble import Ensemble, free_port
from ..harness import Context, test
from . import faults, hadoop
from .jvm import Driver, wait
from .records import Records

ARTIFACTS = [
    f"org.apache.hadoop:hadoop-{name}:{hadoop.VERSION}"
    for name in ("common", "yarn-server-resourcemanager", "yarn-server-timelineservice", "yarn-client")
]
LIMIT_S = 3000

PACKAGE = "org.apache.hadoop.yarn.server.resourcemanager"
NAMES = ("rm1", "rm2")
SCHEDULER = {"yarn.scheduler.capacity.root.queues": "default", "yarn.scheduler.capacity.root.default.capacity": 100}


def settings(context: Context, servers: Ensemble) -> dict[str, object]:
    """Returns the contents of yarn-site.xml."""
    manager: dict[str, object] = {
        "ha.enabled": "true",
        "ha.rm-ids": ",".join(NAMES),
        "cluster-id": "cluster",
        "recovery.enabled": "true",
        "store.class": f"{PACKAGE}.recovery.ZKRMStateStore",
        "zk-address": servers.hosts,
        # The test compares all applications, so none may be forgotten.
        "max-completed-applications": 10_000,
    }
    for name in NAMES:
        manager[f"hostname.{name}"] = "127.0.0.1"
        for service in ("", "scheduler.", "resource-tracker.", "admin.", "webapp."):
            manager[f"{service}address.{name}"] = f"127.0.0.1:{free_port()}"
    return {
        "hadoop.tmp.dir": context.directory / "tmp",
        "hadoop.zk.address": servers.hosts,
        "hadoop.zk.timeout-ms": hadoop.SESSION_TIMEOUT_MS,
        # Clients must give up on a paused manager.
        "ipc.client.rpc-timeout.ms": 30_000,
        "yarn.client.failover-sleep-base-ms": 500,
        "yarn.client.failover-sleep-max-ms": 2000,
        **{f"yarn.resourcemanager.{key}": value for key, value in manager.items()},
    }


@test("products.yarn", LIMIT_S, on_request=True)
def failures(context: Context) -> None:
    """one resource manager is active and no application is lost through ensemble failures, its pause and its death"""
    jvm = hadoop.install(context, "yarn", "YarnDriver", *ARTIFACTS)
    servers = faults.start_ensemble(context)
    hadoop.write_site(context, "core-site.xml", {})
    hadoop.write_site(context, "yarn-site.xml", settings(context, servers))
    hadoop.write_site(context, "capacity-scheduler.xml", SCHEDULER)
    managers = {
        name: jvm.start(name, f"{PACKAGE}.ResourceManager", f"-Dyarn.resourcemanager.ha.id={name}", heap_mb=384)
        for name in NAMES
    }
    driver = Driver(jvm, "YarnDriver")
    hadoop.active(driver, managers, managers.values())
    records = Records(context, driver)

    def healthy(step: str) -> str:
        records.verify(step, managers.values())
        # Either may be active: a manager steps down when it repeats a write whose reply was lost, and that fails.
        active = hadoop.active(driver, managers, managers.values())
        context.say(f"  {active} is active")
        return active

    healthy("the start")
    faults.ensemble_faults(servers, healthy)

    # The paused manager wakes up believing that it is active, and must step down without changing anything.
    name = hadoop.active(driver, managers, managers.values())
    paused = managers.pop(name)
    os.kill(paused.pid, signal.SIGSTOP)
    context.say(f"paused {paused}")
    try:
        successor = healthy(f"paused {paused}")
    finally:
        os.kill(paused.pid, signal.SIGCONT)
    context.say(f"resumed {paused}")
    wait(f"{paused} to step down", lambda: driver.attempt("state", name) == "standby", [paused])
    managers[name] = paused
    hadoop.active(driver, managers, managers.values(), expected=successor)

    # The next manager loads everything from the ensemble, so it shows any damage that the paused one did.
    name = healthy(f"resumed {paused}")
    victim = managers.pop(name)
    victim.kill9()
    context.say(f"killed {victim}")
    healthy(f"killed {victim}")
    victim.start()
    managers[name] = victim
    context.say(f"started {victim}")
    healthy(f"started {victim}")

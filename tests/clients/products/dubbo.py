"""Dubbo with two providers, which a consumer finds through the ensemble."""

import socket

from ..ensemble import four_letter, free_port
from ..harness import Context, check, equal, test
from . import faults
from .jvm import Driver, Jvm, wait
from .records import Records

ARTIFACTS = (
    "org.apache.dubbo:dubbo:3.3.7",
    "org.apache.curator:curator-x-discovery:5.9.0",
    "org.apache.curator:curator-recipes:5.9.0",
    "org.slf4j:slf4j-simple:1.7.36",
)
LIMIT_S = 3000

# Told to listen on `localhost` or 127.0.0.1, Dubbo listens on all interfaces. It accepts another name for loopback.
HOST = "provider.test"


@test("products.dubbo", LIMIT_S, on_request=True)
def failures(context: Context) -> None:
    """no call fails through ensemble failures, and the consumer follows providers that die, return and restart"""
    jvm = Jvm.from_maven(context, "dubbo", *ARTIFACTS)
    jvm.compile("Records.java", "DubboDriver.java", "DubboProvider.java")
    hosts = context.directory / "hosts"
    hosts.write_text(f"127.0.0.1 localhost {HOST} {socket.gethostname()}\n")
    jvm.options += [
        f"-Djdk.net.hosts.file={hosts}",
        f"-Duser.home={context.directory}",
        "-Ddubbo.application.logger=slf4j",
        "-Ddubbo.application.qos-enable=false",
        # Dubbo would probe the machine's other addresses, and warns on every call when it has none.
        "-Ddubbo.network.interface.ignored=.*",
        "-Dorg.slf4j.simpleLogger.log.org.apache.dubbo.common.utils.NetUtils=error",
    ]
    servers = faults.start_ensemble(context)
    first, *others = servers.hosts.split(",")
    registry = f"zookeeper://{first}?backup={','.join(others)}&session=30000&timeout=60000"
    ports = [str(free_port()) for _ in range(2)]
    providers = {port: jvm.start(f"provider {port}", "DubboProvider", registry, HOST, port) for port in ports}
    driver = Driver(jvm, "DubboDriver", registry)
    records = Records(context, driver, pause_ms=100)

    def healthy(step: str) -> None:
        wanted = ",".join(sorted(providers))
        wait(f"the consumer to know exactly {wanted}", lambda: driver.attempt("known") == wanted, providers.values())
        wait(f"calls to reach {wanted}", lambda: driver.attempt("reached") == wanted, providers.values())
        records.verify(step, providers.values())

    def registered() -> set[int]:
        return set(faults.ephemerals(servers, "/services").values())

    def alive(session: int) -> bool:
        return hex(session) in wait("the leader's sessions", lambda: four_letter(servers.leader().client_port, "dump"))

    healthy("the start")
    failed, sessions = records.failed, registered()
    equal(len(sessions), len(providers), "the number of registered providers")
    faults.ensemble_faults(servers, healthy)
    equal(registered(), sessions, "the providers' sessions after the failures of the ensemble")

    victim = providers.pop(ports[0])
    victim.kill9()
    context.say(f"killed {victim}")
    healthy(f"killed {victim}")
    victim.start()
    providers[ports[0]] = victim
    context.say(f"started {victim}")
    healthy(f"started {victim}")

    # The new process replaces the ephemeral znodes of the old one, and must keep them when the old session expires.
    sessions = registered()
    check(all(map(alive, sessions)), "`dump` does not list the providers' sessions")
    victim.kill9()
    victim.start()
    context.say(f"killed {victim} and started it at once")
    wait("its new registration", lambda: len(now := registered()) == 2 and now != sessions, providers.values())
    (old,) = sessions - registered()
    context.say(f"it registered {'before' if alive(old) else 'only after'} its old session expired")
    wait("its old session to expire", lambda: not alive(old))
    equal(len(registered()), len(providers), "the number of registered providers after the old session expired")
    healthy(f"restarted {victim}")
    equal(records.failed, failed, "the number of failed calls")

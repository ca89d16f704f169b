"""Helix with two controllers and three participants, which exchange all their messages through the ensemble."""

from ..harness import Context, equal, test
from . import faults
from .jvm import Driver, Jvm, wait
from .process import Process
from .records import Records

ARTIFACT = "org.apache.helix:helix-core:2.0.1"
LIMIT_S = 3000

CLUSTER = "cluster"
# A participant is named by a host and a port, on which it does not listen.
PARTICIPANTS = ("localhost_1", "localhost_2", "localhost_3")


@test("products.helix", LIMIT_S, on_request=True)
def failures(context: Context) -> None:
    """each partition has one master through ensemble failures, a killed controller and a killed participant"""
    jvm = Jvm.from_maven(context, "helix", ARTIFACT, options=["-Dlog4j2.level=WARN", "-Dzk.session.timeout=30000"])
    jvm.compile("Records.java", "HelixDriver.java")
    servers = faults.start_ensemble(context)
    driver = Driver(jvm, "HelixDriver", servers.hosts, CLUSTER)
    driver.ask("create", *PARTICIPANTS)

    def start(name: str, main: str, *arguments: str) -> Process:
        return jvm.start(name, f"org.apache.helix.{main}", "--zkSvr", servers.hosts, "--cluster", CLUSTER, *arguments)

    controllers = {
        name: start(name, "controller.HelixControllerMain", "--controllerName", name)
        for name in ("controller1", "controller2")
    }
    participants = {}
    for name in PARTICIPANTS:
        host, port = name.split("_")
        arguments = ["--host", host, "--port", port, "--stateModelType", "MasterSlave"]
        participants[name] = start(name, "examples.ExampleProcess", *arguments)

    def processes() -> list[Process]:
        return [*controllers.values(), *participants.values()]

    def elected() -> str:
        return wait("a controller", lambda: (name := driver.attempt("leader")) in controllers and name, processes())

    def healthy(step: str) -> None:
        # A new resource gets its masters only if the controller and every participant still receive their events.
        driver.ask("add-resource")
        wait(f"the ideal state ({step})", lambda: driver.attempt("settled", *participants) == "true", processes())
        equal(driver.ask("conflicts"), "[]", f"partitions that had two masters ({step})")
        equal(elected(), leader, f"the leading controller ({step})")
        records.verify(step, processes())

    leader = elected()
    records = Records(context, driver)
    healthy("the start")
    faults.ensemble_faults(servers, healthy)
    for group, name in ((controllers, leader), (participants, PARTICIPANTS[0])):
        victim = group.pop(name)
        victim.kill9()
        context.say(f"killed {victim}")
        leader = elected()
        healthy(f"killed {victim}")
        victim.start()
        group[name] = victim
        context.say(f"started {victim}")
        healthy(f"started {victim}")

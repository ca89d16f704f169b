"""What HBase, HDFS and YARN share: Hadoop's configuration files, and pairs of masters of which one is active."""

from collections.abc import Iterable, Mapping
from pathlib import Path
from xml.etree import ElementTree

from ..harness import Context, Failure, check
from .jvm import Driver, Jvm, wait, write_properties
from .process import Process

VERSION = "3.5.0"

# A dead master is replaced after this time. It must outlast an election of the ensemble on a busy machine.
SESSION_TIMEOUT_MS = 30_000

OPENED_PACKAGES = ("java.lang", "java.lang.reflect", "java.nio", "java.util", "sun.nio.ch", "jdk.internal.misc")

LOGGING = {
    "log4j.rootLogger": "INFO,console",
    "log4j.appender.console": "org.apache.log4j.ConsoleAppender",
    "log4j.appender.console.layout": "org.apache.log4j.PatternLayout",
    "log4j.appender.console.layout.ConversionPattern": "%d{HH:mm:ss.SSS} %p %c{1}: %m%n",
}


def install(context: Context, name: str, driver: str, *artifacts: str) -> Jvm:
    """Resolves the artifacts, compiles the driver, and puts the directory of `write_site` on the class path."""
    options = [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED_PACKAGES]
    jvm = Jvm.from_maven(context, name, *artifacts, options=options)
    jvm.compile("Records.java", f"{driver}.java")
    write_properties(configuration(context) / "log4j.properties", LOGGING)
    jvm.classpath = f"{configuration(context)}:{jvm.classpath}"
    return jvm


def configuration(context: Context) -> Path:
    """Returns the directory from which all processes read their configuration."""
    return context.directory / "conf"


def write_site(context: Context, name: str, settings: Mapping[str, object]) -> None:
    """Writes a configuration file such as `core-site.xml`."""
    root = ElementTree.Element("configuration")
    for key, value in settings.items():
        entry = ElementTree.SubElement(root, "property")
        ElementTree.SubElement(entry, "name").text = key
        ElementTree.SubElement(entry, "value").text = str(value)
    ElementTree.indent(root)
    ElementTree.ElementTree(root).write(configuration(context) / name)


def active(driver: Driver, masters: Iterable[str], processes: Iterable[Process], expected: str | None = None) -> str:
    """Waits until one of `masters` (`expected`, if given) is active and the others stand by, and returns it.

    Two active ones fail the test. The driver's command `state` asks a master itself, so the answer does not depend on
    what the ensemble stores.
    """
    names = list(masters)
    states: dict[str, str | None] = {}

    def probe() -> str | None:
        states.update({name: driver.attempt("state", name) for name in names})
        claimants = [name for name in names if states[name] == "active"]
        if len(claimants) > 1:
            # A failover between the two questions looks the same, unless the first master still says so afterwards.
            check(driver.attempt("state", claimants[0]) != "active", "two masters are active")
            return None
        settled = claimants and set(states.values()) <= {"active", "standby"}
        return claimants[0] if settled and expected in (None, claimants[0]) else None

    try:
        return wait("one active master", probe, processes)
    except Failure as error:
        raise Failure(f"{error}; the masters are {states}") from None

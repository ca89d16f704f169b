"""Class paths of artifacts from Maven Central, resolved once and kept in the target directory."""

import fcntl
import os
import shutil
import subprocess
from pathlib import Path

from .harness import check

# The release of the Java server, client and shell. The variable selects an older one, from 3.8 on.
ZOOKEEPER = os.environ.get("CLIENT_TESTS_ZOOKEEPER", "3.10.0")
POM = """<project><modelVersion>4.0.0</modelVersion>
<groupId>quorate</groupId><artifactId>tests</artifactId><version>0</version>
<dependencies>{}</dependencies></project>
"""
DEPENDENCY = "<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>{}</dependency>"
EXCLUSION = "<exclusion><groupId>{}</groupId><artifactId>{}</artifactId></exclusion>"


def classpath(name: str, *artifacts: str, exclude: tuple[str, ...] = ()) -> str:
    """Returns the class path of `group:artifact:version[:classifier]` and their dependencies, cached as `name`.

    `exclude` names dependencies to leave out, as `group:artifact`; either part may be `*`.
    """
    directory = Path(os.environ.get("CARGO_TARGET_DIR", "target")).resolve() / "clients-maven" / name
    directory.mkdir(parents=True, exist_ok=True)
    pom, result = directory / "pom.xml", directory / "classpath"
    text = POM.format("".join(dependency(artifact, exclude) for artifact in artifacts))
    with open(directory / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (result.exists() and pom.read_text() == text):
            if not shutil.which("mvn"):
                subprocess.run(["tests/clients/install", "maven"], check=True)
            result.unlink(missing_ok=True)
            pom.write_text(text)
            goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath"
            command = ["mvn", "--batch-mode", "--quiet", "--file", str(pom), goal, f"-Dmdep.outputFile={result}"]
            # Maven runs for seconds, which the optimising compiler would double.
            environment = {"MAVEN_OPTS": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC", **os.environ}
            done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
            check(done.returncode == 0, f"Maven cannot resolve {', '.join(artifacts)}:\n{done.stdout[-2000:]}")
    return result.read_text().strip()


def dependency(artifact: str, exclude: tuple[str, ...]) -> str:
    group, name, version, *classifier = artifact.split(":")
    details = "".join(f"<classifier>{c}</classifier>" for c in classifier)
    if exclude:
        details += f"<exclusions>{''.join(EXCLUSION.format(*other.split(':')) for other in exclude)}</exclusions>"
    return DEPENDENCY.format(group, name, version, details)


def zookeeper_classpath() -> str:
    """Returns the class path of a ZooKeeper server and client."""
    return classpath(
        f"zookeeper-{ZOOKEEPER}",
        f"org.apache.zookeeper:zookeeper:{ZOOKEEPER}",
        # ZooKeeper declares these as provided or optional.
        "io.netty:netty-handler:4.1.138.Final",
        "io.netty:netty-transport-classes-epoll:4.1.138.Final",
        "io.dropwizard.metrics:metrics-core:4.1.12.1",
        "org.xerial.snappy:snappy-java:1.1.10.5",
        "commons-cli:commons-cli:1.5.0",
        "org.slf4j:slf4j-simple:2.0.13",
        exclude=("ch.qos.logback:*",),
    )

"""ZooKeeper's own tests against our servers: see README.md."""

from __future__ import annotations

import os
import re
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from ..harness import Context, check, equal, test
from ..launcher import ISOLATED, server_command
from ..maven import classpath
from ..suites import LIMIT_S, run_to_end
from . import c_client

HERE = Path(__file__).resolve().parent
JAVASSIST = Path("/usr/share/java/javassist.jar")
JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
# ZooKeeper's tests and what they need besides ZooKeeper itself.
ARTIFACTS = (
    "org.apache.zookeeper:zookeeper:3.9.5",
    "org.apache.zookeeper:zookeeper:3.9.5:tests",
    "org.junit.jupiter:junit-jupiter:5.6.2",
    "org.junit.platform:junit-platform-launcher:1.6.2",
    "org.hamcrest:hamcrest-library:2.2",
    "org.mockito:mockito-core:4.9.0",
    "io.dropwizard.metrics:metrics-core:4.1.12.1",
    "org.xerial.snappy:snappy-java:1.1.10.5",
    "commons-cli:commons-cli:1.5.0",
    "org.apache.commons:commons-collections4:4.4",
    "org.eclipse.jetty:jetty-servlet:9.4.58.v20250814",
    "com.fasterxml.jackson.core:jackson-databind:2.15.2",
)


@dataclass
class JavaClass:
    """A class of tests, as release 3.9.5 has it."""

    # Below `org.apache.zookeeper`.
    name: str
    # How many must pass.
    tests: int
    # Methods that are not run, and why.
    left_out: dict[str, str] = field(default_factory=dict)
    # The method whose server is to refuse its configuration. In any other, a server that ends by itself is a failure.
    refused: str = ""
    # How many servers in each test are subclasses of ZooKeeper's, and so stay in the JVM.
    in_jvm: int = 0
    # Whether a full run leaves it out.
    on_request: bool = True
    # Whether it reads files that the tests jar lacks. They come from Debian's source package.
    needs_data: bool = False


BEANS = "reads JMX beans of the JVM that runs the test"
HOST_NAME = "connects to the machine's host name, which the isolated network lacks"
DELETED_LOGS = "deletes every log, after which Quorate waits for an operator (docs/differences.md)"
CLASSES = [
    JavaClass(
        "test.ReconfigTest",
        11,
        left_out={
            "testJMXBeanAfterRemoveAddOne": BEANS,
            "testJMXBeanAfterRoleChange": BEANS,
            "testUnspecifiedClientAddress": "calls ZooKeeper's parser and starts no server",
        },
    ),
    JavaClass("test.ReconfigExceptionTest", 6),
    JavaClass("test.ReconfigMisconfigTest", 1),
    JavaClass("server.quorum.ReconfigFailureCasesTest", 4),
    JavaClass("server.quorum.ReconfigLegacyTest", 3),
    JavaClass("server.quorum.ReconfigBackupTest", 3),
    JavaClass("server.quorum.ReconfigRollingRestartCompatibilityTest", 5),
    JavaClass("server.quorum.StandaloneDisabledTest", 2, refused="startObserver"),
    JavaClass("server.quorum.ReconfigDuringLeaderSyncTest", 2, in_jvm=1),
    JavaClass("server.quorum.ReconfigRecoveryTest", 6),
    JavaClass("test.QuorumZxidSyncTest", 1, left_out={"testLateLogs": DELETED_LOGS}, on_request=False),
    JavaClass(
        "test.ClientSSLTest",
        5,
        left_out={
            "testClientServerSSL_positive": HOST_NAME,
            "testClientServerSSL_negative": HOST_NAME,
            "testSecureStandaloneServerAuthFail": "loads a Java class into the server",
        },
        on_request=False,
        needs_data=True,
    ),
]
C_TESTS = 5
# Three for each test, and one of the tests replaces its three.
C_SERVERS = 3 * (C_TESTS + 1)


def run_class(context: Context, suite: JavaClass) -> None:
    """Runs one class in a JVM of its own, and judges what `Runner.java` reports of each method."""
    theirs = os.environ.get("ZOOKEEPER_TESTS") or classpath("zookeeper-tests", *ARTIFACTS)
    work = prepare(context)
    if not JAVASSIST.exists():
        subprocess.run([HERE.parent / "install", "libjavassist-java"], check=True)
    entries = [work / "adapter", JAVASSIST, *theirs.split(":")]
    path = ":".join(os.path.abspath(entry) for entry in entries)
    javac = ["javac", *(f"-J{flag}" for flag in JVM), "-proc:none", "-implicit:none", "-cp", path, "-d", "adapter"]
    run_to_end([*javac, *map(str, HERE.glob("*.java"))], dict(os.environ), work / "javac.txt", work)
    java = ["java", *JVM, "-Djava.rmi.server.hostname=127.0.0.1", f"-Dbuild.test.dir={work / 'servers'}", "-cp", path]
    if suite.needs_data:
        java.append(f"-Dtest.data.dir={c_client.download(context) / 'zookeeper-server/src/test/resources/data'}")
    java += ["quorate.Runner", f"org.apache.zookeeper.{suite.name}", *suite.left_out]
    run_to_end([*ISOLATED, *java], environment(), work / "junit.txt", work)

    results = [line.split("\t") for line in (work / "results.txt").read_text().splitlines()]
    failed = []
    for method, seconds, started, ours, ended, in_jvm, error in results:
        faults = [error] if error else []
        refusals = int(method == suite.refused)
        if int(ended) != refusals:
            faults.append(f"{ended} servers ended by themselves, expected {refusals}")
        if int(started) == 0 or int(ours) != int(started) - refusals:
            faults.append(f"{ours} of {started} servers answered as Quorate")
        if int(in_jvm) != suite.in_jvm:
            faults.append(f"{in_jvm} servers ran in the JVM, expected {suite.in_jvm}")
        servers = f"processes: {started}" + (f", servers of ZooKeeper: {in_jvm}" if int(in_jvm) else "")
        context.say(f"{'FAILED' if faults else 'passed':8}  {method}  ({seconds} s, {servers})")
        if faults:
            failed.append(f"{method}: {'; '.join(faults)}")
    for method, reason in suite.left_out.items():
        context.say(f"left out  {method}: {reason}")
    check(not failed, "\n".join(failed))
    equal(len(results), suite.tests, "tests that ran")


def register(suite: JavaClass) -> None:
    def body(context: Context) -> None:
        run_class(context, suite)

    body.__doc__ = f"ZooKeeper's own class: {suite.tests} of {suite.tests + len(suite.left_out)} tests"
    label = suite.name.rpartition(".")[2]
    test(f"apache.{label}", LIMIT_S + 60, ci=False, on_request=suite.on_request)(body)


for each in CLASSES:
    register(each)


@test("apache.c", LIMIT_S + 60, on_request=True)
def c(context: Context) -> None:
    """the C client's own TestReconfigServer, through our zkServer.sh: 5 of 5 tests"""
    program = Path(os.environ.get("ZOOKEEPER_C_TESTS") or c_client.build(context) / c_client.CLIENT / "zktest-mt")
    check(program.is_file(), f"ZOOKEEPER_C_TESTS names {program}, which is no file")
    # Before any test the program has this script start a standalone server, which these tests do not use.
    check(b"./tests/zkServer.sh\0" in program.read_bytes(), f"{program} does not call ./tests/zkServer.sh")
    work = prepare(context)
    script(work / "tests/zkServer.sh", "exit 0")
    (work / "bin").symlink_to(HERE.parents[2] / "packaging/bin")
    variables = environment(ZKROOT=str(work), QUORATE=str(work / "server"))
    text = run_to_end([*ISOLATED, str(program.resolve()), "TestReconfigServer"], variables, work / "cppunit.txt", work)
    check(re.search(rf"^OK \({C_TESTS}\)$", text, re.MULTILINE), f"{C_TESTS} tests were to pass:\n{text[-2000:]}")
    logs = "".join(log.read_text(errors="replace") for log in work.rglob("*.conf.log"))
    equal(logs.count("Starting quorate "), C_SERVERS, "starts of Quorate in the servers' logs")
    for method in re.findall(r"TestReconfigServer::(test[A-Za-z]+?)(?=Using config)", text):
        context.say(f"passed    {method}")


def environment(**more: str) -> dict[str, str]:
    """No setting of the user's reaches the servers, and they do not compete for the admin server's port."""
    return {**os.environ, "SERVER_JVMFLAGS": "", "JVMFLAGS": "-Dzookeeper.admin.enableServer=false", **more}


def prepare(context: Context) -> Path:
    """The test's directory, in which `./server serve CFG` becomes a process of `--command` that logs to `CFG.log`."""
    check(set(context.options.kinds) == {"quorate"}, "these tests take no --server but quorate")
    command = server_command(context, "$2")
    script(context.directory / "server", f'exec {command} >>"$2.log" 2>&1')
    return context.directory.resolve()


def script(path: Path, line: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{line}\n")
    path.chmod(0o755)

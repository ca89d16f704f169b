"""Curator's own test suites, unmodified, against real server processes.

`programs/ZooKeeperServerEmbeddedAdapter.java` replaces the class through which Curator starts its servers, and starts
those of the Java test kit instead. With `--server java` nothing is replaced, and the suites embed ZooKeeper 3.9.6.
`CURATOR_CLASSES` selects classes by their simple names, separated by commas.
"""

import os
import re
import socket
import time
import zipfile
from collections import Counter
from collections.abc import Collection
from pathlib import Path

from ..harness import Context, check, equal, test
from ..launcher import ISOLATED, server_command
from .jvm import Jvm
from .process import Process

VERSION = "5.9.0"
KIT = Path(__file__).resolve().parents[3] / "packaging/java/src/main/java/quorate/test"
# The rest of the kit needs a newer JUnit than Curator's suites.
KIT_CLASSES = ("TestingCluster", "Server", "Child", "Program", "Site", "Forwarder")
# The number of tests that each suite runs, so that a class that is not found cannot pass unnoticed.
SUITES = {"client": 27, "framework": 263, "recipes": 286}
ARTIFACTS = (
    *(f"org.apache.curator:curator-{suite}:{VERSION}{kind}" for suite in SUITES for kind in ("", ":tests")),
    f"org.apache.curator:curator-test:{VERSION}",
    "org.apache.zookeeper:zookeeper:3.9.6",
    "org.junit.jupiter:junit-jupiter:5.6.2",
    "org.junit.platform:junit-platform-launcher:1.6.2",
    "org.assertj:assertj-core:3.23.1",
    "org.awaitility:awaitility:4.1.1",
    "org.apache.commons:commons-math:2.2",
    "com.fasterxml.jackson.dataformat:jackson-dataformat-yaml:2.18.1",
    "org.slf4j:slf4j-api:2.0.13",
    "org.slf4j:slf4j-simple:2.0.13",
)
OPTIONS = (
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
    # On two CPUs the pool has one thread, which a failed attempt can leave blocked for all later ones.
    "-Djava.util.concurrent.ForkJoinPool.common.parallelism=4",
    *(f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in ("lang", "net", "util", "util.concurrent")),
)
# These load a connection factory of their own into the server's JVM.
IN_SERVER_JVM = {
    "TestLeaderSelectorEdges": (
        "flappingTest",
        "createProtectedNodeInBackgroundTest",
        "createProtectedNodeInBackgroundTestNoRetry",
    )
}
# Curator's own build also tries a test three times.
ATTEMPTS = 3
# In testDisconnectReconnectEventDoesNotFireValueWatcher an assertion races with a background read. On a busy machine it
# fails every third attempt or so, with either server. Under load, testRemoveWithChroot often removes a server before
# the third has joined, which the leader rightly refuses.
MORE_ATTEMPTS = {"TestSharedCount": 10, "TestReconfiguration": 10}
# The tests mostly wait, so several classes run at a time, each in its own JVM and network.
CLASSES_AT_ONCE = 3
LIMIT_S = 2 * 3600


def test_classes(jvm: Jvm, suite: str) -> list[str]:
    """Returns the classes of a suite that Maven would run, judging by their names."""
    (jar,) = (entry for entry in jvm.classpath.split(":") if entry.endswith(f"curator-{suite}-{VERSION}-tests.jar"))
    with zipfile.ZipFile(jar) as archive:
        files = [name for name in archive.namelist() if re.search(r"/(Test\w*|\w*Tests?)\.class$", name)]
    return sorted(name.removesuffix(".class").replace("/", ".") for name in files)


def simple_name(name: str) -> str:
    return name.rpartition(".")[2]


def prepare(context: Context) -> Jvm:
    """Compiles the runner and, unless ZooKeeper is under test, the adapter and the script that it starts."""
    kinds = set(context.options.kinds)
    check(len(kinds) == 1, "Curator's suites start one kind of server: choose --server quorate or --server java")
    context.directory.mkdir(parents=True, exist_ok=True)
    # The isolated network has no name server, and some tests look up the machine's own name.
    hosts = context.directory / "hosts"
    hosts.write_text(f"127.0.0.1 localhost {socket.gethostname()}\n")
    jvm = Jvm.from_maven(context, "curator", *ARTIFACTS, options=[*OPTIONS, f"-Djdk.net.hosts.file={hosts}"])
    if kinds == {"java"}:
        jvm.compile("CuratorRunner.java")
    else:
        kit = [str(KIT / f"{name}.java") for name in KIT_CLASSES]
        jvm.compile("CuratorRunner.java", "ZooKeeperServerEmbeddedAdapter.java", *kit)
        # The kit calls it as `server serve FILE`.
        script = context.directory / "server"
        script.write_text(f"#!/bin/sh\nRUST_LOG=info exec {server_command(context, '$2')}\n")
        script.chmod(0o755)
        jvm.options.append(f"-Dquorate.bin={script.resolve()}")
    return jvm


class ClassRun:
    """The JVM that runs one class of tests."""

    def __init__(self, jvm: Jvm, name: str, methods: Collection[str]) -> None:
        self.context = jvm.context
        self.name = simple_name(name)
        self.results: Path = self.context.directory / f"{self.name}.tsv"
        attempts = MORE_ATTEMPTS.get(self.name, ATTEMPTS)
        command = jvm.command("CuratorRunner", name, self.results, attempts, *methods, heap_mb=512)
        self.process = Process(self.context, self.name, [*ISOLATED, *command])
        # `unshare` ignores SIGTERM.
        self.context.cleanup(self.process.kill_if_running)

    def judge(self, outcomes_so_far: dict[str, str]) -> list[str]:
        """Adds the last outcome of each test to the others, and returns the failures."""
        attempts = [line.split("\t") for line in self.results.read_text().splitlines()]
        last = {method: (outcome, detail) for method, outcome, detail in attempts}
        failed = {method: error for method, (outcome, error) in last.items() if outcome == "FAILED"}
        failures = [f"{self.name}.{method}: {error}" for method, error in failed.items()]
        if self.process.exit_code != 0:
            failures.append(f"{self.name}: the JVM ended with code {self.process.exit_code}")
        if "panicked at" in self.process.log.read_text(errors="replace"):
            failures.append(f"{self.name}: a server panicked")
        outcomes = Counter(outcome for outcome, _ in last.values())
        outcomes_so_far |= {f"{self.name}.{method}": outcome for method, (outcome, _) in last.items()}
        repeated = sorted({method for method, outcome, _ in attempts if outcome == "FAILED"})
        note = f"; repeated {', '.join(repeated)}" if repeated else ""
        if last:
            self.context.say(f"{self.name}: {outcomes['SUCCESSFUL']} passed, {outcomes['FAILED']} failed{note}")
        if not failures:
            del self.context.logs[self.name]
        return failures


def selection(context: Context, jvm: Jvm, suite: str, chosen: Collection[str]) -> list[str]:
    """Returns the classes of a suite that have one of these simple names, or all that can run."""
    classes = []
    for name in test_classes(jvm, suite):
        if methods := IN_SERVER_JVM.get(simple_name(name)):
            context.say(f"left out, as they reach into the server's JVM: {simple_name(name)} ({', '.join(methods)})")
        elif not chosen or simple_name(name) in chosen:
            classes.append(name)
    return classes


def run_classes(jvm: Jvm, classes: list[str], only: Collection[str] = ()) -> tuple[dict[str, str], list[str]]:
    """Returns the outcome of each test, named CLASS.METHOD, and the failures. `only` restricts the tests."""
    last: dict[str, str] = {}
    failures: list[str] = []
    pending, runs = list(classes), []
    while pending or runs:
        while pending and len(runs) < CLASSES_AT_ONCE:
            name = pending.pop(0)
            methods = [each.partition(".")[2] for each in only if each.startswith(f"{simple_name(name)}.")]
            runs.append(ClassRun(jvm, name, methods))
        time.sleep(0.5)
        for run in [run for run in runs if not run.process.running]:
            runs.remove(run)
            failures += run.judge(last)
    return last, failures


def chosen_classes() -> set[str]:
    return set(filter(None, os.environ.get("CURATOR_CLASSES", "").split(",")))


def outcomes(context: Context, options: list[str], only: Collection[str]) -> dict[str, bool]:
    """Runs the named tests of all suites, or all tests, in JVMs with further options. Returns whether each passed."""
    jvm = prepare(context)
    jvm.options += options
    chosen = {name.partition(".")[0] for name in only} or chosen_classes()
    classes = [name for suite in SUITES for name in selection(context, jvm, suite, chosen)]
    last, failures = run_classes(jvm, classes, only)
    crashes = [failure for failure in failures if failure.partition(":")[0] not in last]
    check(not crashes, "\n".join(crashes))
    return {name: outcome == "SUCCESSFUL" for name, outcome in last.items() if outcome in ("SUCCESSFUL", "FAILED")}


def run_suite(context: Context, suite: str) -> None:
    jvm, chosen = prepare(context), chosen_classes()
    classes = selection(context, jvm, suite, chosen)
    check(classes, f"CURATOR_CLASSES names no class of curator-{suite}")
    last, failures = run_classes(jvm, classes)
    totals = Counter(last.values())
    skipped = totals["SKIPPED"] + totals["ABORTED"]
    context.say(f"{totals['SUCCESSFUL']} passed, {totals['FAILED']} failed, {skipped} disabled by Curator")
    check(not failures, "\n".join(failures))
    if not chosen:
        equal(totals["SUCCESSFUL"], SUITES[suite], "tests that passed")


def register(suite: str) -> None:
    def body(context: Context) -> None:
        run_suite(context, suite)

    body.__doc__ = f"the {SUITES[suite]} tests of curator-{suite} {VERSION}, unmodified"
    test(f"products.curator.{suite}", LIMIT_S, on_request=True)(body)


for each in SUITES:
    register(each)

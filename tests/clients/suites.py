"""Suites that others wrote for ZooKeeper, run as they are."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from xml.etree import ElementTree

from .ensemble import java_command
from .harness import Context, Failure, check, equal, test
from .launcher import ISOLATED, java_environment

# A test that hangs, or the end of many that each wait in vain.
LIMIT_S = 900


KAZOO_TESTS = 490
# These skip themselves against any server: they need kazoo's CI and its KDC.
KAZOO_SKIPS = {"test_zookeeper_version", "test_connect_gssapi_auth", "test_invalid_gssapi_auth"}
# kazoo's tests and its harness mostly sleep, so this many ensembles run side by side.
KAZOO_SHARDS = 8
PYTEST = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-q", "--tb=short", "--pyargs"]


@test("suites.kazoo", LIMIT_S + 60)
def kazoo(context: Context) -> None:
    """kazoo's whole suite with its own harness, certificates and JAAS files: 490 tests"""
    outcomes = kazoo_outcomes(context, {})
    failed, skipped = ([name for name in outcomes if outcomes[name] == wanted] for wanted in ("failed", "skipped"))
    context.say(f"{len(outcomes) - len(failed) - len(skipped)} passed, {len(skipped)} skipped")
    equal(failed, [], "tests that failed")
    equal(sorted(name.rpartition("::")[2] for name in skipped), sorted(KAZOO_SKIPS), "tests that skipped themselves")
    equal(len(outcomes) - len(skipped), KAZOO_TESTS, "tests that passed")


def kazoo_outcomes(context: Context, variables: dict[str, str], only: Collection[str] = ()) -> dict[str, str]:
    """Runs the named tests of kazoo, or all, and returns for each CLASS::METHOD whether it passed, failed or was skipped."""
    work = context.directory.resolve()
    work.mkdir(parents=True, exist_ok=True)
    listed = run_to_end([*PYTEST, "kazoo.tests", "--collect-only"], dict(os.environ), work / "tests.txt", work)
    tests = re.findall(r"(test_\w+)\.py::(\w+)(?:::(\w+))?", listed)
    if only:
        # One ensemble at a time, because these may be ZooKeeper's.
        selection = [f"kazoo.tests.{module}::{name}::{each}" for module, name, each in tests if f"{name}::{each}" in only]
        return kazoo_shard(context, work / "shard", selection, variables)
    # The harness starts an ensemble for each class, so a class stays in one shard.
    sizes = Counter(f"kazoo.tests.{module}::{name}" for module, name, _ in tests)
    shards: list[list[str]] = [[] for _ in range(KAZOO_SHARDS)]
    for name, _ in sizes.most_common():
        min(shards, key=lambda shard: sum(sizes[other] + 10 for other in shard)).append(name)
    with ThreadPoolExecutor(KAZOO_SHARDS) as pool:
        runs = [pool.submit(kazoo_shard, context, work / f"shard{n}", names, variables) for n, names in enumerate(shards)]
    return {name: outcome for run in runs for name, outcome in run.result().items()}


def kazoo_shard(context: Context, work: Path, selection: list[str], variables: dict[str, str]) -> dict[str, str]:
    """Runs these of kazoo's tests in one process."""
    inherited = java_environment(context, work)
    # The harness and the tests take their settings from these variables.
    environment = {name: value for name, value in inherited.items() if not re.match("CI$|ZOOKEEPER_|KRB5_TEST", name)}
    environment |= {"ZOOKEEPER_VERSION": "3.10.0", "ZOOKEEPER_CLASSPATH": "unused", "TMPDIR": str(work)} | variables
    report, log = work / "report.xml", work / "pytest.txt"
    run_to_end([*ISOLATED, *PYTEST, f"--junitxml={report}", *selection], environment, log, work, codes=(0, 1))
    outcomes: dict[str, str] = {}
    for case in ElementTree.parse(report).iter("testcase"):
        tags = {child.tag for child in case}
        name = f"{case.attrib['classname'].rpartition('.')[2]}::{case.attrib['name']}"
        if tags & {"failure", "error"}:
            outcomes[name], context.logs[f"pytest in {work.name}"] = "failed", log
        outcomes.setdefault(name, "skipped" if "skipped" in tags else "passed")
    return outcomes


GO_PATH = "/usr/share/gocode"
GO_PACKAGE = "github.com/samuel/go-zookeeper/zk"
TRIES = 3
# Tests of the Go client that a right server need not, or cannot, pass.
GO_SKIPS = {
    # Expects getACL to need no permission, as before 3.5.
    "TestAuth",
    # They panic in the client itself since Go 1.18.
    "TestEncodeShortBuffer",
    "TestDecodeShortBuffer",
}
# Its helper waits for servers whose `srvr` fits a pattern, and none since 3.5 has that text. This asks without one.
GO_ASKS, GO_ASKS_PLAINLY = "_, ok := FLWSrvr(serverAddrs, time.Second)", "ok := serving(serverAddrs)"
GO_SERVING = """
func serving(addresses []string) bool {
	for _, address := range addresses {
		answer, err := fourLetterWord(address, "srvr", time.Second)
		if err != nil || !strings.Contains(string(answer), "Mode: ") {
			return false
		}
	}
	return true
}
"""


@test("suites.go", LIMIT_S + 60, ci=False)
def go(context: Context) -> None:
    """the tests of Debian's Go client, which start, kill and restart servers: about 30"""
    source = Path(GO_PATH, "src", GO_PACKAGE)
    check(
        source.exists() and shutil.which("go"),
        "no Go client: run `apt-get install golang-go golang-github-samuel-go-zookeeper-dev`",
    )
    work = context.directory.resolve()
    (work / "bin").mkdir(parents=True)
    # The client's helper starts `java -jar JAR server CFG`; this stands before the real one on the path.
    server = java_command().replace("java", shutil.which("java"), 1)
    server = (server if context.options.kinds[0] == "java" else context.options.command).replace("{cfg}", '"$4"')
    script = work / "bin" / "java"
    script.write_text(f"#!/bin/sh\nexec {server}\n")
    script.chmod(0o755)
    helper = (source / "server_help.go").read_text()
    check(GO_ASKS in helper, "server_help.go is not the one that this test knows")
    (work / "server_help.go").write_text(helper.replace(GO_ASKS, GO_ASKS_PLAINLY) + GO_SERVING)
    overlay = work / "overlay.json"
    overlay.write_text(json.dumps({"Replace": {str(source / "server_help.go"): str(work / "server_help.go")}}))
    path = f"{work / 'bin'}:{os.environ['PATH']}"
    cache = str(Path(os.environ.get("CARGO_TARGET_DIR", "target")).resolve() / "clients-go")
    environment = {**os.environ, "GO111MODULE": "off", "GOPATH": GO_PATH, "GOCACHE": cache, "PATH": path}
    binary = str(work / "zk.test")
    command = ["go", "test", "-c", "-vet=off", "-overlay", str(overlay), "-o", binary, GO_PACKAGE]
    subprocess.run(command, env=environment, check=True, timeout=LIMIT_S)
    listed = subprocess.run([binary, "-test.list", ".*"], capture_output=True, text=True, check=True, timeout=60)
    names = [name for name in listed.stdout.split() if name.startswith("Test") and name not in GO_SKIPS]
    # These tests wait by sleeping, and read at one server what was written at another a moment ago: what fails is tried
    # again.
    missing, said = names, set()
    for number in range(TRIES):
        wanted = f"^({'|'.join(missing)})$"
        log = work / f"go{number + 1}.txt"
        text = run_to_end([binary, "-test.v", "-test.run", wanted], environment, log, work, codes=(0, 1))
        said |= set(re.findall(r"^--- (?:PASS|SKIP): (\w+)", text, re.MULTILINE))
        missing = [name for name in names if name not in said]
        context.say(
            f"{len(said)} of {len(names)} tests have passed" + (f", not {' '.join(missing)}" if missing else "")
        )
        if not missing:
            return
    raise Failure(f"{missing} failed {TRIES} times: {tail(log)}")


def run_to_end(
    command: list[str],
    environment: dict[str, str],
    log: Path,
    directory: Path,
    codes: tuple[int, ...] = (0,),
    limit_s: int = LIMIT_S,
) -> str:
    """Runs a suite, which must end with one of `codes`; what it has printed."""
    with log.open("wb") as output:
        run = subprocess.Popen(
            command, stdout=output, stderr=subprocess.STDOUT, env=environment, cwd=directory, start_new_session=True
        )
    try:
        code = run.wait(limit_s)
    except subprocess.TimeoutExpired:
        raise Failure(f"{command[0]} took longer than {limit_s} s: {tail(log)}") from None
    finally:
        # With the servers that it has left.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(run.pid, signal.SIGKILL)
        run.wait()
    check(code in codes, f"{command[0]} ended with code {code}: {tail(log)}")
    return log.read_text(errors="replace")


def tail(log: Path) -> str:
    """The last lines that say something."""
    lines = [line for line in log.read_text(errors="replace").splitlines() if not line.startswith("Connection dropped")]
    return "\n".join(lines[-40:])

"""`quorate dev --each-reply` and `--seeds` find known bugs of real applications, and pass correct ones."""

import json
import os
import shutil
import subprocess

from ..harness import Context, check, equal, test
from .application import run
from .runbook import ROOT

# kazoo repeats an increment whose reply was lost.
COUNTER = """
import os, time
from kazoo.client import KazooClient
client = KazooClient(os.environ["QUORATE_CONNECT"], command_retry={"max_tries": -1})
client.start(60)
counter = client.Counter("/n")
for _ in range(50):
    counter += 1
    time.sleep(0.02)
total = client.retry(lambda: counter.value)
assert total == 50, f"the total is {total}"
"""
# The test injects no fault of its own.
LOCK_TEST = "mvn --batch-mode --quiet test -Dtest='{}LockTest#excludesOthers'"


def search(context: Context, options: str, command: str) -> dict:
    """Runs a search in a copy of the JUnit example, and returns its report with the saved faults and output."""
    directory = context.directory / "docs/examples/junit"
    java = f"{os.environ.get('JAVA_TOOL_OPTIONS', '')} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
    script = f"cd docs/examples/junit\nquorate dev --json {options} -- {command}"
    done = run(context, script, JAVA_TOOL_OPTIONS=java, COUNTER=COUNTER)
    check(done.stdout.rstrip().endswith("}"), f"no report:\n{done.stdout}")
    report = json.loads(done.stdout.splitlines()[-1])
    report["faults"] = report["scenario"] and json.loads((directory / report["scenario"]).read_text())["faults"]
    report["output"] = report["log"] and (directory / report["log"]).read_text()
    return report


def check_found(report: dict, symptom: str) -> None:
    check(report["result"] == "failed" and report["reproduced"] and symptom in report["output"], str(report))
    equal([fault["do"] for fault in report["faults"]], ["drop-reply"], "the saved faults")


def find_double_increment(context: Context, options: str) -> None:
    check_found(search(context, options, 'python -c "$COUNTER"'), "the total is 51")


@test("manual.search-kazoo")
def with_kazoo(context: Context) -> None:
    """losing each reply in turn finds the double increment of kazoo's Counter"""
    find_double_increment(context, "--each-reply")


@test("manual.search-kazoo-ten-times", limit_s=1200, ci=False)
def with_kazoo_repeatedly(context: Context) -> None:
    """both searches find the double increment ten times out of ten, each time with other seeds"""
    for attempt in range(10):
        find_double_increment(context, "--each-reply")
        find_double_increment(context, f"--seeds {20 * attempt}..{20 * attempt + 20}")


@test("manual.search-junit-ten-times", limit_s=2400, ci=False)
def with_junit_repeatedly(context: Context) -> None:
    """losing each reply in turn fails the naive lock ten times out of ten, and passes the correct one"""
    if not shutil.which("mvn"):
        subprocess.run([ROOT / "tests/clients/install", "maven"], check=True)
    equal(search(context, "--each-reply", LOCK_TEST.format("Correct"))["result"], "passed", "the correct lock")
    for _ in range(10):
        check_found(search(context, "--each-reply", LOCK_TEST.format("Naive")), "expected: <true> but was: <false>")

"""Runs the examples of docs/testing-your-application.md with the commands that the page shows.

packaging/pytest/check runs those for the simulator.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

from ..findings import binary
from ..harness import Context, check, equal, test
from .runbook import ROOT, blocks

PAGE = "testing-your-application.md"
# The messages with which the naive lock fails.
SYMPTOMS = ["the lock is taken, but nobody holds it", "two clients hold the lock"]


def run(context: Context, script: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """Runs shell commands in a copy of the examples, with `quorate` and this Python's tools on the path."""
    shutil.copytree(ROOT / "docs/examples", context.directory / "docs/examples", dirs_exist_ok=True)
    tools = context.directory / "bin"
    if not tools.exists():
        tools.mkdir()
        (tools / "quorate").symlink_to(binary(context).resolve())
    path = os.pathsep.join([str(tools), str(Path(sys.executable).parent), os.environ["PATH"]])
    return subprocess.run(
        ["bash", "-ec", script],
        cwd=context.directory,
        env={**os.environ, "PATH": path, **variables},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )


def check_results(done: subprocess.CompletedProcess[str], reports: list[Path]) -> None:
    """Checks that only the naive lock has failed, and only because of the two faults."""
    cases = [case for report in reports for case in ElementTree.parse(report).iter("testcase")]
    equal(len(cases), 6, f"the number of tests in:\n{done.stdout}\n")
    failures = []
    for case in cases:
        name = f"{case.get('classname')} {case.get('name')}".lower()
        for problem in [*case.findall("failure"), *case.findall("error"), *case.findall("skipped")]:
            check("naive" in name, f"{name} did not pass:\n{done.stdout}")
            failures.append(problem.get("message", ""))
    found = sorted(symptom for symptom in SYMPTOMS for failure in failures if symptom in failure)
    check(found == SYMPTOMS and len(failures) == 2, f"the naive lock failed with {failures}:\n{done.stdout}")
    equal(done.returncode, 1, "the exit code")
    for line in (r"drop-reply to the next create under /lock-", r"2 unanswered", r"sessions +2 expired"):
        check(re.search(line, done.stdout), f"the story lacks {line!r}:\n{done.stdout}")


@test("manual.application-pytest")
def with_pytest(context: Context) -> None:
    """the pytest example: the faults break the naive lock, and the correct one survives"""
    report = context.directory / "report.xml"
    done = run(context, blocks(PAGE, "With pytest")[0], PYTEST_ADDOPTS=f"--junitxml={report}")
    check(report.exists(), f"pytest did not run:\n{done.stdout}")
    check_results(done, [report])
    page = (ROOT / "docs" / PAGE).read_text()
    example = "".join(file.read_text() for file in (ROOT / "docs/examples").glob("*/test_*.py"))
    for excerpt in re.findall(r"^```python\n(.*?)^```", page, re.DOTALL | re.MULTILINE):
        check(excerpt in example, f"the page quotes code that the example does not have:\n{excerpt}")


# The first run downloads Maven's plugins.
@test("manual.application-junit", limit_s=600)
def with_junit(context: Context) -> None:
    """the JUnit example: the faults break the naive lock, and the correct one survives"""
    if not shutil.which("mvn"):
        subprocess.run([ROOT / "tests/clients/install", "maven"], check=True)
    # The JVMs run for seconds, so their optimising compiler would only cost time.
    options = f"{os.environ.get('JAVA_TOOL_OPTIONS', '')} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
    done = run(context, blocks(PAGE, "With JUnit")[0], JAVA_TOOL_OPTIONS=options)
    check_results(done, list((context.directory / "docs/examples/junit/target/surefire-reports").glob("TEST-*.xml")))


@test("manual.application-scenario")
def with_scenario(context: Context) -> None:
    """the page's scenario file meets its expectations on real servers and in the simulator"""
    scenario = re.search(r"^```json\n(.*?)^```", (ROOT / "docs" / PAGE).read_text(), re.DOTALL | re.MULTILINE)[1]
    context.directory.mkdir(parents=True, exist_ok=True)
    (context.directory / "failover.json").write_text(scenario)
    done = run(context, "quorate sim replay failover.json\nquorate dev --scenario failover.json -- true")
    check(done.returncode == 0 and "all expectations are met" in done.stdout, done.stdout)

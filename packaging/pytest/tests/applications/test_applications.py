"""Runs public applications, unmodified, under seeds. `cases` has the tests that use them, and README.md the results."""

import collections
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

CASES = Path(__file__).parent / "cases"
SEEDS = int(os.environ.get("SEEDS", "200"))
# For each application, a part of the report of each failure that its own code explains.
KNOWN = {
    "distconfig": [],
    "k3zkutil": ["in on_connection_change", "in kazoo_client_ext"],
    "patroni": ["AssertionError: a restarted primary has lost its lock early"],
    "taskflow": ["AssertionError: a job stays claimed"],
    "tooz": ["AssertionError: a member is missing"],
}


def run(directory, name, first_seed, *arguments):
    command = [sys.executable, "-m", "pytest", CASES / f"test_{name}.py", f"--quorate-seeds={first_seed}..{SEEDS}"]
    command += ["--tb=short", "--show-capture=no", "-W", "error::pytest_quorate.NondeterminismWarning", *arguments]
    environment = {**os.environ, "PYTHONPATH": os.environ["APPLICATIONS"]}
    return subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)


@pytest.mark.parametrize("name", KNOWN)
def test_no_seed_fails_without_faults(tmp_path, name):
    done = run(tmp_path, name, 0, "--without-faults")
    assert done.returncode == 0 and re.search(rf"\b{SEEDS} seeds? passed", done.stdout), done.stdout + done.stderr


@pytest.mark.parametrize("name", KNOWN)
def test_every_failure_is_known_and_replays(tmp_path, name):
    failures, seed = collections.defaultdict(list), 0
    # The plugin stops at a test's first failure.
    while seed < SEEDS and (done := run(tmp_path, name, seed)).returncode != 0:
        output = done.stdout + done.stderr
        failed = re.search(r"^Seed (\d+) failed", output, re.MULTILINE)
        assert failed and "The application failed" in output and "without any fault" not in output, output
        # The plugin has replayed the failure in a new process, and would mention that if the digest had differed.
        assert "  replay    pytest" in output and "new process" not in output, output
        symptoms = [known for known in KNOWN[name] if known in output]
        assert symptoms, output
        failures[symptoms[0]].append(int(failed[1]))
        seed = int(failed[1]) + 1
    print(f"\n{name}: {sum(map(len, failures.values()))} of {SEEDS} seeds fail")
    for symptom, seeds in failures.items():
        print(f"  {symptom}: {seeds}")

"""Runs public applications, unmodified, under seeds. `cases` has the tests that use them, and README.md the results."""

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
    "nd_service_registry": [],
    "patroni": ["AssertionError: a restarted primary leads beside another"],
    "taskflow": ["AssertionError: a job stays claimed"],
    "tooz": ["AssertionError: a member is missing"],
}


def run(directory, name, *arguments):
    command = [sys.executable, "-m", "pytest", CASES / f"test_{name}.py", f"--quorate-seeds={SEEDS}"]
    command += ["--tb=short", "--show-capture=no", "-W", "error::pytest_quorate.NondeterminismWarning", *arguments]
    environment = {**os.environ, "PYTHONPATH": os.environ["APPLICATIONS"]}
    return subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)


@pytest.mark.parametrize("name", KNOWN)
def test_no_seed_fails_without_faults(tmp_path, name):
    done = run(tmp_path, name, "--without-faults")
    assert done.returncode == 0 and re.search(rf"\b{SEEDS} seeds? passed", done.stdout), done.stdout + done.stderr


@pytest.mark.parametrize("name", KNOWN)
def test_every_failure_is_known_and_replays(tmp_path, name):
    done = run(tmp_path, name, "--quorate-keep-going")
    output = done.stdout + done.stderr
    print(f"\n{name}:", *re.findall(r"^\d+ of \d+ seeds? failed.*|^  .* in \d+ seeds?: .*", output, re.M), sep="\n")
    failures = len(re.findall(r"^Seed \d+ failed", output, re.MULTILINE))
    assert done.returncode == bool(failures) and "without any fault" not in output, output
    # The plugin has replayed each failure in a new process, and would mention that if the digest had differed.
    assert output.count("The application failed") == output.count("  replay    pytest") == failures, output
    assert "new process" not in output, output
    for report in output.split("  replay    pytest")[:-1]:
        assert any(known in report for known in KNOWN[name]), report

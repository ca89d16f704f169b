"""Mistakes get a clear error, blame the right side, and leave no process behind."""

import os
import shlex
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from pytest_quorate import settings

QUORATE = shlex.quote(os.environ.get("QUORATE_BIN", "quorate"))


def program(pytester, script):
    """Returns the option for a stand-in for `quorate`, which writes its process id to the file `pid`."""
    path = pytester.path / "program"
    path.write_text(f"#!/bin/sh\necho $$ >pid\n{script}\n")
    path.chmod(0o755)
    return f"--quorate-bin={path}"


def await_exit(pytester):
    """Waits until the stand-in has gone, or is a zombie that only waits for its new parent."""
    stat = Path("/proc", (pytester.path / "pid").read_text().strip(), "stat")
    deadline = time.monotonic() + 30
    try:
        while stat.read_text().rpartition(") ")[2][0] != "Z":
            assert time.monotonic() < deadline, "the program still runs"
            time.sleep(0.02)
    except (FileNotFoundError, ProcessLookupError):
        pass


@pytest.mark.parametrize(
    ("marker", "message"),
    [
        ("200", "only keyword arguments"),
        ("seed=3", "no argument 'seed'; it takes seeds, "),
        ("seeds=0", "seeds must be a whole number from 1, not 0"),
        ("seeds=[]", "at least one seed"),
        ("seeds=[1, -1]", "only whole numbers from 0"),
        ("duration='5s'", "duration must be a positive number of seconds"),
        ("faults='kill'", "faults must be True or False, or a list"),
        ("faults=['kil']", "seeds have no fault 'kil'; choose from drop-reply, "),
        ("faults_from=2", "faults_from must be one of 'test', "),
        ("crashes=True", "crashes must be a whole number"),
        ("accept=[1]", "accept takes classes of exceptions"),
        ("scenario='a.json', servers=5", "a scenario file sets servers"),
    ],
)
def test_a_bad_marker_is_a_usage_error(run, marker, message):
    result = run(f"@pytest.mark.quorate({marker})\ndef test_it(sim): pass")
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    assert "test_app.py::test_it" in result.stderr.str() and message in result.stderr.str()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--quorate-seeds=5..5", "expected a count such as 200"),
        ("--quorate-replay=absent.json", "absent.json is not a file"),
        ("--quorate-replay=test_app.py", "2 simulated tests are selected"),
        ("--quorate-replay=test_app.py --quorate-seeds=1", "remove --quorate-seeds"),
        ("--quorate-digests=absent/digests", "cannot write absent/digests"),
        ("-o quorate_block_timeout=long", "must be a number of seconds"),
        ("-o quorate_fork=never", "must be auto, true or false"),
        ("-o quorate_confirm=never", "invalid truth value"),
    ],
)
def test_a_bad_option_is_a_usage_error(run, arguments, message):
    result = run("def test_one(sim): pass\ndef test_two(sim): pass", *arguments.split())
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    assert message in result.stderr.str()


@pytest.mark.parametrize("table", ["tool.pytest", "tool.pytest.ini_options"])
@pytest.mark.parametrize(
    ("fork", "timeout", "expected"),
    [("false", "60", ("false", 60)), ("true", "0.5", ("true", 0.5)), ('"auto"', '"7"', ("auto", 7))],
)
def test_settings_may_have_the_types_of_toml(
    pytester: pytest.Pytester, table: str, fork: str, timeout: str, expected: tuple[str, float]
) -> None:
    pytester.makepyprojecttoml(
        f"[{table}]\nquorate_fork = {fork}\nquorate_block_timeout = {timeout}\nquorate_confirm = false"
    )
    config = pytester.parseconfigure()
    assert (settings.fork(config), settings.block_timeout_s(config)) == expected


def test_a_missing_program_fails_only_the_tests_that_need_it(run):
    source = "def test_sim(sim): pass\ndef test_dev(quorate_dev): pass\ndef test_plain(): pass"
    result = run(source, "--quorate-bin=absent")
    result.assert_outcomes(errors=2, passed=1)
    result.stdout.fnmatch_lines(["the program absent was not found; put `quorate` on the PATH*"])


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("echo 'no such command' >&2; exit 2", "exited with 2; use `quorate` and this plugin from the same release"),
        ("echo '{malformed'; exec sleep 600", "sent the unexpected line b'{malformed"),
        (f"""sed -u 's/"protocol": 3/"protocol": 99/' | {QUORATE} "$@" """, "the simulator refused a request:"),
        (f"""sed -u '/"send"/Q' | {QUORATE} "$@" """, "the simulator refused a request:"),
    ],
    ids=["exits", "malformed-line", "unknown-version", "ends-in-mid-run"],
)
def test_a_broken_simulator_is_not_blamed_on_the_application(run, pytester, script, message):
    result = run("def test_it(sim): sim.client()", program(pytester, script))
    assert result.ret == pytest.ExitCode.TESTS_FAILED
    assert message in result.stdout.str() and "The application failed" not in result.stdout.str()
    await_exit(pytester)


def test_a_bad_scenario_or_fault_fails_its_test_and_not_the_next(run, pytester):
    pytester.makefile(".json", bad='{"schema": "quorate-scenario/2", "faults": [{"at": "2s", "do": "explode"}]}')
    result = run("""
        @pytest.mark.quorate(scenario="bad.json")
        def test_file(sim): pass

        def test_fault(sim): sim.fault("implode")

        @pytest.mark.quorate(seeds=1, faults=False)
        def test_next(sim): sim.client()
    """)
    result.assert_outcomes(errors=1, failed=1, passed=1)
    result.stdout.fnmatch_lines(["*bad.json*explode*", "*refused a request*implode*"])


def test_a_broken_guarantee_is_not_blamed_on_the_application(run, pytester):
    # Disks that lie lose acknowledged writes, and the file keeps the checks on.
    pytester.makefile(
        ".json",
        lies="""{
            "schema": "quorate-scenario/2", "duration": "6s", "checks": {"beyond_fault_model": true},
            "faults": [
                {"at": "0s", "do": "lying-disk", "node": "all"},
                {"at": "3s", "do": "crash", "node": "all", "for": "500ms"}
            ]
        }""",
    )
    result = run("""
        @pytest.mark.quorate(scenario="lies.json", seeds=20)
        def test_it(sim):
            sim.client().create("/kept")
            sim.sleep(6)
            assert sim.client().exists("/kept")
    """)
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["Quorate broke a guarantee. This is no failure of the application*"])
    assert "The application failed" not in result.stdout.str() and "AssertionError" not in result.stdout.str()


@pytest.mark.parametrize(
    ("statement", "code"),
    [
        ("sys.exit(0)", pytest.ExitCode.TESTS_FAILED),
        ("os._exit(9)", pytest.ExitCode.TESTS_FAILED),
        ("os.kill(os.getpid(), signal.SIGKILL)", -signal.SIGKILL),
        ("signal.raise_signal(signal.SIGINT)", pytest.ExitCode.INTERRUPTED),
    ],
)
def test_an_application_that_exits_leaves_no_simulator(pytester, statement, code):
    pytester.makepyfile(f"""
        import os, signal, sys, pytest

        @pytest.fixture
        def zk(sim):
            client = sim.client()
            yield client
            client.stop()

        @pytest.mark.quorate(faults=False)
        def test_it(sim, zk):
            sim.spawn(lambda: {statement}).join()
    """)
    command = [sys.executable, "-m", "pytest", program(pytester, f'exec {QUORATE} "$@"')]
    # A process inherits that SIGINT is ignored, as it is in a shell's background job.
    restore = lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)  # noqa: E731
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, preexec_fn=restore)
    assert done.returncode == code, done.stdout + done.stderr
    await_exit(pytester)


def test_the_real_ensemble_injects_faults_and_ends_with_pytest(run, pytester):
    source = """
        from kazoo.exceptions import ConnectionLoss
        from pytest_quorate import FaultError

        def test_faults(quorate_dev):
            zk = quorate_dev.client()
            quorate_dev.fault("drop-reply", op="create", for_="1m")
            with pytest.raises(ConnectionLoss):
                zk.create("/a")
            with pytest.raises(FaultError, match="explode"):
                quorate_dev.fault("explode")
            quorate_dev.fault("kill", node="all")

        def test_faults_are_undone(quorate_dev):
            assert quorate_dev.client().exists("/a")
    """
    run(source, program(pytester, f'exec {QUORATE} "$@"')).assert_outcomes(passed=2)
    await_exit(pytester)


def test_an_ensemble_that_does_not_start_says_why(run, pytester):
    result = run("def test_it(quorate_dev): pass", program(pytester, "echo 'no free port' >&2; exit 1"))
    result.assert_outcomes(errors=1)
    result.stdout.fnmatch_lines(["*did not start an ensemble*", "no free port"])

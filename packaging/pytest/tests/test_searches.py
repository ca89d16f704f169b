"""Searches that tell the truth: real session timeouts, saved failures, and known ones."""

import json
import subprocess
import sys

import pytest

LEADER = """
    import contextlib, threading, time
    from kazoo.exceptions import KazooException

    @pytest.mark.quorate(seeds=6, faults=["blackhole-client"], faults_from="start_faults", clients=2, {marker})
    def test_it(sim):
        leader, rival, confirmed = sim.client(timeout=30), sim.client(timeout=30), [time.monotonic()]
        leader.create("/lock", ephemeral=True)

        def renew():
            while True:
                began = time.monotonic()
                with contextlib.suppress(KazooException):
                    leader.set("/lock", b"")
                    confirmed[0] = began
                time.sleep(1)

        threading.Thread(target=renew, daemon=True).start()
        sim.start_faults()
        for _ in range(30):
            time.sleep(2)
            with contextlib.suppress(KazooException):
                assert rival.exists("/lock") or time.monotonic() - confirmed[0] > {lease_s}
"""


def test_a_session_has_the_timeout_that_it_asks_for(run):
    run(LEADER.format(marker="", lease_s=25)).assert_outcomes(passed=1)


def test_outages_outlast_a_long_session(run):
    result = run(LEADER.format(marker="", lease_s=90))
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*blackhole-client c1 for 3?.? s*"])


def test_a_shortened_session_is_named(run):
    result = run(LEADER.format(marker="session_timeout=4", lease_s=25))
    result.stdout.fnmatch_lines(["  servers   granted 4.0 s (session_timeout) where 30.0 s were asked for*"])


LOCK = """
    def test_it(sim):
        clients = [sim.client() for _ in range(3)]
        clients[0].create("/lock", ephemeral=True)
        sim.sleep(3)
        assert {check}
"""


@pytest.mark.parametrize("is_fixed", [False, True])
def test_a_failure_of_another_version_is_looked_for_nearby(run, pytester, is_fixed):
    saved = {"schema": "quorate-scenario/2", "generator": 2, "build": {"version": "0.2.0"}, "duration": "5s"}
    saved |= {"workload": False, "faults": [{"at": "2s", "do": "expire-session", "client": "c2"}]}
    pytester.makefile(".json", saved=json.dumps(saved))
    source = LOCK.format(check="True" if is_fixed else "sim.client().exists('/lock')")
    result = run(source, "--quorate-replay=saved.json")
    if is_fixed:
        result.assert_outcomes(passed=1)
        result.stdout.fnmatch_lines(["*a build of 0.2.0 saved no longer occurs, nor in 200 runs near it*"])
        return
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["The run that a build of 0.2.0 saved passes with this one, but run 2 near it fails*"])
    # A file of this build is played only once.
    (file,) = pytester.path.glob("quorate-failures/*-nearby.json")
    again = run(LOCK.format(check="True"), f"--quorate-replay={file}")
    assert again.ret == 0 and "near it" not in again.stdout.str()


HELPER = """
    import threading
    from kazoo.exceptions import ConnectionLoss

    {filter}
    @pytest.mark.quorate(seeds=2, faults=False, {marker})
    def test_it(sim):
        zk = sim.client()
        sim.fault("drop-reply")
        threading.Thread(target=zk.create, args=("/a",)).start()
        sim.sleep(2)
        assert zk.retry(zk.exists, "{path}")
"""


@pytest.mark.parametrize(
    ("filter", "marker"),
    [
        ("", "accept=ConnectionLoss"),
        ("", "accept=['ConnectionLoss']"),
        ('@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")', ""),
    ],
    ids=["class", "text", "filter"],
)
def test_a_run_goes_on_after_an_accepted_exception_in_a_thread(run, filter, marker):
    result = run(HELPER.format(filter=filter, marker=marker, path="/a"))
    result.stdout.fnmatch_lines(["*2 seeds passed*; accepted ConnectionLoss in 2 seeds"])
    run(HELPER.format(filter=filter, marker=marker, path="/b")).stdout.fnmatch_lines(["E * assert None"])


def test_a_filter_for_all_warnings_accepts_nothing(run):
    run(HELPER.format(filter="", marker="", path="/a"), "-W", "ignore").assert_outcomes(failed=1)


CAUSES = """
    import random

    @pytest.mark.quorate(seeds=12, faults=False, {marker})
    def test_it(sim):
        number = random.randrange(3)
        assert number != 1, "one"
        assert number != 2, "two"
"""


def test_a_search_goes_on_and_groups_its_failures(run, pytester):
    result = run(CAUSES.format(marker=""), "--quorate-keep-going")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["* of 12 seeds failed, with 2 causes:", *["  AssertionError test_app.py:? in *"] * 2])
    assert result.stdout.str().count("  replay    pytest") == 2 == len(list(pytester.path.glob("*/*.json")))


def test_an_accepted_failure_hides_no_other(run):
    run(CAUSES.format(marker="accept='one'")).stdout.fnmatch_lines(["E * AssertionError: two"])
    run(CAUSES.format(marker="accept=['one', 'two']")).stdout.fnmatch_lines(["*; accepted AssertionError test_app*"])
    result = run("@pytest.mark.quorate(seeds=2, faults=False, accept=Exception)\ndef test_it(sim): assert False")
    result.stdout.fnmatch_lines(["nothing was tested, because an accepted failure has ended every run*"])


def test_warnings_properties_and_subtests_leave_the_process_of_a_run(run):
    result = run("""
        import warnings

        @pytest.mark.quorate(seeds=1, faults=False)
        def test_it(sim, record_property, subtests):
            record_property("function", lambda: None)
            warnings.warn("from the run")
            with subtests.test():
                assert False
    """)
    assert result.ret == pytest.ExitCode.TESTS_FAILED
    result.stdout.fnmatch_lines(["*UserWarning: from the run"])


def test_coverage_includes_the_runs(pytester):
    pytester.makepyfile(test_app="import pytest\n@pytest.mark.quorate(seeds=1, faults=False)\ndef test_it(sim):\n pass")
    coverage = [sys.executable, "-m", "coverage"]
    subprocess.run([*coverage, "run", "--concurrency=greenlet", "--include=test_app.py", "-m", "pytest"], check=True)
    subprocess.run([*coverage, "report", "--fail-under=100"], check=True)


def test_a_skip_does_not_hide_the_failures_before_it(run):
    source = """
        import os

        @pytest.mark.quorate(seeds=3, faults=False)
        def test_it(sim):
            if os.path.exists("ran"):
                pytest.skip()
            os.mkdir("ran")
            assert False
    """
    result = run(source, "--quorate-keep-going")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["The search ended at seed 1*"])


def test_a_part_of_a_word_accepts_nothing(run):
    run(CAUSES.format(marker="accept=['on', 'two']")).stdout.fnmatch_lines(["E * AssertionError: one"])


def test_a_search_fails_if_only_the_runs_without_faults_reach_their_end(run):
    result = run("""
        from kazoo.exceptions import ConnectionLoss

        @pytest.mark.quorate(seeds=10, clients=1, faults=["drop-reply"], accept=ConnectionLoss)
        def test_it(sim):
            zk = sim.client()
            for number in range(10):
                zk.create(f"/n{number}")
                sim.sleep(0.2)
    """)
    result.stdout.fnmatch_lines(["nothing was tested, because no run met a fault without ending in an accepted*"])


def test_a_duration_that_no_session_expires_in_is_named(run):
    result = run("@pytest.mark.quorate(seeds=3, clients=1, duration=10)\ndef test_it(sim): sim.client(); sim.sleep(10)")
    result.stdout.fnmatch_lines(["*`duration` ends the outages before a session of 10 s expires*"])


def test_the_teardown_of_a_wider_fixture_sees_what_the_runs_did(run):
    source = """
        @pytest.fixture(scope="module")
        def violations():
            seen = []
            yield seen
            assert not seen

        @pytest.mark.quorate(seeds=2, faults=False)
        def test_it(sim, violations):
            violations.append("two holders")
    """
    run(source).assert_outcomes(passed=1, errors=1)
    run(source, "-o", "quorate_fork=true").assert_outcomes(passed=1)


def test_a_failure_is_reported_under_the_timeout_of_faulthandler(run):
    source = "@pytest.mark.quorate(seeds=1, faults=False)\ndef test_it(sim): assert False"
    run(source, "-o", "faulthandler_timeout=300").assert_outcomes(failed=1)


def test_a_fault_that_is_cut_short_is_named(run):
    result = run("""
        @pytest.mark.quorate(seeds=1, faults=False)
        def test_it(sim):
            sim.fault("pause", node="c1", for_="35s")
            sim.sleep(40)
    """)
    result.stdout.fnmatch_lines(["*all faults ended before one of the test's had lasted its time*"])

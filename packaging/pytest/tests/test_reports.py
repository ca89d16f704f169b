"""What pytest reports about simulated tests."""

import re
import shlex
from pathlib import Path

import pytest


def digest(result):
    return re.search(r"digest +(0x\w+)", result.stdout.str())[1]


def test_a_failure_is_minimised_saved_and_replayed_in_a_new_process(pytester, examples, monkeypatch):
    found = pytester.runpytest("test_counter.py")
    found.assert_outcomes(failed=1)
    found.stdout.fnmatch_lines(
        ["E * assert 3? == 30", "Seed * failed*Minimised from * to [12] in *", "The application failed. Quorate kept*"]
    )
    found.stdout.fnmatch_lines(["*drop-reply * (c? lost the reply to set /n)*"])
    (diagram,) = examples.glob("quorate-failures/test_counter-*.html")
    assert "--quorate-replay" in diagram.read_text() and "new process" not in found.stdout.str()

    monkeypatch.setenv("PYTHONHASHSEED", "4711")
    command = shlex.split(re.search(r"replay +pytest (.*)", found.stdout.str())[1])
    replayed = pytester.runpytest_subprocess(*command)
    replayed.assert_outcomes(failed=1)
    assert digest(replayed) == digest(found)
    # The file's name selects its test.
    pytester.runpytest(command[-1]).assert_outcomes(failed=1, deselected=6)

    pinned = f'scenario="quorate-failures/{diagram.stem}.json"'
    (examples / "test_kept.py").write_text((examples / "test_counter.py").read_text().replace("seeds=200", pinned))
    assert digest(pytester.runpytest("test_kept.py", "-o", "quorate_confirm=false")) == digest(found)


def test_old_kazoo_runs_too(pytester, examples, old_kazoo):
    result = pytester.runpytest_subprocess("-k", "correct", "--quorate-seeds=3", "-W", "error::pytest.PytestWarning")
    result.assert_outcomes(passed=3, deselected=4)


def test_each_seed_has_fresh_fixtures_and_only_the_reported_run_has_output(run):
    result = run("""
        def record(call):
            with open("calls", "a") as calls:
                print(call, file=calls)

        @pytest.fixture(scope="module")
        def shared():
            record("shared")

        @pytest.fixture
        def fresh():
            record("fresh")
            return []

        @pytest.mark.quorate(seeds=5, faults=False)
        def test_passes(sim, shared, fresh):
            fresh.append(1)
            assert fresh == [1]

        def test_calls():
            # The first seed runs twice.
            assert open("calls").read().split() == ["shared"] + ["fresh"] * 6

        def test_fails(sim):
            print("printed", "once")
            sim.note("noted")
            assert False
    """)
    result.assert_outcomes(passed=2, failed=1)
    assert result.stdout.str().count("printed once") == 1
    result.stdout.fnmatch_lines(["  notes     at * s: noted", "test_app.py::test_passes: 5 seeds passed with*"])


def test_a_stuck_application_shows_the_stack_of_each_task(run):
    result = run("""
        def contend(zk):
            zk.Lock("/lock").acquire()

        @pytest.mark.quorate(faults=False, clients=2, duration=2, timeout=3)
        def test_never_releases(sim):
            sim.run(contend)
    """)
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(
        [
            "the application is stuck: it has not finished 3 s after the faults ended*",
            "the test:",
            "    sim.run(contend)",
            "contend on c?:",
            '    zk.Lock("/lock").acquire()',
            "*lock.py*in _inner_acquire",
            "kazoo's zk_loop on c? waits at connection.py:*",
            "The application failed.*",
        ]
    )


@pytest.mark.parametrize(
    "start",
    [
        "sim.spawn(check)",
        "zk.exists('/a', check); zk.create('/a')",
        "zk.add_listener(check); sim.fault('disconnect-client')",
    ],
    ids=["task", "watcher", "listener"],
)
def test_an_assertion_outside_the_test_function_fails_the_test(run, start):
    result = run(f"""
        def check(*_):
            assert 1 == 2, "from the background"

        @pytest.mark.quorate(faults=False)
        def test_it(sim):
            zk = sim.client()
            {start}
            try:
                sim.sleep(2)
            except BaseException:
                pass
    """)
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["E * AssertionError: from the background", "The application failed.*"])


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("multiprocessing.pool.ThreadPool(1)", "multiprocessing and ProcessPoolExecutor are not simulated*"),
        ("multiprocessing.Pool(1)", "multiprocessing and ProcessPoolExecutor are not simulated*"),
        ("asyncio.new_event_loop()", "asyncio is not simulated*"),
        ("select.select([], [], [], 1)", "select.select() would wait in real time*"),
        ("sim.client().command(b'mntr')", "the four-letter word mntr is not simulated*"),
        ("socket.socket()", "a real socket would not replay*"),
        ("sim.client(use_ssl=True)", "the simulator has no TLS*"),
        ("sim.client(handler=object())", "object is not simulated*"),
        ("while True: time.time()", "simulated time has stood still for 0.3 s*"),
        ("os.read(os.pipe()[0], 1)", "simulated time has stood still for 0.3 s*"),
    ],
    ids=["pool", "processes", "asyncio", "select", "word", "socket", "tls", "handler", "loop", "pipe"],
)
def test_what_is_not_simulated_is_reported_as_such(run, pytester, statement, message):
    source = f"""
        import asyncio, multiprocessing.pool, os, select, socket, time

        def test_it(sim):
            try:
                {statement}
            except BaseException:
                pass
    """
    result = run(source, "-o", f"quorate_block_timeout={0.3 if 'stood' in message else 0}")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines([f"E *NotSimulated: {message}", "This happened with seed 0."])
    assert not (pytester.path / "quorate-failures").exists()


NONDETERMINISTIC = """
    import os

    @pytest.mark.quorate(seeds=1, faults=False)
    def test_it(sim):
        os.makedirs("runs", exist_ok=True)
        name = f"run-{len(os.listdir('runs'))}"
        os.mkdir(f"runs/{name}")
        sim.client().create(f"/{name}")
"""
DIFFERENCE = ["*The application is nondeterministic*", "*first run: *c1 sent*/run-0*", "*second run: *c1 sent*/run-1*"]


def test_a_nondeterministic_failure_shows_the_first_difference(run):
    result = run(NONDETERMINISTIC + "        assert False")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines([*DIFFERENCE, "The failure cannot be minimised or replayed."])


def test_a_nondeterministic_pass_is_a_warning_that_a_filter_can_make_an_error(run):
    result = run(NONDETERMINISTIC)
    result.assert_outcomes(passed=1, warnings=1)
    result.stdout.fnmatch_lines(DIFFERENCE)
    run(NONDETERMINISTIC, "-W", "error::pytest_quorate.NondeterminismWarning").assert_outcomes(failed=1)


def test_a_test_that_meets_no_fault_fails_unless_the_warning_is_ignored(run):
    arguments = "def test_it(sim): pass", "--quorate-seeds=1"
    result = run(*arguments)
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["nothing was tested, because no fault met the application*"])
    run(*arguments, "-W", "ignore::pytest_quorate.NoFaultWarning").assert_outcomes(passed=1)


def test_faults_do_not_count_for_a_test_that_never_connects(run):
    result = run("def test_it(sim): sim.sleep(15)", "--quorate-seeds=4..5")
    result.stdout.fnmatch_lines(["nothing was tested*has not opened a connection"])


def test_a_singleton_starts_afresh_or_is_named(run):
    source = """
        import functools
        from kazoo.client import KazooClient

        @functools.cache
        def connection():
            zk = KazooClient()
            zk.start()
            return zk

        @pytest.mark.quorate(seeds=3, faults=False)
        def test_it(sim): connection().create(f"/{__import__('os').getpid()}")
    """
    run(source).assert_outcomes(passed=1, warnings=0)
    result = run(source, "-o", "quorate_fork=false")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["E *NotSimulated: the KazooClient from test_app.py:8 has outlived its run*"])
    assert "The application failed" not in result.stdout.str()


def test_a_failure_that_a_new_process_does_not_have_gets_no_replay(run, pytester):
    source = """
        runs = []

        @pytest.mark.quorate(faults=False)
        def test_it(sim):
            runs.append(1)
            assert len(runs) == 1
    """
    result = run(source, "-o", "quorate_fork=false", confirm=True)
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["Seed 1 failed*", "The failure did not recur in a new process*", "*outlives a run*"])
    assert "The application failed" not in result.stdout.str() and "--quorate-replay" not in result.stdout.str()
    assert not list(pytester.path.glob("quorate-failures/*.html"))


def test_a_replay_has_the_options_of_the_project(run, pytester):
    pytester.makeini("[pytest]\naddopts = --quorate-seeds=1")
    pytester.makeconftest("def pytest_addoption(parser): parser.addoption('--mode')")
    source = """
        @pytest.mark.quorate(faults=False)
        def test_it(sim, pytestconfig): assert pytestconfig.option.mode != "broken"
    """
    result = run(source, "--mode", "broken", "-k", "it", confirm=True)
    result.stdout.fnmatch_lines(["It fails without any fault.*", "  replay *cacheprovider --mode broken --quorate-re*"])
    assert "new process" not in result.stdout.str()


@pytest.mark.parametrize(
    ("test", "symptom"),
    [("test_counter", "assert 31 == 30"), ("test_one_client_holds_the_lock", "two clients hold the lock")],
)
def test_a_failure_that_version_0_2_has_saved_replays(pytester, examples, test, symptom):
    (file,) = Path(__file__).parent.glob(f"saved-0.2/{test}-*.json")
    result = pytester.runpytest(f"--quorate-replay={file}")
    result.assert_outcomes(failed=1, deselected=6)
    assert symptom in result.stdout.str()


def test_randomness_follows_the_seed_and_is_real_again_afterwards(run, pytester):
    source = """
        import os, random, secrets, threading, time
        from uuid import uuid1, uuid4
        REAL = (time.time, os.urandom, threading.Lock, threading.Thread.start)

        @pytest.mark.quorate(seeds=[7, 8, 7], faults=False)
        def test_it(sim):
            sim.client().create(f"/{uuid4()}-{random.random()}-{secrets.token_hex()}-{time.time()}")
            sim.note(f"{uuid1()} {random.Random().random()}")

        def test_afterwards():
            assert (time.time, os.urandom, threading.Lock, threading.Thread.start) == REAL
    """
    run(source, "--quorate-digests=digests").assert_outcomes(passed=2, warnings=0)
    first, second, third = (pytester.path / "digests").read_text().splitlines()
    assert first == third and first.split()[-1] != second.split()[-1]


def test_skips_expected_failures_and_errors_keep_their_meaning(run):
    result = run("""
        import os, unittest
        pytestmark = pytest.mark.quorate(seeds=2, faults=False)

        @pytest.mark.skip
        def test_marked(sim): assert False

        def test_skips(sim): pytest.skip()

        @pytest.mark.xfail(strict=True)
        def test_known(sim): assert False

        @pytest.mark.xfail(strict=True)
        def test_fixed(sim): pass

        def test_typo(sim, absent): pass

        class Old(unittest.TestCase):
            def test_fails_with_the_first_seed(self):
                is_first = not os.path.exists("ran")
                os.makedirs("ran", exist_ok=True)
                self.assertFalse(is_first)
    """)
    result.assert_outcomes(skipped=2, xfailed=1, failed=2, errors=1)


def test_an_own_fixture_named_sim_is_left_alone(run):
    result = run("""
        @pytest.fixture
        def sim(): return 1

        def test_it(sim): assert sim == 1
    """, "--quorate-bin=absent")
    result.assert_outcomes(passed=1)


def test_parallel_workers_report_failures_and_summaries(pytester, examples):
    result = pytester.runpytest_subprocess("-n", "1", "-k", "counter or (gets and correct)", "--quorate-seeds=10")
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["  replay    pytest test_counter.py::test_counter *", "*: 10 seeds passed with *"])
    assert "new process" not in result.stdout.str()

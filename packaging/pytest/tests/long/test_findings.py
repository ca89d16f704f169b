"""Seeds alone find known bugs, pass correct code, and replay in new processes."""

import re
import resource
from pathlib import Path

import pytest

HERE = Path(__file__).parent
SEEDS = "--quorate-seeds=1000"


def check_found(result, symptom):
    result.assert_outcomes(failed=1)
    output = result.stdout.str()
    assert symptom in output and "The application failed" in output
    assert int(re.search(r"Minimised from \d+ faults? to (\d+)", output)[1]) <= 3


@pytest.mark.parametrize(
    ("test", "symptom"),
    [
        ("test_counter.py", " == 30"),
        ("test_locks.py::test_every_client_gets_the_lock[naive]", "the application is stuck"),
        ("test_locks.py::test_one_client_holds_the_lock[naive]", "two clients hold the lock"),
        ("test_worker.py::test_every_job_is_done[naive]", "The failure needs the crash of a client."),
    ],
    ids=["counter", "lost-reply", "expired-session", "crash"],
)
def test_seeds_find_the_bugs_of_the_examples(pytester, examples, test, symptom):
    check_found(pytester.runpytest_subprocess(test), symptom)


def test_seeds_find_the_deadlock_of_kazoo_2_8(pytester, old_kazoo):
    """https://github.com/python-zk/kazoo/issues/649. With the current kazoo, the same test passes."""
    pytester.makepyfile(test_recipes=(HERE / "test_recipes.py").read_text())
    check_found(pytester.runpytest_subprocess("test_recipes.py::test_read_write_lock"), "in _inner_acquire")


def test_the_correct_lock_and_worker_pass(pytester, examples):
    result = pytester.runpytest_subprocess("-k", "correct", SEEDS, "-W", "error::pytest.PytestWarning")
    result.assert_outcomes(passed=3)
    assert result.stdout.str().count("1000 seeds passed") == 3


def test_digests_are_equal_under_different_hash_seeds(pytester, monkeypatch):
    pytester.makepyfile("""
        import random, uuid

        def test_watchers(sim):
            def work(zk):
                # Each watcher and listener sends a request of its own, so their order shows in the digest.
                for name in "abcd":
                    report = lambda *_, name=name: zk.exists_async(f"/{name}") and None
                    zk.add_listener(report)
                    zk.DataWatch("/shared", report)
                    zk.ChildrenWatch("/", report)
                for scheme in ("first:a", "second:b", "third:c"):
                    zk.retry(zk.add_auth, "digest", scheme)
                for _ in range(2):
                    zk.retry(zk.ensure_path, "/shared")
                    zk.retry(zk.set, "/shared", uuid.uuid4().bytes)
                    sim.sleep(random.random())

            sim.run(work)
    """)
    for hash_seed in "12":
        monkeypatch.setenv("PYTHONHASHSEED", hash_seed)
        pytester.runpytest_subprocess(SEEDS, f"--quorate-digests={hash_seed}").assert_outcomes(passed=1, warnings=0)
    first, second = ((pytester.path / name).read_text().splitlines() for name in "12")
    assert first == second
    assert len({line.split()[-1] for line in first}) == 1000


def test_the_counter_example_runs_five_seeds_per_cpu_second(pytester, examples):
    def cpu_s():
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    # The example would stop at its first failure.
    example = examples / "test_counter.py"
    example.write_text(example.read_text().replace("== 30", ">= 30"))
    before = cpu_s()
    pytester.runpytest_subprocess(example).assert_outcomes(passed=1)
    rate = 200 / (cpu_s() - before)
    print(f"{rate:.1f} seeds per CPU second, for pytest and the simulator together")
    assert rate >= 5

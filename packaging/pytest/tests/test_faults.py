"""When faults begin, which kinds there are, and the crashes of clients."""

import contextlib
import json
import os
import re
import threading

import pytest

from pytest_quorate import FaultError, faults
from pytest_quorate.errors import SimulatorError
from pytest_quorate.simulator import Simulator

without_seeded_faults = pytest.mark.quorate(seeds=1, faults=False)


def test_the_marker_knows_the_kinds_that_seeds_have():
    simulator = Simulator(lambda: os.environ["QUORATE_BIN"])
    with contextlib.closing(simulator), pytest.raises(SimulatorError, match=f"from {', '.join(sorted(faults.KINDS))}$"):
        simulator.ask("start", "started", seed=0, kinds=["implode"])


@pytest.mark.parametrize(
    ("marker", "call", "first_s"),
    [("", "", 21), ("faults_from='start_faults'", "sim.sleep(9); sim.start_faults()", 30)],
    ids=["test", "start_faults"],
)
def test_faults_wait_for_the_setup(run, pytester, marker, call, first_s):
    # Seed 3 pauses the leader after 3 ms.
    result = run(f"""
        @pytest.fixture
        def zk(sim):
            sim.sleep(20)
            return sim.client()

        @pytest.mark.quorate(seeds=[3], faults=["pause"], {marker})
        def test_it(sim, zk):
            {call}
            for _ in range(10):
                zk.set_async("/", b"").get(timeout=0.1)
                sim.sleep(0.1)
    """)
    result.assert_outcomes(failed=1)
    (file,) = pytester.path.glob("quorate-failures/*.json")
    (fault,) = json.loads(file.read_text())["faults"]
    assert fault["do"] == "pause" and 0.003 < faults.parse_us(fault["at"]) / 1e6 - first_s < 0.1
    assert "without any fault" not in result.stdout.str()


@pytest.mark.parametrize(("kinds", "outcome"), [("True", "passed"), ("['expire-session']", "failed")])
def test_only_a_test_that_asks_for_it_loses_a_session_that_is_alive(run, kinds, outcome):
    result = run(f"""
        @pytest.mark.quorate(seeds=range(2, 6), faults={kinds})
        def test_it(sim):
            zk, states = sim.client(), []
            zk.add_listener(states.append)
            sim.sleep(4)
            assert "LOST" not in states
    """)
    result.assert_outcomes(**{outcome: 1})


@without_seeded_faults
def test_a_killed_process_cleans_nothing_up_and_its_session_expires(sim):
    steps = []

    def worker():
        sim.client().create("/owner", ephemeral=True)
        threading.Timer(2, steps.append, ["timer"]).start()
        try:
            sim.sleep(2)
        finally:
            steps.append("finally")

    zk, task = sim.client(), sim.spawn(worker)
    sim.wait_until(lambda: zk.exists("/owner"))
    sim.fault("kill", node="clients")
    sim.sleep(2.5)
    assert zk.exists("/owner") and not task.is_alive()
    sim.wait_until(lambda: not zk.exists("/owner"))
    assert not steps
    with pytest.raises(FaultError, match="was killed"):
        task.result()

    sim.fault("start", node="c2")
    task.result()
    assert "finally" in steps


@without_seeded_faults
def test_a_process_can_kill_itself_and_start_again(sim):
    starts = []

    def worker():
        starts.append(sim.now)
        if len(starts) == 1:
            sim.fault("kill", node="c1", for_="2s")
            pytest.fail("a killed process went on")
        return len(starts)

    assert sim.spawn(worker).result() == 2 and starts[1] - starts[0] == 2


@without_seeded_faults
@pytest.mark.parametrize(
    ("name", "fields", "message"),
    [
        ("kill", {"node": "c1"}, "selects no process"),
        ("start", {"node": "c1"}, "selects no process"),
        ("kill", {"node": ["c1", "leader"]}, "names clients and servers"),
        ("kill", {"node": "c1", "for_": 2}, "expected a duration"),
        ("restart", {"node": "c1", "for_": "2s"}, "takes no 'for'"),
    ],
)
def test_a_bad_kill_is_an_error(sim, name, fields, message):
    with pytest.raises(FaultError, match=message):
        sim.fault(name, **fields)


def test_seeds_find_a_worker_that_dies_between_two_writes(pytester, examples):
    result = pytester.runpytest("test_worker.py", "-k", "naive")
    result.assert_outcomes(failed=1, deselected=1)
    result.stdout.fnmatch_lines(["  clients   at * is killed for *", "The failure needs the crash of a client."])
    assert re.search(r"Minimised from .* to 0 ", result.stdout.str()) and "new process" not in result.stdout.str()

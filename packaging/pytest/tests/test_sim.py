"""What a test sees inside the simulation."""

import datetime
import os
import socket
import threading
import time
import types
from time import monotonic, sleep

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss
from kazoo.handlers.threading import KazooTimeoutError, SequentialThreadingHandler
from kazoo.retry import KazooRetry

from pytest_quorate import FaultError

pytestmark = [pytest.mark.quorate(seeds=2, faults=False), pytest.mark.filterwarnings("error")]

RETRY_FROM_BEFORE_THE_RUN = KazooRetry(max_tries=-1)
CLIENT_FROM_BEFORE_THE_RUN = KazooClient(connection_retry={"max_tries": -1})


@pytest.fixture(scope="module")
def module_lock():
    return types.SimpleNamespace(lock=threading.RLock())


@pytest.fixture
def zk(sim):
    client = sim.client()
    yield client
    client.stop()
    client.close()


def test_imported_clocks_are_simulated(sim):
    before = sim.now
    sleep(40)
    assert monotonic() == sim.now == before + 40


def test_the_wall_clock_is_that_of_the_servers(zk):
    zk.create("/a")
    assert zk.exists("/a").created == pytest.approx(time.time(), abs=1)


@pytest.mark.parametrize(
    "options",
    [
        lambda: {},
        lambda: {"hosts": os.environ["QUORATE_CONNECT"]},
        lambda: {"hosts": "zookeeper.invalid:2181", "handler": SequentialThreadingHandler()},
        lambda: {"command_retry": RETRY_FROM_BEFORE_THE_RUN, "connection_retry": {"max_tries": -1}},
    ],
    ids=["defaults", "variable", "own-address-and-handler", "own-retries"],
)
def test_a_client_that_the_application_creates_is_simulated(zk, options):
    own = KazooClient(**options())
    own.start()
    own.create("/own", b"data")
    zk.sync("/own")
    assert zk.get("/own")[0] == b"data"


def test_a_subclass_of_the_handler_keeps_its_methods(sim):
    calls = []

    class Tuned(SequentialThreadingHandler):
        def create_connection(self, *args, **options):
            calls.append("connect")
            connection = super().create_connection(*args, **{**options, "timeout": 1})
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            return connection

    assert sim.client(handler=Tuned(), connection_retry=KazooRetry(sleep_func=time.sleep)).create("/a")
    assert calls == ["connect"]


def test_a_client_from_before_the_run_can_start_in_it():
    CLIENT_FROM_BEFORE_THE_RUN.start()
    assert CLIENT_FROM_BEFORE_THE_RUN.create("/a")
    CLIENT_FROM_BEFORE_THE_RUN.stop()
    CLIENT_FROM_BEFORE_THE_RUN.close()


def test_a_lease_expires_and_the_servers_have_a_version(sim, zk):
    def lease(name):
        return zk.NonBlockingLease("/lease", datetime.timedelta(seconds=3), identifier=name)

    assert lease("a") and not lease("b")
    sim.sleep(4)
    assert lease("b")
    assert zk.server_version() >= (3, 9) and zk.command() == "imok"


def test_the_lock_of_a_wider_fixture_is_simulated(sim, module_lock):
    with module_lock.lock:
        assert not sim.spawn(module_lock.lock.acquire, timeout=1).result()


def test_a_watcher_can_set_a_threading_event(sim, zk):
    changed = threading.Event()
    zk.exists("/a", lambda _: changed.set())
    sim.client().create("/a")
    assert changed.wait(5)


def test_a_dropped_reply_hides_a_committed_write(sim, zk):
    sim.fault("drop-reply", op="create")
    with pytest.raises(ConnectionLoss):
        zk.create("/a")
    assert zk.retry(zk.exists, "/a")


def test_a_pause_stops_the_tasks_of_its_client_and_expires_its_session(sim):
    def hold():
        sim.client().create("/held", ephemeral=True)
        sim.fault("pause", node="c1", for_="14s")
        before = sim.now
        sim.sleep(1)
        return round(sim.now - before, 6)

    holder = sim.spawn(hold)
    other = sim.client()
    sim.wait_until(lambda: other.exists("/held"))
    sim.wait_until(lambda: not other.exists("/held"))
    assert holder.is_alive()
    assert holder.result() >= 14


def test_connecting_times_out_without_servers(sim):
    sim.fault("kill", node="all")
    with pytest.raises(KazooTimeoutError):
        KazooClient(sim.hosts).start(timeout=2)
    sim.heal()
    assert sim.client().exists("/")


def test_a_fault_that_cannot_happen_is_an_error(sim):
    with pytest.raises(FaultError, match="selects no server or client"):
        sim.fault("expire-session", owner="/absent")
    sim.heal()
    with pytest.raises(FaultError, match="the faults have ended"):
        sim.fault("kill", node="leader")


@pytest.mark.quorate(servers=5, clients=4)
def test_the_marker_sets_the_topology(sim):
    assert len(sim.hosts.split(",")) == 5
    assert len(set(sim.run(lambda zk: zk.client_id))) == 4
    with pytest.raises(ValueError, match="from 1 to 4"):
        sim.run(print, clients=5)

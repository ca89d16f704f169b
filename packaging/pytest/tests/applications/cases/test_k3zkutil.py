"""k3zkutil's lock, which tells its holder when it may be lost, and its compare-and-swap loop."""

import contextlib
import socket

import k3zkutil
import pytest
from kazoo.exceptions import KazooException


@pytest.fixture
def counter(sim):
    zk = sim.client()
    zk.create("/locks")
    zk.create("/counter", b"0")
    zk.stop()


@pytest.mark.quorate(crashes=1)
def test_every_client_gets_the_lock_and_no_increment_is_lost(sim, counter):
    attempts, acknowledged = [], []

    def increment(zk):
        options = {"zkconf": {"lock_dir": "/locks/", "acl": None}, "identifier": socket.gethostname(), "timeout": 60}
        with k3zkutil.ZKLock("counter", zkclient=zk, **options):
            sim.sleep(0.3)
            attempts.append(None)
            for current in k3zkutil.cas_loop(zk, "/counter"):
                current.v += 1
            acknowledged.append(None)

    def work(zk):
        turns = 0
        while turns < 2:
            with contextlib.suppress(KazooException):
                increment(zk)
                turns += 1
            sim.sleep(0.2)

    sim.run(work)
    assert len(acknowledged) <= int(sim.client().get("/counter")[0]) <= len(attempts)

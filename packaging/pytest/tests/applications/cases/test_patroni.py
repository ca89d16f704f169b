"""Patroni's ZooKeeper store, with its own handler and client classes, called in the order of its main loop."""

import socket
import time

import pytest
from patroni.dcs.zookeeper import ZooKeeper
from patroni.exceptions import DCSError
from patroni.postgresql.mpp import Null

TTL_S, LOOP_S = 8, 2
# Patroni's watchdog resets a primary that has not renewed its lock for half of the TTL, with `safety_margin: -1`.
LEASE_S = TTL_S / 2


@pytest.mark.quorate(session_timeout=TTL_S, faults_from="start_faults", crashes=1)
def test_there_is_one_primary(sim):
    leases, starts = {}, []

    def cycle(store, name):
        began = time.monotonic()
        cluster = store.get_cluster()
        store.touch_member({"state": "running"})
        if cluster.is_unlocked():
            leads = store.attempt_to_acquire_leader()
        else:
            leads = cluster.leader.name == name and store.update_leader(cluster, None)
        if leads and time.monotonic() < began + LEASE_S:
            for other, end in leases.items():
                which = "a restarted" if max(starts.count(name), starts.count(other)) > 1 else "a"
                assert other == name or end < time.monotonic(), f"{which} primary leads beside another"
            leases[name] = began + LEASE_S

    def member():
        name = socket.gethostname()
        starts.append(name)
        config = {"name": name, "scope": "db", "hosts": sim.hosts, "ttl": TTL_S, "loop_wait": LOOP_S}
        store = ZooKeeper({**config, "retry_timeout": 3}, Null())
        while True:
            try:
                cycle(store, name)
            except DCSError:
                leases.pop(name, None)
            store.watch(None, LOOP_S)

    for _ in range(3):
        sim.spawn(member)
    sim.sleep(0.5)
    sim.start_faults()
    sim.sleep(12)
    sim.heal()
    zk = sim.client()
    sim.wait_until(lambda: any(end > time.monotonic() for end in leases.values()))
    sim.wait_until(lambda: len(zk.get_children("/service/db/members")) == 3)

"""Nextdoor's service registry, which is a singleton."""

import pytest
from nd_service_registry import KazooServiceRegistry


@pytest.mark.quorate(faults_from="start_faults", clients=1)
def test_a_service_stays_registered(sim):
    registry = KazooServiceRegistry(server="zookeeper:2181")
    registry.set_node("/services/web/host:80", {"weight": 1})
    registry.get("/services/web")
    sim.start_faults()
    sim.sleep(20)
    sim.heal()
    # The client waits ever longer between its attempts to connect.
    sim.sleep(30)
    assert sim.client().exists("/services/web/host:80"), "the service is not registered"
    assert registry.get("/services/web")["children"] == ["host:80"], "the watcher is stale"

"""distconfig's ZooKeeper backend, whose watch reports each change. Its class `Config` needs Python 3.9 or older."""

import json

import pytest
from distconfig.backends.zookeeper import ZooKeeperBackend


@pytest.mark.quorate(faults_from="start_faults")
def test_every_reader_gets_the_last_configuration(sim):
    def read():
        backend = ZooKeeperBackend(sim.client())
        configuration = backend.get("/config")
        backend.add_listener(configuration.update)
        return configuration

    writer = sim.client(command_retry={"max_tries": -1})
    writer.create("/config", b'{"version": 0}')
    readers = [read() for _ in range(2)]
    sim.start_faults()
    for version in range(1, 6):
        sim.sleep(0.5)
        writer.retry(writer.set, "/config", json.dumps({"version": version}).encode())
    sim.heal()
    sim.sleep(10)
    assert [reader["version"] for reader in readers] == [5, 5], "a reader has kept an old configuration"

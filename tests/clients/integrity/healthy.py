"""The checks raise no false alarm beside the tools that operators run on a live data directory."""

import time
from functools import partial

from ..background import Background
from ..ensemble import Server
from ..file_tools import back_up, purge
from ..harness import Context, check, equal, test, until
from ..mixed import newest_zxid
from .load import Load
from .servers import Cluster, Output

# A server looks for missing files every 5 s, and must do so at least twice.
EXPOSURE_S = 11


class Backups(Background):
    """Copies the data directories again and again."""

    def __init__(self, context: Context, servers: list[Server]) -> None:
        self.copies = 0
        self._servers = servers
        super().__init__(context, "the backups")

    def _run(self) -> None:
        while not self.stopping.wait(0.3):
            for server in self._servers:
                self.copies += back_up(server)


def stays_quiet(context: Context, **settings: object) -> None:
    cluster = Cluster(context, 3, snapCount=40, **{"quorate.scrubInterval": 100}, **settings)
    cluster.ensemble.start()
    load = Load(context, cluster.servers)
    outputs = [Output(server) for server in cluster.servers]
    epoch, end = newest_zxid(cluster.servers) >> 32, time.monotonic() + EXPOSURE_S
    backups = Backups(context, cluster.servers)
    while time.monotonic() < end:
        for server in cluster.servers:
            until(f"the purge tool to remove a file of {server}", partial(purge, server))
            cluster.await_clean_pass([server])
    backups.stop()
    check(backups.copies, "no backup has succeeded")
    load.verify()
    equal([line for output in outputs for line in output.lines("WARN", "ERROR", "LOOKING")], [], "the alarms")
    equal(newest_zxid(cluster.servers) >> 32, epoch, "the epoch")
    equal(load.disconnects, 0, "the clients' disconnects")
    for name in ("file_repairs", "checksum_mismatches"):
        equal(cluster.total(name), 0, name)
    context.say(f"{cluster.total('scrubs')} passes, {backups.copies} backups, {load}")
    cluster.start_intact(cluster.kill_all())
    load.verify()


@test("integrity.healthy.tools", ci=False)
def tools(context: Context) -> None:
    """ZooKeeper's purge tool and file backups cause no election, disconnect, warning or repair."""
    stays_quiet(context)


@test("integrity.healthy.autopurge", ci=False)
def autopurge(context: Context) -> None:
    """Autopurge beside ZooKeeper's purge tool and file backups causes no election, disconnect, warning or repair."""
    stays_quiet(context, **{"autopurge.purgeInterval": "2s"})

"""A follower that has missed far more log than fits in its memory."""

import re
from pathlib import Path

from .. import wire
from ..ensemble import Server
from ..harness import Context, check, equal, test, until

CAP_BYTES = 256 << 20
VALUE_BYTES = 512 << 10
WINDOW = 8


def version(server: Server) -> int:
    """Returns the number of writes to /state that the server has applied."""
    with wire.Client(server.client_port) as client:
        client.call(wire.SYNC, wire.text("/"))
        return client.call(wire.EXISTS, wire.read("/state")).stat().version


@test("overload.catch-up", limit_s=900, ci=False)
def catch_up(context: Context) -> None:
    """Under a cap of 256 MiB, a follower catches up with ten times that much log, and can then form a quorum."""
    servers = context.ensemble(kinds=("quorate",), tickTime=2000, initLimit=10, syncLimit=5, forceSync="no")
    for server in servers.servers:
        server.wrapper = ["prlimit", f"--data={CAP_BYTES}", "--core=0"]
    servers.start()
    leader, away = servers.leader(), servers.follower()
    writes, body = 10 * CAP_BYTES // VALUE_BYTES, wire.set_data("/state", bytes(VALUE_BYTES))
    with wire.Client(leader.client_port) as client:
        equal(client.call(wire.CREATE, wire.create("/state", b"")).err, 0, "the create")
        equal(version(away), 0, "the version that the follower has seen")
        equal(away.stop(), None, "the stop")
        for _ in range(writes // WINDOW):
            for _ in range(WINDOW):
                client.send(wire.SET_DATA, body)
            equal([client.receive().err for _ in range(WINDOW)], [0] * WINDOW, "the writes")
    logged = sum(log.stat().st_size for log in (leader.data / "version-2").glob("log.*"))
    check(logged >= 10 * CAP_BYTES, f"the leader has only {logged} bytes of log")

    away.start()
    until(f"{away} to catch up", away.serves, 300)
    equal(version(away), writes, "the version on the follower")
    peak = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{away.process.pid}/status").read_text())[0]
    context.say(f"caught up with {logged >> 20} MiB of log, with a peak of {int(peak) >> 10} MiB resident")

    # It must also start from what it has stored, and acknowledge writes.
    away.kill9()
    away.start()
    until(f"{away} to serve again", away.serves, 300)
    next(server for server in servers.servers if server not in (leader, away)).kill9()
    with wire.Client(away.client_port) as client:
        equal(client.call(wire.SET_DATA, wire.set_data("/state", b"", writes)).err, 0, "a write that needs its vote")

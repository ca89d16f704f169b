"""A server whose disk fills up, on a small file system of its own."""

import os
import subprocess
from pathlib import Path

from .. import wire
from ..ensemble import Server
from ..harness import Context, check, equal, test

DISK_FAILURE = 10
# The shell keeps the namespace alive until its input is closed.
MOUNT = 'mount -t tmpfs -o size=4m none "$0" && echo "$1" >"$0/myid" && echo && read _'


def small_disk(context: Context, server: Server) -> Path:
    """Mounts a small file system on the server's data directory, and returns the path at which the test sees it."""
    holder = subprocess.Popen(
        ["unshare", "--map-root-user", "--mount", "sh", "-c", MOUNT, server.data, str(server.sid)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    context.cleanup(holder.communicate)
    check(holder.stdout and holder.stdout.readline(), "cannot mount a file system")
    server.wrapper = ["nsenter", f"--target={holder.pid}", "--user", "--mount", "--preserve-credentials", "--wd", "--"]
    return Path(f"/proc/{holder.pid}/root{server.data.resolve()}")


def take_remaining_space(data: Path) -> None:
    disk = os.statvfs(data)
    with (data / "filler").open("ab") as filler:
        filler.write(bytes(disk.f_bavail * disk.f_frsize))


def check_full_disk(context: Context, count: int) -> None:
    servers = context.ensemble(count, snapCount=10, preAllocSize=64)
    server = servers.servers[0]
    data = small_disk(context, server)
    servers.start()
    with wire.Client(server.client_port) as client:
        for n in range(100):
            value = n.to_bytes() + os.urandom(10_000)
            request = (wire.SET_DATA, wire.set_data("/a", value)) if n else (wire.CREATE, wire.create("/a", value))
            equal(client.call(*request).err, 0, "a write")
        client.close()
    equal(server.stop(), None, "the stop")
    snapshots = sorted(data.glob("version-2/snapshot.*"), key=lambda file: int(file.suffix[1:], 16))
    check(len(snapshots) > 5, f"too few snapshots: {snapshots}")
    corrupt = snapshots[-2]
    corrupt.write_bytes(corrupt.read_bytes()[:-40] + bytes(40))
    take_remaining_space(data)

    server.start()
    equal(server.wait_exit(), DISK_FAILURE, "the exit code on a full disk")
    check("set autopurge.purgeInterval" in server.log_text(), "the server does not advise autopurge")
    check(all(file.exists() for file in snapshots), "a snapshot was removed without autopurge")

    server.configure({**servers.settings, "autopurge.purgeInterval": 24}, servers.members)
    server.start()
    servers.wait_serving()
    check("old files" in server.log_text(), "the log does not mention the purge")
    equal([file for file in snapshots if file.exists()], snapshots[-4:], "three valid snapshots and the corrupt one")
    with wire.Client(server.client_port) as client:
        check(client.call(wire.GET_DATA, wire.read("/a")).data() == value, "the last write is missing")
        equal(client.call(wire.CREATE, wire.create("/b", b"")).err, 0, "a write after the purge")
        client.close()


@test("findings.full-disk.standalone")
def standalone(context: Context) -> None:
    """With autopurge, as its message advises, a standalone server starts on a full disk."""
    check_full_disk(context, 1)


@test("findings.full-disk.member")
def member(context: Context) -> None:
    """With autopurge, a member starts on a full disk."""
    check_full_disk(context, 3)

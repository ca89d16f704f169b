"""Disks on which every fsync is slow, or hangs, and tools that work on the servers' files."""

import asyncio
import contextlib
from collections.abc import Iterator

from ...file_tools import back_up, purge
from ..compare import condition
from ..member import Member
from ..rig import Rig


@contextlib.contextmanager
def slow(rig: Rig, seconds: float, *servers: Member) -> Iterator[None]:
    """Delays every fsync of these servers."""
    for server in servers:
        server.slow_disk(seconds)
    yield
    for server in servers:
        server.slow_disk(0)
    least = min(server.slow_fsyncs for server in servers)
    rig.prove(least, f"at least {least} fsyncs per slow disk were delayed")


@condition(libraries=True, session_s=10)
async def slow_disks(rig: Rig) -> None:
    """Every fsync takes 300 ms, under eight client libraries."""
    with slow(rig, 0.3, *rig.servers):
        await asyncio.sleep(8)


@condition()
async def resume_on_slow_disks(rig: Rig) -> None:
    """Every fsync takes 2.5 s, and six clients with 6 s sessions lose their connections."""
    clients = await rig.clients(6, *rig.servers, timeout_s=6)
    with slow(rig, 2.5, *rig.servers):
        await asyncio.sleep(1)
        for client in clients:
            client.drop()
        await asyncio.sleep(9)
    rig.prove(all(client.ended or client.connections > 1 for client in clients), "all six had to reconnect")


@condition(libraries=True, session_s=12)
async def backlog_on_slow_disks(rig: Rig) -> None:
    """Every fsync takes 1 s, and 60 MB of writes queue up in front of eight client libraries."""
    await rig.fill(["/large"])
    writers = await rig.clients(40, *rig.followers, timeout_s=12)
    with slow(rig, 1, *rig.servers):
        written = await asyncio.gather(*(writer.set("/large", 100_000) for _ in range(15) for writer in writers))
    rig.prove(sum(written) > 20, f"{sum(written)} writes of 100 kB")


@condition(session_s=6)
async def slow_disk_on_follower(rig: Rig) -> None:
    """One follower takes 2 s for every fsync, and sessions time out after 6 s."""
    with slow(rig, 2, rig.followers[0]):
        await asyncio.sleep(12)


@condition(session_s=6)
async def slow_disk_on_leader(rig: Rig) -> None:
    """The leader takes 2 s for every fsync, for four times syncLimit, and sessions time out after 6 s."""
    with slow(rig, 2, rig.leader):
        await asyncio.sleep(40)


@condition()
async def disk_hangs_on_leader(rig: Rig) -> None:
    """The leader's disk hangs for 14 s, which is longer than syncLimit."""
    with slow(rig, 14, rig.leader):
        await asyncio.sleep(14)


@condition()
async def stall_beside_slow_disk(rig: Rig) -> None:
    """One follower takes 1 s for every fsync, and the leader is stopped for 2 s."""
    with slow(rig, 1, rig.followers[0]):
        await asyncio.sleep(4)
        await rig.leader.pause(2)
        await asyncio.sleep(8)


@condition()
async def disks_stall(rig: Rig) -> None:
    """All disks hang for 7 s, as shared storage does when it fails over."""
    with slow(rig, 7, *rig.servers):
        await asyncio.sleep(7)


@condition()
async def disks_hang(rig: Rig) -> None:
    """All disks hang for 14 s, which is longer than syncLimit."""
    with slow(rig, 14, *rig.servers):
        await asyncio.sleep(14)


@condition()
async def failover_on_slow_disks(rig: Rig) -> None:
    """Every fsync takes 250 ms, and the leader is killed."""
    with slow(rig, 0.25, *rig.servers):
        await asyncio.sleep(1)
        await rig.leader.kill()
        await asyncio.sleep(1)
        await rig.serving(rig.followers)


@condition(snap_count=20)
async def purge_and_backup(rig: Rig) -> None:
    """ZooKeeper's purge tool, tar and cp work on the data directories of the running servers."""
    purges = copies = 0
    for server in rig.servers * 2:
        await asyncio.sleep(2)
        purges += await asyncio.to_thread(purge, server)
        copies += await asyncio.to_thread(back_up, server)
    rig.prove(purges and copies, f"{purges} purges removed files, beside {copies} backups")

"""Servers that are paused, starved of CPU, killed, restarted, or away for long."""

import asyncio
import shutil

from ... import wire
from ..compare import condition
from ..member import Member
from ..rig import Rig


async def pause(rig: Rig, seconds: float, *servers: Member) -> None:
    shortest = min(await asyncio.gather(*(server.pause(seconds) for server in servers)))
    rig.prove(shortest >= seconds, f"stopped for {shortest:.1f} s")
    await asyncio.sleep(2)


async def starve(rig: Rig, server: Member) -> None:
    await rig.fill(["/busy"])
    writer = await rig.client(server)
    writes = writer.pipeline([(wire.SET_DATA, wire.set_data("/busy", bytes(1000)))] * 1000, 50)
    stops, written = await asyncio.gather(server.starve(10), writes)
    rig.prove(stops >= 20 and written >= 100, f"stopped {stops} times during {written} writes")


async def restart(rig: Rig, server: Member) -> None:
    """Starts a server that is down, and waits until it serves or exits."""
    rig.prove(not await server.word("srvr"), f"server {server.sid} was down")
    server.start()
    await rig.serving([server])


@condition(session_s=10)
async def paused_follower(rig: Rig) -> None:
    """A follower is stopped for 3 s, and sessions time out after 10 s."""
    await pause(rig, 3, rig.followers[0])


@condition()
async def long_paused_follower(rig: Rig) -> None:
    """A follower is stopped for 13 s, which is longer than syncLimit."""
    await pause(rig, 13, rig.followers[0])


@condition()
async def paused_leader(rig: Rig) -> None:
    """The leader is stopped for 3.2 s, while the followers have ten idle 6 s sessions."""
    await rig.clients(10, *rig.followers, timeout_s=6)
    await pause(rig, 3.2, rig.leader)


@condition(libraries=True, session_s=30)
async def long_paused_leader(rig: Rig) -> None:
    """The leader is stopped for 8 s, which is just within syncLimit, under eight client libraries."""
    await pause(rig, 8, rig.leader)


@condition()
async def paused_busy_leader(rig: Rig) -> None:
    """The leader is stopped for 2 s among 20,000 writes, so that it misses more than the others keep in memory."""
    await rig.fill(["/busy"])
    writer = await rig.client(rig.followers[0])
    writes = asyncio.ensure_future(writer.pipeline([(wire.SET_DATA, wire.set_data("/busy", b"x"))] * 20_000, 100))
    await asyncio.sleep(0.3)
    await pause(rig, 2, rig.leader)
    rig.prove(await writes == 20_000, "all writes succeeded")


@condition(session_s=20)
async def repeated_pauses(rig: Rig) -> None:
    """Each server in turn is stopped for 1.2 s, three times over."""
    for server in rig.servers * 3:
        await pause(rig, 1.2, server)


@condition()
async def silent_leader(rig: Rig) -> None:
    """The leader is stopped for 16 s, while the followers have ten idle 6 s sessions."""
    await rig.clients(10, *rig.followers, timeout_s=6)
    await pause(rig, 16, rig.leader)


@condition(session_s=20)
async def paused_ensemble(rig: Rig) -> None:
    """All servers are stopped for 5 s, as when their host is migrated."""
    await pause(rig, 5, *rig.servers)


@condition(session_s=10)
async def starved_follower(rig: Rig) -> None:
    """A busy follower gets 5% of a CPU."""
    await starve(rig, rig.followers[0])


@condition(session_s=10)
async def starved_leader(rig: Rig) -> None:
    """A busy leader gets 5% of a CPU."""
    await starve(rig, rig.leader)


@condition(libraries=True)
async def killed_leader(rig: Rig) -> None:
    """The leader is killed and restarted, under eight client libraries."""
    await rig.leader.kill()
    await asyncio.sleep(3)
    await restart(rig, rig.leader)


@condition(libraries=True)
async def rolling_restart(rig: Rig) -> None:
    """The servers are restarted one at a time, the leader last, under eight client libraries."""
    for server in (*rig.followers, rig.leader):
        complaint = await asyncio.to_thread(server.stop)
        rig.observed.server_crashes += complaint is not None
        await restart(rig, server)
        await asyncio.sleep(2)


@condition()
async def lost_quorum(rig: Rig) -> None:
    """Both followers are down for 6 s."""
    await asyncio.gather(*(server.kill() for server in rig.followers))
    await asyncio.sleep(6)
    await asyncio.gather(*(restart(rig, server) for server in rig.followers))


@condition()
async def long_absence(rig: Rig) -> None:
    """A follower returns after 200 MB of writes to one znode."""
    await rig.fill(["/state"])
    await rig.followers[0].kill()
    written = await rig.admin.pipeline([(wire.SET_DATA, wire.set_data("/state", bytes(40_000)))] * 5000, 50)
    rig.prove(written == 5000, f"it missed {written} writes of 40 kB")
    await restart(rig, rig.followers[0])


@condition(links=True)
async def empty_follower_on_slow_link(rig: Rig) -> None:
    """A follower returns with an empty disk, and fetches a tree of 20 MB at 3 MB/s."""
    follower = rig.followers[0]
    await follower.kill()
    for directory in [path for path in follower.data.iterdir() if path.is_dir()]:
        shutil.rmtree(directory)
    await rig.fill((f"/n{number}" for number in range(2000)), 10_000)
    follower.link.bytes_per_s = 3e6
    await restart(rig, follower)
    rig.prove(follower.link.slowed > 20e6, f"{follower.link.slowed} bytes were throttled")

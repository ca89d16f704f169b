"""A name service that fails, hangs or is out of date, while the servers know each other by name."""

import asyncio

from ..compare import condition
from ..name_service import machine
from ..rig import Rig

# A JVM keeps the result of a lookup for 30 s.
CACHE_S = 31
OUTAGE_S = 12


async def spoil(rig: Rig, fault: str) -> None:
    rig.names.fault = fault
    await asyncio.sleep(CACHE_S)


async def replace_leader(rig: Rig, fault: str) -> None:
    await spoil(rig, fault)
    await rig.leader.kill()
    if not await rig.elected(rig.followers, 40):
        rig.observed.fail("no leader without the name service")
    rig.prove(rig.names.spoiled, f"{rig.names.spoiled} lookups went wrong")
    rig.names.fault = ""


@condition(names=True)
async def leader_dies_while_lookups_fail(rig: Rig) -> None:
    """Every lookup fails, and the leader is killed."""
    await replace_leader(rig, "fail")


@condition(names=True)
async def leader_dies_while_lookups_hang(rig: Rig) -> None:
    """No lookup gets an answer, and the leader is killed."""
    await replace_leader(rig, "hang")


@condition(names=True)
async def leader_dies_while_lookups_deny(rig: Rig) -> None:
    """The name service says that no name exists, and the leader is killed."""
    await replace_leader(rig, "deny")


@condition(names=True, session_s=10)
async def leader_pauses_while_lookups_hang(rig: Rig) -> None:
    """No lookup gets an answer, and the leader is stopped for 2 s."""
    await spoil(rig, "hang")
    stopped = await rig.leader.pause(2)
    await asyncio.sleep(OUTAGE_S)
    rig.prove(stopped >= 2, f"stopped for {stopped:.1f} s, {rig.names.spoiled} lookups hung")
    rig.names.fault = ""


@condition(names=True)
async def server_moves_while_lookups_are_stale(rig: Rig) -> None:
    """The server with the lowest id moves, and its name has the old address for 12 s more. The others must dial it."""
    server, address = rig.servers[0], "127.0.0.99"
    await server.kill()
    machine(server.directory, server.name, address)
    server.start()
    await asyncio.sleep(OUTAGE_S)
    rig.prove(not await rig.serving([server], 1), "the server stayed out until its name was right")
    rig.names.records[server.name] = address
    # ZooKeeper's notifications back off to a minute.
    await rig.serving([server], 150)

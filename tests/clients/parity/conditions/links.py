"""Slow, distant, lossy and broken links, between servers and to clients."""

import asyncio

from ..compare import condition
from ..network import lose_packets
from ..rig import Rig


@condition(links=True)
async def slow_follower(rig: Rig) -> None:
    """One follower receives 300 kB/s while 5 MB/s are written for 12 s by a client with a 6 s session."""
    link = rig.followers[0].link
    await rig.fill(["/large"])
    writer = await rig.client(rig.leader, 6)
    link.bytes_per_s = 300_000
    writes = []
    for _ in range(1200):
        writes.append(asyncio.create_task(writer.set("/large", 50_000)))
        await asyncio.sleep(0.01)
    written = sum(await asyncio.gather(*writes))
    link.bytes_per_s = None
    rig.prove(link.slowed > 1e6 and written > 100, f"{written} writes of 50 kB; {link.slowed} bytes were throttled")


@condition(links=True)
async def slow_followers(rig: Rig) -> None:
    """Both followers receive 4 MB/s, and 48 clients write 500 kB at once."""
    await rig.fill(["/large"])
    writers = await rig.clients(48, *rig.servers)
    for server in rig.followers:
        server.link.bytes_per_s = 4e6
    await asyncio.gather(*(writer.set("/large", 500_000) for writer in writers))
    least = min(server.link.slowed for server in rig.followers)
    rig.prove(least > 10e6, f"each link throttled at least {least} bytes")


@condition(links=True, session_s=4)
async def distant_follower(rig: Rig) -> None:
    """One follower has a round trip of 400 ms to its leader, and sessions time out after 4 s."""
    link = rig.followers[0].link
    link.delay_s = 0.2
    await asyncio.sleep(10)
    rig.prove(link.slowed and rig.observed.pause_s >= 0.4, f"{link.slowed} bytes were delayed")


@condition(links=True, session_s=4)
async def distant_leader(rig: Rig) -> None:
    """Both followers have a round trip of 500 ms to the leader, and sessions time out after 4 s."""
    for server in rig.followers:
        server.link.delay_s = 0.25
    await asyncio.sleep(10)
    rig.prove(rig.observed.pause_s >= 1, f"{sum(server.link.slowed for server in rig.followers)} bytes were delayed")


@condition(links=True, session_s=6)
async def distant_reconnects(rig: Rig) -> None:
    """The followers are 300 ms from the leader, and 30 clients with 6 s sessions reconnect three times."""
    for server in rig.followers:
        server.link.delay_s = 0.15
    clients = await rig.clients(30, *rig.servers, timeout_s=6)
    for _ in range(3):
        for client in clients:
            client.drop()
        await asyncio.gather(*(client.set("/") for client in clients))
    resumed = sum(client.connections - 1 for client in clients)
    rig.prove(resumed >= 30 and rig.observed.pause_s >= 0.6, f"{resumed} sessions were resumed")


@condition(lossy=True)
async def lossy_servers(rig: Rig) -> None:
    """5% of the packets between the servers are lost."""
    ports = [port for server in rig.servers for port in (server.quorum_port, server.election_port)]
    dropped = await lose_packets(ports, 5, 12)
    rig.prove(dropped >= 5, f"{dropped} packets were dropped")


@condition(lossy=True, libraries=True, session_s=30)
async def network_blips(rig: Rig) -> None:
    """All packets between the servers are lost for 0.3 s, 0.8 s, 1.5 s and 3 s, under eight client libraries."""
    ports = [port for server in rig.servers for port in (server.quorum_port, server.election_port)]
    for seconds in (0.3, 0.8, 1.5, 3):
        dropped = await lose_packets(ports, 100, seconds)
        rig.prove(dropped, f"{dropped} packets were dropped in {seconds} s")
        await asyncio.sleep(2 + 2 * seconds)


@condition(lossy=True, libraries=True)
async def lossy_clients(rig: Rig) -> None:
    """5% of the packets between the servers and eight client libraries are lost."""
    dropped = await lose_packets([server.client_port for server in rig.servers], 5, 10)
    rig.prove(dropped >= 5, f"{dropped} packets were dropped")


@condition(links=True)
async def follower_cut_off(rig: Rig) -> None:
    """A follower's link to its leader carries nothing for 14 s."""
    held = await rig.followers[0].link.stall(14)
    rig.prove(held >= 1, f"{held} streams were held")


@condition(links=True)
async def flapping_link(rig: Rig) -> None:
    """A follower's connection to its leader is reset four times."""
    follower, resets = rig.followers[0], 0
    for _ in range(4):
        resets += follower.link.reset()
        await asyncio.sleep(2)
        await rig.serving([follower])
    rig.prove(resets >= 4, f"{resets} connections were reset")


@condition()
async def slow_readers(rig: Rig) -> None:
    """60 clients of one server each read 900 kB at 110 kB/s."""
    await rig.fill(["/large"], 900_000)
    link = rig.link()
    readers = await rig.clients(60, rig.leader, link=link)
    link.bytes_per_s = 110_000
    await asyncio.gather(*(reader.get("/large") for reader in readers))
    rig.prove(link.slowed > 5e6, f"{link.slowed} bytes were throttled")


@condition()
async def slow_writers(rig: Rig) -> None:
    """40 clients of one server each send 800 kB at 150 kB/s."""
    await rig.fill(["/large"])
    link = rig.link()
    writers = await rig.clients(40, rig.followers[0], link=link)
    link.bytes_per_s = 150_000
    await asyncio.gather(*(writer.set("/large", 800_000) for writer in writers))
    rig.prove(link.slowed > 5e6, f"{link.slowed} bytes were throttled")


@condition()
async def stalled_readers(rig: Rig) -> None:
    """The link of 30 clients stalls for 5 s while each receives three values of 900 kB."""
    await rig.fill(["/large"], 900_000)
    link = rig.link()
    readers = await rig.clients(30, rig.leader, link=link)
    link.bytes_per_s = 1e6
    reads = asyncio.gather(*(reader.get("/large") for reader in readers * 3))
    await asyncio.sleep(0.5)
    held = await link.stall(5)
    await reads
    rig.prove(held >= 10, f"{held} streams were held")

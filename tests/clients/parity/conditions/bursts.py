"""Bursts of writes, connections, expiries, watches and events."""

import asyncio
from collections.abc import Sequence

from ... import wire
from ..client import Client, multi
from ..compare import condition
from ..observed import within
from ..rig import Rig


async def watch_all(watchers: Sequence[Client], path: str, events: int) -> None:
    """Gives each client a recursive watch, from which it expects this number of events."""
    for watcher in watchers:
        await watcher.call(wire.SYNC, wire.text("/"))
        await watcher.watch_recursively(path)
        watcher.expected_events += events


@condition()
async def large_writes(rig: Rig) -> None:
    """60 clients of one server write 800 kB at the same moment, at 1 Gbit/s in total."""
    await rig.fill(["/large"])
    link = rig.link()
    writers = await rig.clients(60, rig.leader, link=link)
    link.bytes_per_s = 2e6
    await asyncio.gather(*(writer.set("/large", 800_000) for writer in writers))
    rig.prove(link.slowed > 16e6, f"{link.slowed} bytes were sent")


@condition()
async def deep_pipeline(rig: Rig) -> None:
    """One client sends 10,000 writes and reads without waiting for a reply."""
    client = await rig.client(rig.followers[0])
    requests = [(wire.SET_DATA, wire.set_data("/", bytes(100))), (wire.GET_DATA, wire.read("/"))] * 5000
    done = await client.pipeline(requests, len(requests))
    rig.prove(done > 5000, f"{done} requests were answered")


@condition()
async def large_multis(rig: Rig) -> None:
    """30 clients each send a multi of 1,000 creates and 300 kB."""
    clients = await rig.clients(30, *rig.servers)

    async def send(number: int, client: Client) -> bool:
        creates = [(wire.CREATE, wire.create(f"/m{number}-{n}", bytes(250))) for n in range(1000)]
        return await client.call(*multi(creates)) is not None

    done = sum(await asyncio.gather(*(send(*each) for each in enumerate(clients))))
    rig.prove(done >= 10, f"{done} multis were committed")


@condition()
async def reconnect_storm(rig: Rig) -> None:
    """400 clients with 100 watches each reconnect at once, and then all get an event."""
    clients = await rig.clients(400, *rig.servers, timeout_s=20)
    await asyncio.gather(*(client.watch_absent([f"/w{n}" for n in range(100)]) for client in clients))
    for client in clients:
        client.drop()
        client.expected_events += 1
    await rig.fill(["/w7"])
    await within(30, lambda: all(client.ended or client.connections > 1 for client in clients))
    resumed = sum(client.connections > 1 for client in clients)
    rig.prove(resumed > 200, f"{resumed} sessions were resumed")


@condition()
async def session_churn(rig: Rig) -> None:
    """600 short-lived clients, 30 at a time, each open a session, take a lock and leave."""

    async def visit(number: int) -> bool:
        client = await rig.client(rig.servers[number % 3])
        locked = await client.create("/job-", flags=wire.EPHEMERAL | wire.SEQUENTIAL)
        await client.close()
        return locked

    locks = sum([sum(await asyncio.gather(*map(visit, range(30)))) for _ in range(20)])
    rig.prove(locks > 300, f"{locks} locks were taken")


@condition()
async def expiry_storm(rig: Rig) -> None:
    """300 sessions with ten ephemerals each expire together, under 15 recursive watchers."""
    await rig.fill(["/members"])
    owners = await rig.clients(300, *rig.servers, timeout_s=8)
    await asyncio.gather(*(rig.fill([f"/members/{o}-{n}" for n in range(10)], owner=c) for o, c in enumerate(owners)))
    watchers = await rig.clients(15, *rig.servers)
    await watch_all(watchers, "/members", 3000)
    for owner in owners:
        owner.stop()
    await within(40, lambda: any(watcher.events >= 3000 for watcher in watchers))
    left = (await rig.admin.get("/members")).stat().num_children
    rig.prove(left < 3000, f"{3000 - left} ephemerals expired")


@condition()
async def event_burst(rig: Rig) -> None:
    """A session with 2,000 ephemerals of 400-byte paths ends, under 60 recursive watchers on one server."""
    await rig.fill(["/services"])
    owner = await rig.client(rig.leader)
    await rig.fill((f"/services/{number:0390}" for number in range(2000)), owner=owner)
    watchers = await rig.clients(60, rig.followers[0])
    await watch_all(watchers, "/services", 2000)
    await owner.close()
    await rig.admin.call(wire.SYNC, wire.text("/"))
    left = (await rig.admin.get("/services")).stat().num_children
    rig.prove(left == 0, f"{2000 - left} ephemerals were deleted")


@condition()
async def stalled_watcher(rig: Rig) -> None:
    """A recursive watcher reads nothing for 8 s, as in a long garbage collection, while 20 MB of events arise."""
    path = "/jobs/" + "j" * 1000
    await rig.fill(["/jobs", path])
    link = rig.link()
    await watch_all(await rig.clients(1, rig.followers[0], link=link), "/jobs", 20_000)
    writes = rig.admin.pipeline([multi([(wire.SET_DATA, wire.set_data(path, b""))] * 100)] * 200, 4)
    held, written = await asyncio.gather(link.stall(8), writes)
    rig.prove(held and written == 200, f"{written * 100} events arose")


@condition()
async def thundering_herd(rig: Rig) -> None:
    """300 clients of one server watch a value of 200 kB, and all read it when it changes."""
    await rig.fill(["/config"])
    clients = await rig.clients(300, rig.leader)

    async def follow(client: Client) -> bool:
        client.expected_events += 1
        return await within(30, lambda: client.events) and await client.get("/config") is not None

    await asyncio.gather(*(client.watch("/config") for client in clients))
    await rig.admin.set("/config", 200_000)
    reads = sum(await asyncio.gather(*map(follow, clients)))
    rig.prove(reads > 100, f"{reads} clients read the new value")


@condition()
async def watch_listing(rig: Rig) -> None:
    """An operator lists 200,000 watches of 400-byte paths with `wchc`."""
    server, paths = rig.followers[0], [f"/tables/{number:0392}" for number in range(4000)]
    for client in await rig.clients(50, server):
        await client.watch_absent(paths)
    watches = await server.measure("watch_count")
    rig.prove(watches >= 200_000, f"{watches} watches; {len(await server.word('wchc', 30))} bytes were listed")


@condition()
async def many_watches(rig: Rig) -> None:
    """Four caches on one server each watch 45,000 paths of their own."""
    server = rig.followers[0]
    for number, client in enumerate(await rig.clients(4, server)):
        await client.watch_absent([f"/cache{number}-{n:0110}" for n in range(45_000)])
        client.expected_events += 1
    await rig.fill(f"/cache{number}-{0:0110}" for number in range(4))
    watches = await server.measure("watch_count")
    rig.prove(watches > 80_000, f"{watches} watches")

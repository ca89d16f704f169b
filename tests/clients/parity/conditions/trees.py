"""Wide, deep and large trees, and one that outgrows the memory."""

import asyncio
import itertools
import re

from ... import wire
from ..client import MULTI_READ, multi
from ..compare import condition
from ..rig import Rig

# The libraries for Rust and Go report BadArguments in words.
REFUSAL = re.compile(r"(error|:) -8\b|rust: bad arguments|go: invalid arguments")
MULTI_READ_FLAG = 0x40


@condition(libraries=True)
async def wide_tree(rig: Rig) -> None:
    """Eight client libraries and 40 other clients list a znode with 40,000 children."""
    await rig.fill(["/queue", *(f"/queue/item-{number:010}" for number in range(40_000))])
    readers = [*rig.libraries, *await rig.clients(40, *rig.servers)]
    listed = sum(await asyncio.gather(*(reader.children("/queue") for reader in readers)))
    width = (await rig.admin.get("/queue")).stat().num_children
    rig.prove(width == 40_000 and listed >= 24, f"{listed} lists of {width} children")


@condition()
async def deep_tree(rig: Rig) -> None:
    """A client builds and deletes a chain of 900 levels, under a recursive watcher."""
    watcher = await rig.client(rig.followers[0])
    await watcher.watch_recursively("/level")
    paths = ["/level" * depth for depth in range(1, 901)]
    requests = [(wire.CREATE, wire.create(path, b"")) for path in paths]
    requests += [(wire.DELETE, wire.delete(path)) for path in reversed(paths)]
    watcher.expected_events = await rig.admin.pipeline(requests, 50)
    rig.prove(watcher.expected_events > 900, f"{watcher.expected_events} writes")


@condition()
async def large_tree(rig: Rig) -> None:
    """The leader of a tree with 100,000 znodes is killed and restarted."""
    await rig.fill(f"/d{directory}" for directory in range(100))
    await rig.fill((f"/d{number % 100}/n{number}" for number in range(100_000)), 100)
    znodes = await rig.leader.measure("znode_count")
    await rig.leader.kill()
    rig.leader.start()
    await rig.serving(rig.servers)
    rig.prove(znodes > 100_000, f"{znodes} znodes")


@condition()
async def clickhouse_reads(rig: Rig) -> None:
    """A client reads 10,000 znodes as ClickHouse does: in one multiRead of 1.3 MB if the server offers that."""
    parent = "/clickhouse-tables-6f1c2d3e-4a5b-4c6d-8e7f-90a1b2c3d4e5-01-blocks"
    paths = [f"{parent}/202612_{10**19 + number}_{10**19 + 7 * number}" for number in range(10_000)]
    await rig.fill([parent, *paths])
    client = await rig.client(rig.leader)
    flags = await client.call(wire.GET_DATA, wire.read("/keeper/feature_flags"), tolerate=wire.NO_NODE)
    reads = [(wire.EXISTS, wire.read(path)) for path in paths]
    if flags.err == 0 and flags.data()[0] & MULTI_READ_FLAG:
        reply = await client.call(*multi(reads, MULTI_READ))
        if reply and len(reply.body) < wire.STAT_BYTES * len(paths):
            rig.observed.fail("results of the multiRead are missing")
        way = "one multiRead"
    else:
        way = f"{await client.pipeline(reads, 1000)} requests"
    width = (await rig.admin.get(parent)).stat().num_children
    rig.prove(width == len(paths), f"{width} znodes were requested in {way}")


@condition(libraries=True, session_s=10, heap_mib=192)
async def full_memory(rig: Rig) -> None:
    """A client creates znodes until that fails, and then eight client libraries try to create one."""
    filler = await rig.client(rig.leader, 10)
    create = (wire.CREATE, wire.create("/filler-", bytes(50_000), wire.SEQUENTIAL))
    stored = await filler.pipeline(itertools.repeat(create, 10_000), 20)
    rig.prove(100 < stored < 10_000, f"the first write failed after {stored // 20} MB")
    await asyncio.gather(*(library.create(f"/{library.name}", 60_000) for library in rig.libraries))
    # No server stores without end. The size is compared instead of the refusals, and any other error counts.
    rig.observed.stored_mb = stored // 20
    rig.observed.failures = {cause: n for cause, n in rig.observed.failures.items() if not REFUSAL.search(cause)}


# With the usual heap, ZooKeeper can run out of memory before the session ends.
@condition(heap_mib=512)
async def large_session_ends(rig: Rig) -> None:
    """A session with 100,000 ephemeral znodes ends, which keeps every server busy at once."""
    owner = await rig.client(rig.followers[0])
    await rig.fill((f"/{number:x}" for number in range(100_000)), owner=owner)
    before = await rig.leader.measure_until("ephemerals_count", lambda count: count > 100_000)
    await owner.close()
    await asyncio.sleep(3)
    # The bystanders' locks remain, so 0 means that the server has not answered.
    ended = before - await rig.leader.measure_until("ephemerals_count", lambda count: 0 < count <= before - 100_000)
    rig.prove(ended == 100_000, f"{ended} ephemeral znodes were deleted")

"""kazoo's recipes, unmodified, under seeds. README.md lists what the expected failures have found."""

import contextlib
import datetime
import random
import time

import pytest
from kazoo.exceptions import KazooException, NoNodeError
from kazoo.recipe.cache import TreeCache

from pytest_quorate import Stuck
from pytest_quorate.faults import KINDS

pytestmark = [pytest.mark.quorate(seeds=100), pytest.mark.filterwarnings("error::pytest.PytestWarning")]


def fails(error, reason):
    return pytest.mark.xfail(raises=error, reason=reason, strict=True)


def test_lock(sim):
    def work(zk):
        for _ in range(4):
            with zk.Lock("/lock"):
                sim.sleep(0.2)

    sim.run(work)


def test_read_write_lock(sim):
    def work(zk):
        for _ in range(4):
            with random.choice([zk.ReadLock, zk.WriteLock])("/lock"):
                sim.sleep(0.2)

    sim.run(work)


def test_election_lets_every_contender_lead(sim):
    sim.run(lambda zk: zk.Election("/election").run(sim.sleep, 1))


@fails(AssertionError, "a leader whose session has expired keeps running")
def test_election_has_one_leader(sim):
    leaders = []

    def lead():
        leaders.append(None)
        assert len(leaders) == 1
        sim.sleep(1)
        leaders.pop()

    sim.run(lambda zk: zk.Election("/election").run(lead))


def test_semaphore(sim):
    def work(zk):
        for _ in range(3):
            with zk.Semaphore("/semaphore", max_leases=2):
                sim.sleep(0.3)

    sim.run(work)


@fails(AssertionError, "get() loses the entry if the reply to its delete is lost")
def test_queue_delivers_every_entry(sim):
    def work(zk):
        queue, taken = zk.Queue("/queue"), []
        for _ in range(3):
            entry = random.randbytes(4)
            zk.retry(queue.put, entry)
            sent.add(entry)
            taken.append(zk.retry(queue.get))
            sim.sleep(0.5)
        return taken

    sent = set()
    taken = sum(sim.run(work), [])
    assert sent <= {*taken, *iter(sim.client().Queue("/queue").get, None)}


@fails(AssertionError, "an entry stays locked if the reply to its lock is lost")
def test_locking_queue_delivers_every_entry(sim):
    def work(zk):
        queue = zk.LockingQueue("/queue")
        for _ in range(3):
            entry = random.randbytes(4)
            zk.retry(queue.put, entry)
            sent.add(entry)
            taken.add(zk.retry(queue.get, 1))
            with contextlib.suppress(NoNodeError):
                zk.retry(queue.consume)

    sent, taken = set(), set()
    sim.run(work)
    queue = sim.client().LockingQueue("/queue")
    while entry := queue.get(1):
        taken.add(entry)
        queue.consume()
    assert sent <= taken


@fails(Stuck, "the watch is not set again after a disconnection")
def test_barrier(sim):
    def wait():
        zk = sim.client()
        zk.retry(zk.Barrier("/barrier").wait)

    barrier = sim.client().Barrier("/barrier")
    barrier.create()
    waiters = [sim.spawn(wait) for _ in range(2)]
    sim.sleep(2)
    assert all(waiter.is_alive() for waiter in waiters)
    barrier.remove()
    for waiter in waiters:
        waiter.join()


@fails(Stuck, "the watch is not set again after a disconnection")
def test_double_barrier(sim):
    def work(zk):
        barrier = zk.DoubleBarrier("/barrier", 3)
        barrier.enter()
        sim.sleep(1)
        barrier.leave()

    sim.run(work)


@fails(AssertionError, "a member does not join again after its session has expired")
def test_party(sim):
    def work(zk):
        zk.Party("/party", "member").join()
        sim.sleep(2)

    sim.run(work)
    assert len(sim.client().Party("/party")) == 3


def change_tree(sim, zk):
    for _ in range(4):
        path = f"/tree/{random.randrange(3)}"
        with contextlib.suppress(NoNodeError):
            zk.retry(zk.ensure_path, path)
            zk.retry(zk.set, random.choice(["/tree", path]), random.randbytes(4))
            if random.random() < 0.3:
                zk.retry(zk.delete, path)
        sim.sleep(0.5)


LOST_WATCH = fails(Stuck, "ChildrenWatch misses a disconnection that directly follows its reply")


@pytest.mark.parametrize("part", ["data", pytest.param("children", marks=LOST_WATCH)])
def test_watchers_converge(sim, part):
    def work(zk):
        seen = {}
        zk.retry(zk.ensure_path, "/tree")
        zk.DataWatch("/tree", lambda data, _: seen.update(data=data))
        zk.ChildrenWatch("/tree", lambda children: seen.update(children=sorted(children)))
        change_tree(sim, zk)
        return seen

    views = sim.run(work)
    zk = sim.client()
    final = {"data": zk.get("/tree")[0], "children": sorted(zk.get_children("/tree"))}
    sim.wait_until(lambda: all(view[part] == final[part] for view in views))


def test_tree_cache_converges(sim):
    def work(zk):
        cache = TreeCache(zk, "/tree")
        zk.retry(zk.ensure_path, "/tree")
        with contextlib.suppress(KazooException):
            cache.start()
        change_tree(sim, zk)
        return cache

    def view(cache):
        nodes = {name: cache.get_data(f"/tree/{name}") for name in cache.get_children("/tree")}
        return {name: node and node.data for name, node in nodes.items()}

    caches = sim.run(work)
    zk = sim.client()
    final = {name: zk.get(f"/tree/{name}")[0] for name in zk.get_children("/tree")}
    sim.wait_until(lambda: all(view(cache) == final for cache in caches))


def test_lease_has_one_holder(sim):
    def now():
        return datetime.datetime.fromtimestamp(time.time(), datetime.UTC).replace(tzinfo=None)

    def work(zk):
        with contextlib.suppress(KazooException):
            return bool(zk.NonBlockingLease("/lease", datetime.timedelta(hours=1), utcnow=now))

    assert sim.run(work).count(True) <= 1


@fails(
    (Stuck, ValueError),
    "after an expiry, a partitioner keeps a lock in the next session, or does not find itself among the members",
)
@pytest.mark.quorate(faults=KINDS)  # The expiry must come within a short wait, which few pauses achieve.
def test_partitioner_divides_the_set(sim):
    def serve():
        zk = sim.client()
        while True:
            partitioner = partitioners[zk] = zk.retry(zk.SetPartitioner, "/work", range(4), time_boundary=0.5)
            while not partitioner.failed:
                if partitioner.release:
                    partitioner.release_set()
                sim.sleep(0.2)

    def shares():
        return sorted(item for one in partitioners.values() if one.acquired for item in one)

    partitioners = {}
    for _ in range(3):
        sim.spawn(serve)
    sim.sleep(3)
    sim.heal()
    sim.wait_until(lambda: shares() == [0, 1, 2, 3])

import contextlib
import queue
import threading
import time

import pytest
from scheduling import scheduled

from pytest_quorate.errors import Abort


def order_of_tasks(seed):
    order = []
    with scheduled(seed) as scheduler:
        for task in [scheduler.spawn(lambda n=n: order.append(n), "append", None) for n in range(3)]:
            task.join()
    return tuple(order)


def test_the_seed_chooses_among_runnable_tasks():
    orders = [order_of_tasks(seed) for seed in range(30)]
    assert len(set(orders)) == 6
    assert orders == [order_of_tasks(seed) for seed in range(30)]


def test_a_paused_host_runs_nothing_although_its_timeout_has_passed():
    with scheduled() as scheduler:
        task = scheduler.spawn(lambda: time.sleep(1) or time.monotonic(), "sleep", 1)
        time.sleep(0.5)
        scheduler.paused.add(1)
        time.sleep(10)
        scheduler.paused.clear()
        assert task.result() == 10.5


def test_the_standard_library_waits_in_simulated_time():
    with scheduled() as scheduler:
        items, event = queue.Queue(), threading.Event()
        scheduler.spawn(lambda: time.sleep(500) or items.put("late"), "put", None)
        assert not event.wait(100)
        with pytest.raises(queue.Empty):
            items.get(timeout=100)
        assert not threading.Semaphore(0).acquire(timeout=100)
        assert time.monotonic() == 300
        assert (items.get(), time.monotonic()) == ("late", 500)


@pytest.mark.parametrize("kind", ["Lock", "RLock"])
def test_a_lock_excludes_other_tasks(kind):
    with scheduled() as scheduler:
        lock = getattr(threading, kind)()
        with lock:
            assert not scheduler.spawn(lambda: lock.acquire(timeout=5), "acquire", None).result()
            waiter = scheduler.spawn(lock.acquire, "acquire", None)
            time.sleep(1)
            assert waiter.is_alive()
        assert waiter.result()


def test_a_lock_that_outlives_its_run_works_between_real_threads():
    with scheduled():
        lock = threading.RLock()
    results = []
    with lock, lock:
        thread = threading.Thread(target=lambda: results.append(lock.acquire(timeout=0.01)))
        thread.start()
        thread.join()
    assert results == [False]


def test_closing_unwinds_tasks_and_survives_one_that_refuses():
    unwound = []

    def tidy():
        try:
            time.sleep(100)
        finally:
            unwound.append(True)

    def stubborn():
        while True:
            with contextlib.suppress(BaseException):
                time.sleep(1)

    with scheduled() as scheduler:
        scheduler.spawn(stubborn, "stubborn", None)
        scheduler.spawn(tidy, "tidy", None)
        time.sleep(2)
    assert unwound == [True]
    assert scheduler.error is None


def test_the_first_error_ends_the_run():
    with scheduled() as scheduler:
        scheduler.spawn(lambda: 1 / 0, "divide", None)
        for _ in range(2):
            with pytest.raises(Abort):
                time.sleep(1)
    assert isinstance(scheduler.error, ZeroDivisionError)

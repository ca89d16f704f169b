"""Threads, thread-locals, locks and clocks act as real ones do, whether they are older than the run or not."""

import _thread
import collections
import contextvars
import dataclasses
import datetime
import functools
import importlib
import os
import pickle
import queue
import random
import sched
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor, as_completed

import pytest
from scheduling import scheduled

from pytest_quorate.errors import Abort

UTC = datetime.UTC
START = datetime.datetime(2026, 1, 1, tzinfo=UTC)


class Context(threading.local):
    def __init__(self, first, *, second):
        self.value = first + second


class Slotted:
    __slots__ = ("lock",)
    shared = threading.RLock()
    clock = time.monotonic

    def __init__(self):
        self.lock = threading.Lock()


def closure():
    lock = threading.Lock()
    return lambda: lock


@dataclasses.dataclass
class Stamped:
    made: datetime.datetime = dataclasses.field(default_factory=functools.partial(datetime.datetime.now, UTC))


LOCK, CONDITION, SLOTTED, ENCLOSED = threading.Lock(), threading.Condition(), Slotted(), closure()
NESTED = {"locks": [threading.RLock()]}
FROZEN = frozendict(lock=threading.Lock(), holder=Slotted())
BY_KEY = collections.defaultdict(threading.Lock)
LOCAL, CONTEXT = threading.local(), Context(1, second=2)
LOCAL.value = "from the import"
POOL, ITEMS = ThreadPoolExecutor(2), queue.SimpleQueue()


def in_threads(*functions):
    threads = [threading.Thread(target=function) for function in functions]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def test_threads_and_timers_are_tasks():
    seen = []
    with scheduled():
        timer = threading.Timer(100, lambda: seen.append((time.monotonic(), threading.current_thread())))
        cancelled = threading.Timer(50, seen.append, ["cancelled"])
        forgotten = threading.Thread(target=time.sleep, args=[1000])
        for thread in (timer, cancelled, forgotten):
            thread.start()
        cancelled.cancel()
        timer.join(10)
        assert timer.is_alive() and threading.enumerate() == [threading.main_thread(), timer, forgotten]
        timer.join()
        assert not timer.is_alive() and seen == [(100, timer)] and timer.name == "Thread-1"
        with pytest.raises(RuntimeError, match="only be started once"):
            timer.start()
    forgotten.join()
    assert not forgotten.is_alive()


def test_an_exception_in_a_thread_ends_the_run_but_an_exit_does_not():
    with scheduled() as scheduler:
        in_threads(_thread.exit)
        with pytest.raises(Abort):
            in_threads(lambda: 1 / 0)
    assert isinstance(scheduler.error, ZeroDivisionError)


def test_a_thread_runs_in_the_context_that_it_is_given():
    variable, context = contextvars.ContextVar("variable"), contextvars.Context()
    with scheduled():
        thread = threading.Thread(target=variable.set, args=["set by the thread"], context=context)
        thread.start()
        thread.join()
    assert context[variable] == "set by the thread"


def test_each_task_has_its_own_identity():
    def identity():
        assert threading.current_thread().ident == threading.get_ident() == _thread.get_ident()
        return threading.get_ident()

    with scheduled() as scheduler:
        assert len({identity(), *(scheduler.spawn(identity, "task", None).result() for _ in range(2))}) == 3


@pytest.mark.parametrize("pool", [lambda: ThreadPoolExecutor(2), lambda: POOL], ids=["new", "old"])
def test_a_pool_works_in_every_run_and_follows_the_seed(pool):
    def run():
        with scheduled():
            executor = pool()
            futures = [executor.submit(lambda n=n: time.sleep(10) or n) for n in range(8)]
            time.sleep(39)
            order = [future.result() for future in as_completed(futures)]
            assert time.monotonic() == 40
            return order

    assert run() == run()
    assert POOL.submit(threading.get_ident).result() != threading.get_ident()


@pytest.mark.parametrize(
    ("make", "initial"),
    [(lambda: threading.local(), None), (lambda: LOCAL, None), (lambda: CONTEXT, 3), (lambda: Context(4, second=5), 9)],
    ids=["new", "old", "old-subclass", "new-subclass"],
)
def test_each_task_has_its_own_locals(make, initial):
    def work():
        assert getattr(local, "value", None) == initial
        local.value = threading.get_ident()
        time.sleep(1)
        assert vars(local) == {"value": threading.get_ident()}

    with scheduled():
        local = make()
        local.value = "main"
        in_threads(work, work)
        assert local.value == "main"
    assert (LOCAL.value, CONTEXT.value) == ("from the import", 3)


@pytest.mark.parametrize(
    "find",
    [
        lambda: LOCK,
        lambda: CONDITION,
        lambda: SLOTTED.lock,
        lambda: Slotted.shared,
        lambda: NESTED["locks"][0],
        lambda: FROZEN["lock"],
        lambda: FROZEN["holder"].lock,
        lambda: BY_KEY["key"],
        ENCLOSED,
    ],
    ids=["global", "condition", "slot", "class", "container", "frozen", "in-frozen", "factory", "closure"],
)
def test_a_lock_from_before_the_run_excludes_and_is_free_in_the_next_run(find):
    def hold():
        with find():
            time.sleep(10)

    for _ in range(2):
        with scheduled():
            in_threads(hold, hold)
            assert time.monotonic() == 20
            assert find().acquire()


def test_a_condition_and_a_queue_from_before_the_run_wake_a_task():
    def wait():
        with CONDITION:
            assert CONDITION.wait(100)
        ITEMS.put(time.monotonic())

    def notify():
        time.sleep(5)
        with CONDITION:
            CONDITION.notify()
        assert ITEMS.get() == 5

    with scheduled():
        in_threads(wait, notify)


def test_an_import_during_a_run_does_not_change_its_random_numbers(tmp_path, monkeypatch):
    (tmp_path / "drawing.py").write_text("import os, random\nDRAWN = os.urandom(8), random.random()")
    monkeypatch.syspath_prepend(tmp_path)

    def run():
        with scheduled():
            return importlib.import_module("drawing").DRAWN, (os.urandom(8), random.random())

    at_import, afterwards = run()
    assert run() == (at_import, afterwards) and at_import != afterwards


def test_a_run_can_import_a_module_of_a_package(tmp_path, monkeypatch):
    (tmp_path / "outer").mkdir()
    (tmp_path / "outer/inner.py").write_text("VALUE = 1")
    monkeypatch.syspath_prepend(tmp_path)
    with scheduled():
        from outer import inner
    assert inner.VALUE == 1


@pytest.mark.parametrize("make", [uuid.uuid1, uuid.uuid4, uuid.uuid6, uuid.uuid7])
def test_a_uuid_does_not_depend_on_those_from_before_the_run(make):
    def run():
        make()
        with scheduled():
            return make()

    assert run() == run()


def test_every_clock_is_simulated():
    with scheduled():
        timers = sched.scheduler()
        timers.enter(86400, 0, lambda: None)
        timers.run()
        now = START + datetime.timedelta(days=1, milliseconds=1)  # `sched` ends with the shortest sleep.
        assert datetime.datetime.now(UTC) == Stamped().made == pickle.loads(pickle.dumps(now))
        assert utcnow_by_default() == now.replace(tzinfo=None)
        assert datetime.datetime.now() == datetime.datetime.today() == now.astimezone().replace(tzinfo=None)
        assert datetime.date.today() == now.astimezone().date()
        assert time.gmtime()[:4] == (2026, 1, 2, 0) and time.strftime("%c") == time.ctime() == time.asctime()
        assert time.clock_gettime(time.CLOCK_REALTIME) == now.timestamp()
        assert time.clock_gettime(time.CLOCK_MONOTONIC) == SLOTTED.clock() == 86400.001
    assert datetime.datetime.now().timestamp() == pytest.approx(time.time(), abs=60)


def utcnow_by_default(utcnow=datetime.datetime.utcnow):
    return utcnow()

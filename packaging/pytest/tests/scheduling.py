import contextlib
import functools
import math

from pytest_quorate import stdlib
from pytest_quorate.errors import Stuck
from pytest_quorate.scheduler import Scheduler

references = functools.cache(stdlib.patches)


@contextlib.contextmanager
def scheduled(seed=0):
    """A scheduler without a simulator: time jumps to the next timeout."""

    def advance(until_us):
        if until_us == math.inf:
            raise Stuck("nothing can happen")
        scheduler.now_us = until_us

    found = references()
    scheduler = Scheduler(seed, advance)
    with stdlib.patched(found, seed), contextlib.closing(scheduler):
        yield scheduler

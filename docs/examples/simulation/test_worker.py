"""Run with `pytest`. The naive worker loses a job if it crashes between its two writes."""

import contextlib

import pytest
from kazoo.exceptions import NoNodeError

JOBS = ["a", "b", "c", "d"]


def naive(zk, job):
    with contextlib.suppress(NoNodeError):
        zk.delete(f"/todo/{job}")
        zk.create(f"/done/{job}")


def correct(zk, job):
    # The transaction fails as a whole if another worker has taken the job.
    with zk.transaction() as transaction:
        transaction.delete(f"/todo/{job}")
        transaction.create(f"/done/{job}")


@pytest.fixture
def jobs(sim):
    zk = sim.client()
    zk.create("/done")
    for job in JOBS:
        zk.create(f"/todo/{job}", makepath=True)
    zk.stop()


@pytest.mark.quorate(faults=False, crashes=1)
@pytest.mark.parametrize("move", [naive, correct])
def test_every_job_is_done(sim, jobs, move):
    def work(zk):
        while todo := zk.get_children("/todo"):
            move(zk, min(todo))

    sim.run(work)
    assert sorted(sim.client().get_children("/done")) == JOBS

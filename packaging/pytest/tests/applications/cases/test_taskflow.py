"""TaskFlow's job board, with its version check and its pool for notifications, used as its conductors use it."""

import contextlib
import socket

import pytest
from taskflow import exceptions
from taskflow.jobs import backends

JOBS = {"a", "b", "c"}


def connect(sim):
    board = backends.fetch("board", {"board": "zookeeper", "hosts": sim.hosts.split(",")})
    board.connect()
    return board


@pytest.mark.quorate(clients=2, faults_from="start_faults")
def test_every_job_is_run(sim):
    done = set()

    def work():
        board, name = connect(sim), socket.gethostname()
        sim.sleep(0.5)
        sim.start_faults()
        while True:
            with contextlib.suppress(exceptions.JobFailure, exceptions.NotFound, exceptions.UnclaimableJob):
                for job in board.iterjobs(only_unclaimed=True, ensure_fresh=True):
                    board.claim(job, name)
                    sim.sleep(0.5)
                    done.add(job.name)
                    board.consume(job, name)
            sim.sleep(2)

    board = connect(sim)
    for name in sorted(JOBS):
        board.post(name)
    board.close()
    for _ in range(2):
        sim.spawn(work)
    sim.sleep(4)
    sim.heal()
    sim.sleep(5)
    assert done == JOBS, "a job stays claimed by a worker that does not run it"

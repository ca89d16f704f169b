"""Logs that tools for other kinds of log change under a running server."""

import os
import signal
import subprocess

from .. import wire
from ..harness import Context, equal, test, until
from .servers import Cluster, Output, numbered_files, send

REPAIRED = "the data files are repaired"


def create(client: wire.Client) -> None:
    equal(client.call(wire.CREATE, wire.create("/n-", bytes(100), wire.SEQUENTIAL)).err, 0, "the error of a create")


def restart_and_count(cluster: Cluster) -> int:
    """Returns the number of znodes that `create` has made, after a crash."""
    cluster.start_intact(cluster.kill_all())
    with wire.Client(cluster.servers[0].client_port) as client:
        return len(client.call(wire.GET_CHILDREN, wire.read("/")).children()) - 1


@test("integrity.logs.cut")
def cut(context: Context) -> None:
    """A server repairs its open log if that is cut short, although the next write has restored its length."""
    cluster = Cluster(context, 1)
    (server,) = cluster.servers
    cluster.ensemble.start()
    for count, kept in ((4, 0), (8, 100)):
        output = Output(server)
        with wire.Client(server.client_port) as client:
            for _ in range(3):
                create(client)
            if kept:
                cluster.scrub(server)
                until("a check", lambda: cluster.metric(server, "scrubs"), interval_s=0.1)
            os.truncate(numbered_files(server, "log")[-1], kept)
            create(client)
            output.await_line(REPAIRED)
        equal(restart_and_count(cluster), count, "the znodes after a restart")


@test("integrity.logs.compressed")
def compressed(context: Context) -> None:
    """An idle server whose logs were compressed starts again after its repair, and after further writes."""
    cluster = Cluster(context, 1)
    (server,) = cluster.servers
    cluster.ensemble.start()
    output = Output(server)
    with wire.Client(server.client_port) as client:
        create(client)
        client.close()
    send(server, signal.SIGSTOP)
    subprocess.run(["gzip", *numbered_files(server, "log")], check=True)
    send(server, signal.SIGCONT)
    output.await_line(REPAIRED)
    for _ in range(2):
        equal(restart_and_count(cluster), 1, "the znodes after a restart")

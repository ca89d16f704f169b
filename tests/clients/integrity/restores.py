"""What an operator does to the files of a stopped server, and what ends the wait that follows."""

import shutil
import subprocess

from .. import wire
from ..ensemble import Server
from ..harness import Context, check, equal, test, until
from .logs import REPAIRED, create
from .servers import Cluster, Output, numbered_files

RESTORES = {
    "cp": "rm -rf version-2/* && cp -a ../backup/* version-2",
    "mv": "rm -rf version-2 && mv ../backup version-2",
    "files": "rm version-2/log.* version-2/snapshot.* && cp ../backup/log.* ../backup/snapshot.* version-2",
    "rsync": "cp -a ../backup/* version-2 && for f in version-2/*; do [ -e ../backup/${f#*/} ] || rm $f; done",
}


def write(server: Server, count: int) -> None:
    with wire.Client(server.client_port) as client:
        for _ in range(count):
            create(client)


def count(server: Server) -> int:
    with wire.Client(server.client_port) as client:
        return len(client.call(wire.GET_CHILDREN, wire.read("/")).children()) - 1


def accept_loss(server: Server, *arguments: str) -> None:
    command = [server.command[0], "members", "resolve", str(server.cfg), "--yes", *arguments]
    subprocess.run(command, check=True, capture_output=True)


def start_damaged(server: Server) -> None:
    """Starts a standalone server, which must wait and name the command."""
    output = Output(server)
    server.start()
    output.await_line(f"quorate members resolve {server.cfg}")
    check(server.running and not server.serves(), "the server does not wait")


def copy(server: Server) -> None:
    subprocess.run("rm -rf ../backup && cp -a version-2 ../backup", shell=True, cwd=server.data, check=True)


@test("integrity.restores.stopped")
def stopped(context: Context) -> None:
    """After one command, an ensemble starts from older copies of `version-2`, however they were put back."""
    cluster = Cluster(context, len(RESTORES))
    cluster.ensemble.start()
    write(cluster.servers[0], 5)
    for server in cluster.servers:
        until(f"{server} to have the znodes", lambda server=server: count(server) == 5)
    for server in cluster.servers:
        server.stop()
        copy(server)
    cluster.ensemble.start()
    write(cluster.servers[0], 5)
    for server, restore in zip(cluster.servers, RESTORES.values(), strict=True):
        server.stop()
        subprocess.run(restore, shell=True, cwd=server.data, check=True)
    accept_loss(cluster.servers[0], "--keep", "1")
    cluster.ensemble.start()
    equal([count(server) for server in cluster.servers], [5] * len(RESTORES), "the znodes after the restore")


@test("integrity.restores.partial")
def partial(context: Context) -> None:
    """A standalone server waits on a copy that was cut short, and goes on when the copy is complete."""
    cluster = Cluster(context, 1)
    (server,) = cluster.servers
    for _ in range(2):
        cluster.ensemble.start()
        write(server, 5)
        server.stop()
    log = numbered_files(server, "log")[-1]
    late = log.rename(server.data.parent / log.name)
    start_damaged(server)
    late.rename(log)
    cluster.ensemble.wait_serving()
    equal(count(server), 10, "the znodes")


@test("integrity.restores.loss")
def loss(context: Context) -> None:
    """A lost log stops a standalone server, also on a copy of its disk, until the operator accepts the loss."""
    cluster = Cluster(context, 1)
    (server,) = cluster.servers
    for _ in range(2):
        cluster.ensemble.start()
        write(server, 5)
        server.stop()
    numbered_files(server, "log")[-1].unlink()
    failing = server.data.rename(server.data.with_name("failing"))
    shutil.copytree(failing, server.data)
    start_damaged(server)
    equal(server.stop(), None, "the stop")
    start_damaged(server)
    accept_loss(server)
    cluster.ensemble.wait_serving()
    equal(count(server), 5, "the znodes that were left")
    check(cluster.metric(server, 'kept_files_bytes{key="data"}'), "the kept files take no space")
    write(server, 1)
    cluster.start_intact(cluster.kill_all())
    equal(count(server), 6, "the znodes after a restart")


@test("integrity.restores.myid")
def myid(context: Context) -> None:
    """Members whose files a cleaner has removed, with `myid`, restart after their repair."""
    cluster = Cluster(context, 3, **{"quorate.scrubInterval": 100})
    cluster.ensemble.start()
    write(cluster.servers[0], 5)
    for server in cluster.servers:
        output = Output(server)
        subprocess.run(["find", server.data, "-type", "f", "-delete"], check=False)
        output.await_line(REPAIRED)
    cluster.await_clean_pass(cluster.servers)
    cluster.start_intact(cluster.kill_all())
    equal(count(cluster.servers[0]), 5, "the znodes after a restart")

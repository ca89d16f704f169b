"""What an operator does to the files of a stopped server, and how a start tells that from damage."""

import shutil
import subprocess
from pathlib import Path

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


def stamp(directory: Path) -> bytes:
    return (directory / "quorate-stamp").read_bytes()


def copy(server: Server) -> None:
    subprocess.run("rm -rf ../backup && cp -a version-2 ../backup", shell=True, cwd=server.data, check=True)


@test("integrity.restores.stopped")
def stopped(context: Context) -> None:
    """An ensemble starts from older copies of `version-2`, however they were put back."""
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
    cluster.ensemble.start()
    equal([count(server) for server in cluster.servers], [5] * len(RESTORES), "the znodes after the restore")


@test("integrity.restores.live")
def live(context: Context) -> None:
    """After a crash, a server starts from a copy that was taken in the same run."""
    cluster = Cluster(context, 1)
    (server,) = cluster.servers
    cluster.ensemble.start()
    write(server, 5)
    copy(server)
    backup, own = server.data.parent / "backup", server.data / "quorate/stamp"
    copied = stamp(backup) if (backup / "quorate-stamp").exists() else b""
    write(server, 5)
    until("a newer stamp", lambda: own.exists() and own.read_bytes() > copied)
    cluster.kill_all()
    subprocess.run(RESTORES["mv"], shell=True, cwd=server.data, check=True)
    cluster.ensemble.start()
    equal(count(server), 5, "the znodes after the restore")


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
    for _ in range(2):
        output = Output(server)
        server.start()
        check(server.wait_exit(), "the server exits without an error")
        check(output.lines("quorate members resolve ZOO.CFG"), "the server names no way out")
    subprocess.run([server.command[0], "members", "resolve", server.cfg, "--yes"], check=True, capture_output=True)
    cluster.ensemble.start()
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

"""A `version-2` directory that disappears under a running server, and each way out."""

import contextlib
import shutil
import signal
import subprocess
import time
from collections.abc import Callable

from .. import wire
from ..ensemble import Server
from ..harness import Context, check, equal, test, until
from .load import Load
from .servers import Cluster, Output, send

# How long a test watches for an acknowledgement or an exit that must not happen.
WATCH_S = 0.7


class Outage:
    """Takes the directory from a server that every quorum needs, and checks that it stops acknowledging."""

    def __init__(self, cluster: Cluster, server: Server, *, delete: bool) -> None:
        self.server = server
        self.directory, self.aside = server.data / "version-2", server.directory / "aside"
        self.output = Output(server)
        with wire.Client(server.client_port) as client:
            # A directory that is deleted in place could get a new file meanwhile.
            self.directory.rename(self.aside)
            if delete:
                shutil.rmtree(self.aside)
            error = self.output.await_line("ERROR")
            check("version-2" in error and "create" in error, f"the error names no way out: {error}")
            client.socket.settimeout(WATCH_S)
            with contextlib.suppress(OSError):
                reply = client.call(wire.CREATE, wire.create("/refused-", b"", wire.SEQUENTIAL))
                check(reply.err, f"a write was acknowledged while {server} had no directory")
        equal(cluster.metric(server, "file_repair_pending"), 1, "the pending repairs")
        check(not self.directory.exists(), f"{server} has created the directory, which may be an unmounted volume")

    def bring_back(self) -> None:
        self.aside.rename(self.directory)

    def resist_sigterm(self) -> None:
        send(self.server, signal.SIGTERM)
        time.sleep(WATCH_S)
        check(self.server.running, f"{self.server} has exited with what may be the only copy of its data")


def brought_back(cluster: Cluster, server: Server) -> None:
    outage = Outage(cluster, server, delete=False)
    outage.bring_back()
    until("the repair", lambda: not cluster.metric(server, "file_repair_pending"), interval_s=0.1)


def created(cluster: Cluster, server: Server) -> None:
    outage = Outage(cluster, server, delete=True)
    outage.directory.mkdir()
    outage.output.await_line("the data files are repaired")


def created_after_sigterm(cluster: Cluster, server: Server) -> None:
    outage = Outage(cluster, server, delete=True)
    outage.resist_sigterm()
    outage.directory.mkdir()
    equal(server.wait_exit(), 0, "the exit code after the data was stored")
    cluster.start_intact([server])


def second_sigterm(cluster: Cluster, server: Server) -> None:
    outage = Outage(cluster, server, delete=False)
    outage.resist_sigterm()
    send(server, signal.SIGTERM)
    check(server.wait_exit(), "the exit code is 0, although the data was not stored")
    outage.bring_back()
    cluster.start_intact([server])


def copied(cluster: Cluster, server: Server) -> None:
    """A copy takes the place of the directory at once, and has a log of the same name."""
    directory, copy = server.data / "version-2", server.directory / "copy"
    output = Output(server)
    with wire.Client(server.client_port) as client:
        send(server, signal.SIGSTOP)
        subprocess.run(["cp", "-a", directory, copy], check=True)
        shutil.rmtree(directory)
        copy.rename(directory)
        send(server, signal.SIGCONT)
        client.socket.settimeout(WATCH_S)
        with contextlib.suppress(OSError):
            check(client.call(wire.CREATE, wire.create("/refused-", b"", wire.SEQUENTIAL)).err, "it was acknowledged")
    output.await_line("has been replaced")
    shutil.rmtree(directory)
    directory.mkdir()
    output.await_line("the data files are repaired")


def replaced(cluster: Cluster, server: Server) -> None:
    """A restore is moved into place before the server stops."""
    outage = Outage(cluster, server, delete=False)
    restored = server.directory / "restored"
    restored.mkdir()
    (restored / "snapshot.1").write_text("another history")
    restored.rename(outage.directory)
    outage.resist_sigterm()
    check(server.wait_exit(), "the exit code is 0, although the data was not stored")
    equal([file.name for file in outage.directory.iterdir()], ["snapshot.1"], "the files of the other history")
    shutil.rmtree(outage.directory)
    outage.bring_back()
    cluster.start_intact([server])


WAYS_OUT: tuple[Callable[[Cluster, Server], None], ...] = (
    brought_back,
    created,
    created_after_sigterm,
    second_sigterm,
    copied,
    replaced,
)


def each_way_out(context: Context, role: str) -> None:
    cluster = Cluster(context, 1 if role == "standalone" else 3)
    # Without the third member, a write needs the acknowledgement of both others.
    running = cluster.servers[:2]
    for server in running:
        server.start()
    cluster.ensemble.wait_serving()
    load = Load(context, running)
    for way_out in WAYS_OUT:
        context.say(way_out.__name__.replace("_", " "))
        way_out(cluster, running[0] if role == "standalone" else cluster.ensemble.pick(role))
        load.progress()
        cluster.start_intact(cluster.kill_all())
        load.verify()


@test("integrity.missing.standalone")
def standalone(context: Context) -> None:
    """A standalone server without its directory acknowledges nothing, and writes into no other history."""
    each_way_out(context, "standalone")


@test("integrity.missing.follower")
def follower(context: Context) -> None:
    """A follower without its directory acknowledges nothing, and writes into no other history."""
    each_way_out(context, "follower")


@test("integrity.missing.leader")
def leader(context: Context) -> None:
    """A leader without its directory acknowledges nothing, and writes into no other history."""
    each_way_out(context, "leader")

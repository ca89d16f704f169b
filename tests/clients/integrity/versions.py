"""Checksums and repaired directories beside ZooKeeper, which knows neither, and the last release."""

import shlex
import shutil

from .. import wire
from ..ensemble import Ensemble, Server
from ..findings import CARGO_LIMIT_S
from ..harness import Context, check, equal, test
from ..manual.hosts import released_binary
from ..mixed import create_many, dump, mixed, same, same_trees
from .load import Load
from .servers import MISMATCH, SETTINGS, Cluster, Output, corrupt, numbered_files, used_bytes


def released_command(context: Context) -> str:
    return f"{shlex.quote(str(released_binary(context)))} serve {{cfg}}"


def leader_last(ensemble: Ensemble) -> list[Server]:
    leader = ensemble.leader()
    return sorted(ensemble.servers, key=lambda server: server is leader)


def restart(ensemble: Ensemble, server: Server) -> None:
    equal(server.stop(), None, "the stop")
    server.start()
    ensemble.wait_serving()


def check_no_mismatch(servers: list[Server]) -> None:
    for server in servers:
        check(MISMATCH not in server.log_text(), f"{server} has logged a {MISMATCH}")


def beside_zookeeper(context: Context, letters: str) -> None:
    ensemble = mixed(context, letters, **SETTINGS)
    load = Load(context, ensemble.servers)
    load.progress(100)
    equal(load.disconnects, 0, "the clients' disconnects")
    # Each restart opens new connections of both kinds, and the last one causes an election.
    for server in leader_last(ensemble):
        restart(ensemble, server)
        load.verify()
    check_no_mismatch(ensemble.servers)
    context.say(str(load))


@test("integrity.mixed.qqj", ci=False)
def zookeeper_leads(context: Context) -> None:
    """An ensemble that ZooKeeper leads has no checksum mismatch, and loses no write."""
    beside_zookeeper(context, "qqj")


@test("integrity.mixed.jqq", ci=False)
def zookeeper_follows(context: Context) -> None:
    """An ensemble with a ZooKeeper follower has no checksum mismatch, and loses no write."""
    beside_zookeeper(context, "jqq")


def write_children(server: Server, parent: str, count: int) -> None:
    with wire.Client(server.client_port) as client:
        equal(client.call(wire.CREATE, wire.create(parent, b"")).err, 0, f"creating {parent}")
        create_many(client, parent, count)
        client.close()


def damage_and_repair(cluster: Cluster, server: Server) -> None:
    """Corrupts the newest log. The admin command starts the pass that finds the rot."""
    output, log = Output(server), numbered_files(server, "log")[-1]
    corrupt(log, used_bytes(log) // 2, 0x10)
    damaged = log.read_bytes().rstrip(b"\0")
    cluster.scrub(server)
    check("WARN" in output.await_line("repairing the data files"), "the repair is not logged as a warning")
    output.await_line("the data files are repaired")
    equal(cluster.metric(server, "file_repairs"), 1, f"the repairs of {server}")
    kept = server.data.glob(f"quorate-kept/*-repaired/{log.name}")
    check(any(path.read_bytes().startswith(damaged) for path in kept), f"{server} has not kept {log.name}")


def others_open(context: Context, count: int) -> None:
    # Without a periodic snapshot, the damaged log is the only file with the first writes.
    cluster, released = Cluster(context, count, snapCount=100_000), released_command(context)
    cluster.ensemble.start()
    write_children(cluster.servers[0], "/before", 200)
    for server in cluster.servers:
        server.wait_logged("/before/n-199")
        damage_and_repair(cluster, server)
    write_children(cluster.servers[0], "/after", 20)
    tree = same_trees(cluster.servers)
    for server in cluster.kill_all():
        server.data.rename(server.directory / "repaired")
    for kind in ("quorate", "java"):
        for server in cluster.servers:
            shutil.rmtree(server.data, ignore_errors=True)
            shutil.copytree(server.directory / "repaired", server.data)
            server.kind, server.template = kind, released
            server.configure(cluster.ensemble.settings, cluster.ensemble.members)
        if kind == "java":
            cluster.ensemble.start()
        else:
            cluster.start_intact(cluster.servers)
        for server in cluster.servers:
            same(dump(server), tree, f"the tree of {server} ({kind})")
        cluster.kill_all()


@test("integrity.repaired.standalone", limit_s=CARGO_LIMIT_S, ci=False)
def repaired_standalone(context: Context) -> None:
    """The last release and ZooKeeper find all data in the directory that a standalone server has repaired."""
    others_open(context, 1)


@test("integrity.repaired.ensemble", limit_s=CARGO_LIMIT_S, ci=False)
def repaired_ensemble(context: Context) -> None:
    """The last release and ZooKeeper find all data in the directories that three members have repaired."""
    others_open(context, 3)

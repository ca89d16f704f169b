"""Who can resume a session (docs/logins.md#session-passwords)."""

import json
import subprocess
import urllib.request

from kazoo.client import KazooState

from .. import wire
from ..ensemble import java_command
from ..harness import Context, check, equal, test, until
from ..session import Observed
from .hosts import Host, hosts, leader_last, lines, start
from .runbook import blocks

TIMEOUT_S = 4


def can_take_over(port: int, session: int, host: str = "127.0.0.1") -> bool:
    """Whether a stranger who has seen the id in a `stat` gets the session."""
    try:
        wire.Client(port, wire.Session(TIMEOUT_S * 1000, session, wire.derived_password(session)), host=host).drop()
    except ConnectionError as error:
        check("expired" in str(error) or "closed the connection" in str(error), str(error))
        return False
    return True


def stage(host: Host) -> str:
    with urllib.request.urlopen(f"http://127.0.0.1:{host.admin_port}/commands/condition") as response:
        return json.load(response)["session_passwords"]


def await_stage(site: list[Host], wanted: str) -> None:
    until(f"{wanted} passwords", lambda: all(stage(host) == wanted for host in site))


def holders(context: Context, site: list[Host]) -> list[Observed]:
    """Three clients, each with an ephemeral znode."""
    clients = [Observed(context, ",".join(host.address for host in site), TIMEOUT_S) for _ in range(3)]
    for client in clients:
        client.zk.retry(client.zk.create, "/lock-", ephemeral=True, sequence=True)
    return clients


def assert_kept(clients: list[Observed]) -> None:
    for client in clients:
        equal(len(client.zk.retry(client.zk.get_children, "/")), 4, "the znodes")
        check(not client.lost, "a session was lost")


def replace(site: list[Host], program: list[str] | None) -> None:
    for host in leader_last(site):
        equal(host.stop(), None, "the stop")
        host.program = program
        host.start()
        until("the servers to serve", lambda: all(each.serves() for each in site))


def zookeeper() -> list[str]:
    return java_command().replace("{cfg}", "").split()


@test("manual.passwords.secret")
def secret_from_the_start(context: Context) -> None:
    """A stranger neither gets nor disturbs a session, which survives a power loss and the loss of one server's key."""
    site = hosts(context, 3)
    start(site, lines(3))
    clients = holders(context, site)
    for host in site:
        check(not any(can_take_over(host.client_port, client.zk.client_id[0]) for client in clients), f"at {host}")
    assert_kept(clients)
    check(not any(KazooState.SUSPENDED in client.states for client in clients), "a client was disconnected")
    for host in site:
        host.kill9()
    # With equal logs, the last server is elected.
    (site[-1].data / "quorate/lineage-provenance").unlink()
    for host in reversed(site):
        host.start()
    until("the servers to serve", lambda: all(host.serves() for host in site))
    assert_kept(clients)
    check(not can_take_over(site[-1].client_port, clients[0].zk.client_id[0]), "after the restart")


@test("manual.passwords.rollback", limit_s=300)
def from_zookeeper_and_back(context: Context) -> None:
    """Sessions get secret passwords after a migration, and survive it, a cancelled rollback and a real one."""
    site = hosts(context, 3)
    for host in site:
        host.program = zookeeper()
    start(site, lines(3))
    clients = holders(context, site)
    replace(site, None)
    await_stage(site, "secret")
    session = clients[0].zk.client_id[0]
    check(not any(can_take_over(host.client_port, session) for host in site), "after the migration")

    (prepare,) = blocks("logins.md", "Session passwords")
    follower = leader_last(site)[0]
    follower.shell(prepare)
    status = [str(follower.binary), "status", "--admin", f"127.0.0.1:{follower.admin_port}"]
    shown = subprocess.run(status, capture_output=True, text=True, check=False).stdout
    check("A rollback is prepared" in shown, shown)
    follower.shell(f"{prepare.strip()} --cancel")
    await_stage(site, "secret")
    check(not can_take_over(follower.client_port, session), "after the cancelled rollback")

    follower.shell(prepare)
    for session, password in (client.zk.client_id for client in clients):
        equal(password, wire.derived_password(session), "the password")
    replace(site, zookeeper())
    assert_kept(clients)


@test("manual.passwords.halfway")
def migration_is_abandoned(context: Context) -> None:
    """A rollback can be prepared while a follower still runs ZooKeeper."""
    site = hosts(context, 3)
    site[0].program = zookeeper()
    start(site, lines(3))
    clients = holders(context, site)
    (prepare,) = blocks("logins.md", "Session passwords")
    site[1].shell(prepare)
    replace(site[1:], zookeeper())
    assert_kept(clients)

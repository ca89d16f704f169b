"""TLS: clients with certificates, and an ensemble that takes it up under writing clients (docs/security.md)."""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path

from kazoo.exceptions import NoAuthError, NodeExistsError
from kazoo.security import make_acl

from .ensemble import Ensemble, Server, free_port
from .harness import Context, check, equal, raises, test, until
from .interop import CLIENTS, replaced
from .kill9 import Pool, prepare, verify
from .mixed import mixed
from .session import Observed
from .shells import JAVA_SHELL
from .subject import java_program

CERTIFICATES = Path(__file__).resolve().parents[2] / "server/tests/vectors/security/certificates"
ALICE = "CN=alice,OU=People,O=Quorate Test,C=XX"
NETTY_FACTORY = "org.apache.zookeeper.server.NettyServerCnxnFactory"


def stores(family: str) -> dict[str, object]:
    """The settings that name the keys of a server."""
    return {
        f"ssl{family}.keyStore.location": CERTIFICATES / "server.pem",
        f"ssl{family}.trustStore.location": CERTIFICATES / "ca.pem",
    }


def secure(made: Ensemble) -> list[int]:
    """Gives servers that are not started yet a port for TLS beside the other one; these ports."""
    ports = [free_port() for _ in made.servers]
    for server, port in zip(made.servers, ports, strict=True):
        more: dict[str, object] = {"secureClientPort": port, **stores("")}
        if server.kind == "java":
            more["serverCnxnFactory"] = NETTY_FACTORY
        server.configure({**made.settings, **more}, made.members)
    return ports


def secured(context: Context, servers: int) -> tuple[Ensemble, list[int]]:
    """Servers that serve with and without TLS; the ports with it."""
    made = context.ensemble(servers)
    ports = secure(made)
    made.start()
    return made, ports


def client(context: Context, ports: list[int], name: str) -> Observed:
    """A kazoo client with that certificate."""
    return Observed(
        context,
        ",".join(f"127.0.0.1:{port}" for port in ports),
        use_ssl=True,
        verify_certs=True,
        ca=str(CERTIFICATES / "ca.pem"),
        certfile=str(CERTIFICATES / f"client-{name}.pem"),
        keyfile=str(CERTIFICATES / "client.key"),
    )


@test("tls.kazoo")
def kazoo(context: Context) -> None:
    """kazoo with certificates: its session outlives the leader, and its name is in ACLs"""
    servers, ports = secured(context, 3)
    alice, other = client(context, ports, "alice"), client(context, ports, "san")
    alice.zk.create("/hers", b"x" * 500_000, acl=[make_acl("x509", ALICE, all=True)])
    alice.zk.create("/hers/lock", ephemeral=True)
    other.zk.sync("/hers")
    raises(NoAuthError, lambda: other.zk.get("/hers"), "reading another one's znode")
    leader = servers.leader()
    leader.kill9()
    until("a new leader", servers.leader)
    # Either may not have noticed yet that its connection is gone. Only a server of the new leader answers a sync.
    for each in (alice, other):
        each.zk.retry(each.zk.sync, "/")
    equal(len(alice.zk.retry(alice.zk.get, "/hers")[0]), 500_000, "data behind a killed leader")
    check(alice.zk.retry(alice.zk.exists, "/hers/lock"), "the ephemeral is there")
    check(not alice.lost and not other.lost, "no session was lost")
    leader.start()
    servers.wait_serving()


@test("tls.pipelined-watches")
def pipelined_watches(context: Context) -> None:
    """kazoo gets every frame of a burst of replies and events, without further traffic that would wake it"""
    _, ports = secured(context, 1)
    # It sends no ping for ten seconds.
    alice = client(context, ports, "alice")
    paths = [f"/watched-{number}" for number in range(50)]
    requests = [alice.zk.create_async(path, bytes(number * 500)) for number, path in enumerate(paths)]
    requests += [alice.zk.get_async(path, alice.watch) for path in paths]
    requests += [alice.zk.set_async(path, b"new") for path in paths]
    until("the replies", lambda: all(request.ready() for request in requests), patience_s=8)
    check(all(request.successful() for request in requests), "a request failed")
    until("the events", lambda: len(alice.events) == len(paths))
    equal([event.path for event in alice.events], paths, "the events")


@test("tls.java")
def java(context: Context) -> None:
    """Java's own client with a certificate; it checks the server's name"""
    _, ports = secured(context, 1)
    key = context.directory / "client.pem"
    key.write_text((CERTIFICATES / "client.key").read_text() + (CERTIFICATES / "client-alice.pem").read_text())
    flags = ["clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty", "client.secure=true"]
    flags += [f"ssl.keyStore.location={key}", f"ssl.trustStore.location={CERTIFICATES / 'ca.pem'}"]
    command = [*java_program(JAVA_SHELL, *(f"-Dzookeeper.{flag}" for flag in flags)), "-server"]
    command.append(f"localhost:{ports[0]}")
    # The shell takes a comma for the end of an entry, so that it can name no certificate but the own one; and so it writes one.
    name = ALICE.replace(",", "%2C")
    for words, want in (
        (["create", "/j", "data", "auth::cdrwa"], "Created /j"),
        (["getAcl", "/j"], f"'x509,'{name}"),
        (["get", "/j"], "data"),
    ):
        done = subprocess.run([*command, *words], capture_output=True, text=True, timeout=60, check=False)
        check(want in done.stdout + done.stderr, f"{words[0]}: {done.stdout}{done.stderr}")


@test("tls.rolling", limit_s=600, ci=False)
def rolling(context: Context) -> None:
    """two Java servers and one of ours take up TLS, become all ours, and then all Java, under writing clients"""
    # Java leaders send from memory only: the log of a Java server may have a hole (`replaced`).
    servers = mixed(context, "jqj", snapshotSizeFactor=-1, maxSessionTimeout=8000)
    prepare(servers)
    pool = Pool(context, servers, CLIENTS)
    # From the first round on clients may speak TLS, too: the writers stay as they are.
    keys = {**stores(".quorum"), **stores(""), "client.portUnification": "true", "serverCnxnFactory": NETTY_FACTORY}
    # ZooKeeper loads this provider by itself only if it has a secureClientPort.
    keys["authProvider.x509"] = "org.apache.zookeeper.server.auth.X509AuthenticationProvider"
    rounds: list[dict[str, object]] = [
        {**keys, "portUnification": "true"},
        {**keys, "portUnification": "true", "sslQuorum": "true"},
        {**keys, "sslQuorum": "true"},
    ]
    alice: Observed | None = None

    def changed(server: Server, kind: str, more: dict[str, object]) -> None:
        server.configure({**servers.settings, **more}, servers.members)
        pool.progress("before the next one")
        replaced(server, kind, servers)
        pool.progress("with it")

    for number, more in enumerate(rounds, 1):
        leader = servers.leader()
        for server in [*(s for s in servers.servers if s is not leader), leader]:
            changed(server, server.kind, more)
        alice = alice or client(context, [server.client_port for server in servers.servers], "alice")
        # The first try may have lost its answer only.
        with contextlib.suppress(NodeExistsError):
            alice.zk.retry(alice.zk.create, f"/round-{number}", ephemeral=True)
        context.say(f"round {number} is over")
    for server in servers.servers:
        if server.kind == "java":
            changed(server, "quorate", rounds[-1])
    pool.quiet()
    context.say(f"{verify(servers, pool, {})} children verified")
    for server in servers.servers:
        check(client(context, [server.client_port], "san").zk.exists("/round-1"), f"a client of {server} with TLS")
    pool.resume()
    for server in servers.servers:
        changed(server, "java", rounds[-1])
    pool.quiet()
    context.say(f"{verify(servers, pool, {})} children verified after the rollback")
    # It would hear of the end of its session only from a server.
    alice.zk.retry(alice.zk.sync, "/")
    check(not alice.lost, "the session with TLS has outlived them all")
    pool.resume()
    pool.check()

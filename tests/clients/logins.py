"""Logins by SASL with passwords: clients, servers and our own shell. `tickets.py` has those with Kerberos."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.protocol.states import KeeperState
from kazoo.security import make_acl

from .ensemble import Server
from .harness import Context, check, equal, raises, test, until
from .interop import CLIENTS as WRITERS
from .interop import replaced
from .kill9 import Pool, prepare, verify
from .mixed import mixed as running
from .session import Observed
from .subject import PATIENT, SESSION_MS, Program, java_program

PROVIDER = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule required"
CLIENTS = f'Server {{\n  {MODULE}\n  user_super="adminsecret"\n  user_bob="bobsecret"\n  user_eve="evesecret";\n}};\n'
SERVERS = (
    f'QuorumServer {{\n  {MODULE}\n  user_learner="learnersecret";\n}};\n'
    f'QuorumLearner {{\n  {MODULE}\n  username="learner"\n  password="PASSWORD";\n}};\n'
)
REQUIRED = {f"quorum.auth.{key}": "true" for key in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")}


def jaas(context: Context, name: str, text: str) -> Path:
    """A JAAS file of the test."""
    context.directory.mkdir(parents=True, exist_ok=True)
    path = context.directory.resolve() / name
    path.write_text(text)
    return path


def client(context: Context, hosts: str, user: str, password: str) -> KazooClient:
    """kazoo, which logs in whenever it connects."""
    options = {"mechanism": "DIGEST-MD5", "username": user, "password": password}
    # By itself kazoo doubles its pause with every try, until it is longer than the session.
    made = KazooClient(hosts, SESSION_MS / 1000, sasl_options=options, connection_retry=PATIENT, command_retry=PATIENT)
    context.cleanup(made.close)
    context.cleanup(made.stop)
    return made


@test("logins.clients")
def clients(context: Context) -> None:
    """kazoo and Java's client log in with passwords; what only bob may read survives a killed leader, and so does he"""
    file = jaas(context, "jaas.conf", CLIENTS)
    settings = {"authProvider.1": PROVIDER, "java.security.auth.login.config": file}
    servers = context.serving(3, **settings)
    bob, eve = (client(context, servers.hosts, user, f"{user}secret") for user in ("bob", "eve"))
    bob.start()
    eve.start()
    bob.create("/secret", b"of bob", acl=[make_acl("sasl", "bob", all=True)])
    equal(bob.get("/secret")[0], b"of bob", "what bob reads")
    eve.sync("/secret")
    raises(NoAuthError, lambda: eve.get("/secret"), "eve reads what is bob's")
    wrong = client(context, servers.hosts, "bob", "wrong")
    wrong.start_async()
    until("the log to speak of a refused login", lambda: refused(servers.servers))
    given_up = (KeeperState.AUTH_FAILED, KeeperState.CLOSED)
    until("kazoo to give up", lambda: wrong.client_state in given_up and not wrong.connected)
    servers.leader().kill9()
    # A follower that has not missed its leader yet would answer a read, but no sync.
    bob.retry(bob.sync, "/secret")
    equal(bob.retry(bob.get, "/secret")[0], b"of bob", "what bob reads under the next leader")
    servers.wait_serving()

    login = jaas(context, "client.conf", f'Client {{\n  {MODULE}\n  username="bob"\n  password="bobsecret";\n}};\n')
    hosts = ",".join(server.address for server in servers.servers if server.process is not None)
    command = java_program("Client", f"-Djava.security.auth.login.config={login}", "-Dzookeeper.fips-mode=false")
    java = Program(context, [*command, hosts, str(SESSION_MS)], "client-java")
    java.state("authenticated")
    check("of bob" in java.ok("get /secret"), "Java's client reads what is bob's")
    java.close()


@test("logins.enforced")
def enforced(context: Context) -> None:
    """who has not logged in is not served, and who has is; a file of users does without JAAS"""
    users = jaas(context, "users", "# who may come\nbob = bobsecret\n")
    servers = context.serving(
        1, **{"quorate.sasl.users": users, "sessionRequireClientSASLAuth": "true"}
    )
    bob = client(context, servers.hosts, "bob", "bobsecret")
    bob.start()
    bob.create("/here")
    nobody = KazooClient(servers.hosts, timeout=SESSION_MS / 1000)
    context.cleanup(nobody.close)
    context.cleanup(nobody.stop)
    nobody.start()
    raises(Exception, lambda: nobody.get("/here"), "a read without a login")
    equal(sorted(bob.get_children("/")), ["here", "zookeeper"], "what is there")
    server = servers.servers[0]
    check("bobsecret" not in server.log_text(), "a password in the log")


def between_servers(context: Context, kinds: tuple[str, ...], wrong: int | None) -> None:
    """Servers that log in to each other; the one with the id `wrong` has a wrong password and stays out."""
    servers = context.ensemble(len(kinds), kinds=kinds, **REQUIRED)
    for server in servers.servers:
        password = "wrong" if server.sid == wrong else "learnersecret"
        file = jaas(context, f"jaas-{server.sid}.conf", SERVERS.replace("PASSWORD", password))
        server.configure({**servers.settings, "java.security.auth.login.config": file}, servers.members)
        server.start()
    inside = [server for server in servers.servers if server.sid != wrong]
    for server in inside:
        until(f"{server} to serve", server.serves)
    zk = Observed(context, ",".join(server.address for server in inside)).zk
    zk.retry(zk.ensure_path, "/inside")
    outside = [server for server in servers.servers if server.sid == wrong]
    for server in outside:
        until(f"{server} to be refused", lambda: refused(inside))
        equal(server.mode(), None, f"role of {server}")


def refused(servers: list[Server]) -> bool:
    """Whether one of them has logged that it refused a login."""
    return any("cannot authenticate" in server.log_text() for server in servers)


@test("logins.servers")
def servers(context: Context) -> None:
    """servers log in to each other, and one with a wrong password stays out"""
    between_servers(context, ("quorate",) * 3, 1)


for letters, kinds in (("qjq", ("quorate", "java", "quorate")), ("qqj", ("quorate", "quorate", "java"))):

    def mixed(context: Context, kinds: tuple[str, ...] = kinds) -> None:
        between_servers(context, kinds, None)

    mixed.__doc__ = f"{letters}: Quorate and Java servers log in to each other"
    test(f"logins.mixed.{letters}")(mixed)


@test("logins.rolling", limit_s=600)
def rolling(context: Context) -> None:
    """three Java servers that log in to each other become ours, one after the other, and back, under writing clients"""
    file = jaas(context, "jaas.conf", SERVERS.replace("PASSWORD", "learnersecret"))
    servers = running(context, "jjj", maxSessionTimeout=8000, **REQUIRED, **{"java.security.auth.login.config": file})
    prepare(servers)
    pool = Pool(context, servers, WRITERS)
    for kind in ("quorate", "java"):
        leader = servers.leader()
        for server in [*(s for s in servers.servers if s is not leader), leader]:
            pool.progress("before the next one")
            replaced(server, kind, servers)
            pool.progress("with it")
    pool.quiet()
    context.say(f"{verify(servers, pool, {})} children verified")
    pool.resume()
    pool.check()


@test("logins.shell")
def shell(context: Context) -> None:
    """quorate cli and quorate members log in with a password out of a file, and say what to do when nobody knows them"""
    users = jaas(context, "users", "bob=bobsecret\n")
    settings = {"quorate.sasl.users": users, "sessionRequireClientSASLAuth": "true", "superUser": "bob"}
    servers = context.serving(3, **settings)
    section = f'Client {{\n  {MODULE}\n  username="bob"\n  password="WORD";\n}};\n'
    good = jaas(context, "client.conf", section.replace("WORD", "bobsecret"))
    bad = jaas(context, "wrong.conf", section.replace("WORD", "wrong"))
    flags = {"CLIENT_JVMFLAGS": f"-Xmx256m -Djava.security.auth.login.config={good}"}
    for options, environment in ((["--jaas", good], {}), (["--sasl-users", users], {}), ([], flags)):
        said = ours(context, servers.hosts, [*options, "whoami"], environment)
        check("sasl: bob" in said.stdout and said.returncode == 0, f"{options}: {said}")
    said = ours(context, servers.hosts, ["--sasl-users", users], command="members")
    check(said.stdout.count("participant") == 3, f"members: {said}")
    file = jaas(context, "jaas.conf", CLIENTS)
    java = context.ensemble(1, kinds=("java",), **{"authProvider.1": PROVIDER, "java.security.auth.login.config": file})
    java.start()
    for options, what in ((["--jaas", good], "sasl: bob"), (["--jaas", bad], "the server rejected the credentials")):
        said = ours(context, java.hosts, [*options, "whoami"])
        check(what in said.stdout + said.stderr, f"at a Java server: {said}")
    for options, what in (
        (["--jaas", bad], "the server rejected the credentials"),
        (["--jaas", users], "expected { after the section name"),
        ([], "--sasl-users FILE"),
    ):
        said = ours(context, servers.hosts, [*options, "get", "/"])
        check(what in said.stderr and said.returncode != 0, f"{options}: {said}")
        check("bobsecret" not in said.stderr, "a password in an error")


def ours(
    context: Context,
    hosts: str,
    words: list[object],
    environment: dict[str, str] | None = None,
    command: str = "cli",
) -> subprocess.CompletedProcess[str]:
    """Runs `quorate cli` or `quorate members` at these servers."""
    program = context.options.command.split()[0]
    words = [program, command, "--server", hosts, *map(str, words)]
    variables = {**os.environ, **(environment or {})}
    return subprocess.run(words, capture_output=True, text=True, timeout=60, check=False, env=variables)

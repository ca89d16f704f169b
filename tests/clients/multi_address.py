"""Server lines with several addresses (docs/multiple-addresses.md) and with secure client ports."""

import contextlib
import json
import logging
import os
import socket
import struct
import subprocess
import sys
import urllib.request
from collections.abc import Sequence
from pathlib import Path

from .ensemble import Ensemble, Server, free_port
from .findings import binary
from .harness import PATIENCE_S, Context, Options, check, equal, test, until
from .launcher import ISOLATED
from .manual.runbook import blocks, run
from .maven import zookeeper_classpath
from .reconfig.stage import ENABLED, SUPER, agree, lines
from .tls import client, stores
from .writer import Writer

# A restart reads the preallocated part of the log too, so it is kept small.
SMALL_LOG = {"preAllocSize": 1024}
MULTI = {"multiAddress.enabled": "true", **SMALL_LOG}
# ZooKeeper's parser of server lines reads only the system property, not the key in zoo.cfg.
MULTI_IN_JAVA = ["env", "JAVA_TOOL_OPTIONS=-Dzookeeper.multiAddress.enabled=true"]
ONE, TWO, THREE = "127.0.0.1", "127.0.0.2", "127.0.0.3"
PAGE = "multiple-addresses.md"


def line(server: Server, hosts: Sequence[str], clients: str | None = None) -> str:
    """The server's line with these hosts; `clients` is the part after the first semicolon."""
    addresses = "|".join(f"{host}:{server.quorum_port}:{server.election_port}" for host in hosts)
    return f"server.{server.sid}={addresses}:participant;{server.address if clients is None else clients}"


def listens(host: str, port: int) -> bool:
    """Whether the port accepts connections."""
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0 and probe.getsockname() != probe.getpeername()


def start(servers: Ensemble, listed: list[str]) -> None:
    """Starts all servers with these lines. Quorate's may need a JVM for a quorum, so the JVMs are awaited first."""
    for server in servers.servers:
        server.configure(servers.settings, listed)
        server.start()
    for server in sorted(servers.servers, key=lambda server: server.kind != "java"):
        until(f"{server} to serve", server.serves, 4 * PATIENCE_S)
    servers.wait_serving()


def members(context: Context, server: Server, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs `quorate members` as the super user."""
    command = [*server.wrapper, binary(context), "members", *arguments, "--server", server.address, "--login", SUPER]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def change(context: Context, server: Server, new: str) -> None:
    """Gives a member a new line. The command refuses while a server is still rejoining, so it is repeated."""
    until(f"the change to {new}", lambda: members(context, server, "add", new).returncode == 0, interval_s=0.2)


def silence(context: Context, host: str, port: int) -> None:
    """Makes an address drop connection requests, as on a failed network: it listens, and its backlog is full."""
    listener = socket.create_server((host, port), backlog=0)
    context.cleanup(listener.close)
    context.cleanup(socket.create_connection((host, port)).close)


def reconfigure_addresses(context: Context, servers: Ensemble) -> None:
    """Moves every server from addresses one and two to two and three, and replaces the leader."""
    start(servers, [line(server, [TWO, ONE]) for server in servers.servers])
    agree(servers.servers, [line(server, [ONE, TWO]) for server in servers.servers])
    leader = servers.leader()
    for host in (ONE, TWO):
        until(f"the quorum port on {host}", lambda host=host: listens(host, servers.leader().quorum_port))
    listed = json.loads(members(context, leader, "--json").stdout)["members"]
    want = [[f"{host}:{server.quorum_port}" for host in (ONE, TWO)] for server in servers.servers]
    equal([member["addresses"] for member in listed], want, "the addresses in `quorate members`")
    for server in servers.servers:
        change(context, server, line(server, [THREE, TWO]))
    moved = [line(server, [TWO, THREE]) for server in servers.servers]
    agree(servers.servers, moved)
    for server in servers.servers:
        until(
            f"{server} to move its election port",
            lambda port=server.election_port: [h for h in (ONE, TWO, THREE) if listens(h, port)] == [TWO, THREE],
        )
    leader = servers.leader()
    leader.kill9()
    agree([server for server in servers.servers if server is not leader], moved)
    leader.start()
    agree(servers.servers, moved)


@test("multi_address.reconfig")
def reconfig(context: Context) -> None:
    """Servers listen on all their addresses, move them by reconfiguration, and restart from the files."""
    reconfigure_addresses(context, context.ensemble(3, **ENABLED, **MULTI))


@test("multi_address.reconfig_mixed", limit_s=900, ci=False)
def reconfig_mixed(context: Context) -> None:
    """The same reconfigurations work with ZooKeeper servers, under a leader of either kind."""
    for kinds in (("java", "quorate", "quorate"), ("quorate", "java", "java")):
        servers = context.ensemble(3, kinds=kinds, **ENABLED, **MULTI)
        for server in servers.servers:
            server.wrapper = MULTI_IN_JAVA
        reconfigure_addresses(context, servers)
        equal(servers.close(), [], "the stop")


@test("multi_address.disabled")
def disabled(context: Context) -> None:
    """Without multiAddress.enabled the leader refuses a second address, and the command names the key."""
    servers = context.ensemble(3, **ENABLED)
    start(servers, lines(servers.servers))
    new = line(servers.follower(), [ONE, TWO])
    until("the refusal", lambda: "multiAddress.enabled=true" in members(context, servers.leader(), "add", new).stderr)
    agree(servers.servers, lines(servers.servers))


@test("multi_address.silent")
def silent(context: Context) -> None:
    """An address that never answers and one that refuses stop neither the election nor followers and observers."""
    # A server that waited for the silent address would outlast the test.
    settings = {"cnxTimeout": 3_600_000, "multiAddress.reachabilityCheckTimeoutMs": 200}
    servers = context.ensemble(3, observers=(3,), **MULTI, **settings)
    for server in servers.servers:
        silence(context, ONE, server.quorum_port)
        silence(context, ONE, server.election_port)
    for server in servers.servers:
        listed = [line(other, [THREE] if other is server else [ONE, TWO, THREE]) for other in servers.servers]
        server.configure(servers.settings, [*listed[:2], listed[2].replace("participant", "observer")])
    servers.start()
    Writer(context, servers.servers).verify(servers.servers)


@test("multi_address.admin")
def admin(context: Context) -> None:
    """The admin commands list every address."""
    servers = context.ensemble(2, **MULTI)
    (server, other), port = servers.servers, free_port()
    listed = [line(each, [ONE, TWO]) for each in servers.servers]
    admin_server = {"admin.enableServer": "true", "admin.serverAddress": ONE, "admin.serverPort": port}
    server.configure(servers.settings | admin_server, listed)
    other.configure(servers.settings, listed)
    servers.start()

    def command(name: str) -> dict:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with contextlib.suppress(OSError), opener.open(f"http://{ONE}:{port}/commands/{name}") as response:
            return json.load(response)
        return {}

    view = until("the voting view", lambda: command("voting_view").get("current_config"))["2"]
    equal(view["election_addresses"], [f"{host}:{other.election_port}" for host in (ONE, TWO)], "voting_view")
    own = until("the ZAB state", lambda: command("zabstate").get("quorum_address"))
    equal(own["all_addresses"], [f"{host}:{server.quorum_port}" for host in (ONE, TWO)], "zabstate")


@test("multi_address.bind")
def bind(context: Context) -> None:
    """A server runs although one address cannot be bound, binds it later, and announces both in its handshake."""
    servers = context.ensemble(2, **MULTI, electionPortBindRetry=1)
    server, other = servers.servers
    server.configure(servers.settings, [line(each, [ONE, TWO]) for each in servers.servers])
    with (
        socket.create_server((ONE, server.election_port)),
        socket.create_server((TWO, other.election_port)) as mock,
    ):
        server.start()
        mock.settimeout(PATIENCE_S)
        link, _ = mock.accept()
        with link, link.makefile("rb") as stream:
            version, sid, length = struct.unpack(">qqi", stream.read(20))
            announced = stream.read(length).decode()
        equal((version, sid), (-65535, 1), "the protocol version and the id")
        equal(announced, f"{ONE}:{server.election_port}|{TWO}:{server.election_port}", "the announced addresses")
        until("the warning", lambda: "retrying every second" in server.log_text())
        until("the free address to be bound", lambda: listens(TWO, server.election_port))
    until("the released address to be bound", lambda: listens(ONE, server.election_port))


@test("multi_address.tls")
def tls_names(context: Context) -> None:
    """If the certificate is not valid for the address that answers first, another address is used."""
    settings = {"sslQuorum": "true", "fips-mode": "false", **stores(".quorum")}
    servers = context.ensemble(2, **MULTI, **settings)
    # The certificate is valid for localhost, which needs a lookup and so loses the race.
    start(servers, [line(server, [TWO, "localhost"]) for server in servers.servers])
    Writer(context, servers.servers).verify(servers.servers)
    until("a rejected address", lambda: any(f"not for {TWO}" in server.log_text() for server in servers.servers))


@test("multi_address.secure_port")
def secure_port(context: Context) -> None:
    """A reconfiguration opens, moves and closes a secure port, and can leave a server with only TLS."""
    servers = context.ensemble(3, **ENABLED, **SMALL_LOG, **stores(""))
    start(servers, lines(servers.servers))
    server = servers.follower()
    through = next(other for other in servers.servers if other is not server)
    plain, first, second = server.client_port, free_port(), free_port()

    def becomes(clients: str, *open_ports: int) -> None:
        change(context, through, line(server, [ONE], clients))
        until(
            f"exactly the ports {open_ports} to be open",
            lambda: all(listens(ONE, port) == (port in open_ports) for port in (plain, first, second)),
        )

    becomes(f"{server.address};{ONE}:{first}", plain, first)
    client(context, [first], "alice").zk.create("/over-tls")
    becomes(server.address, plain)
    becomes(f"{server.address};{ONE}:{second}", plain, second)
    # `quorate members` would wait for the server's plaintext port, so the shell sends this change.
    only_tls = line(server, [ONE], f";{ONE}:{first}")
    script = f"addauth digest {SUPER}\nreconfig -add '{only_tls}'\n"
    shell = [binary(context), "cli", "-server", through.address]
    until(
        "the change to only TLS",
        lambda: "Committed" in subprocess.run(shell, input=script, text=True, capture_output=True, check=False).stdout,
    )
    until("only TLS", lambda: [listens(ONE, port) for port in (plain, first, second)] == [False, True, False])
    until("the files", lambda: any(only_tls in file.read_text() for file in pointed_to(server)))
    equal(server.stop(), None, "the stop")
    server.start()
    check(client(context, [first], "alice").zk.exists("/over-tls"), "the znode is there after the restart")
    check(not listens(ONE, plain), "the plaintext port stays closed")


def pointed_to(server: Server) -> list[Path]:
    """The dynamic configuration file that the server's zoo.cfg names, if it names one."""
    entries = (entry.partition("=") for entry in server.cfg.read_text().splitlines())
    return [Path(value) for key, _, value in entries if key == "dynamicConfigFile"]


# ----- two networks ---------------------------------------------------------------------------------------------------

# Clients use network 0, and servers networks 1 and 2.
NETWORKS = (0, 1, 2)


def ip(*commands: str, wrapper: Sequence[str] = ()) -> None:
    """Runs commands of iproute2."""
    subprocess.run([*wrapper, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


class Host(Server):
    """A server in its own network namespace, with the address 10.0.NETWORK.SID on each network."""

    def __init__(self, context: Context, sid: int, kind: str) -> None:
        super().__init__(context, context.directory / str(sid), sid, kind)
        self.client_port = 2181
        holder = subprocess.Popen(["unshare", "--net", "sleep", "infinity"])
        context.cleanup(holder.kill)
        namespace = f"/proc/{holder.pid}/ns/net"
        until("the namespace", lambda: os.readlink(namespace) != os.readlink("/proc/self/ns/net"))
        self.wrapper = ["nsenter", f"--net={namespace}", *MULTI_IN_JAVA]
        for network in NETWORKS:
            cable = f"cable{network}-{sid}"
            ip(
                f"link add {cable} type veth peer name eth{network} netns {holder.pid}",
                f"link set {cable} master net{network} up",
            )
            own = (f"address add 10.0.{network}.{sid}/24 dev eth{network}", f"link set eth{network} up")
            ip(*own, "link set lo up", wrapper=self.wrapper)

    @property
    def address(self) -> str:
        """Where clients connect."""
        return f"10.0.0.{self.sid}:{self.client_port}"

    def mode(self) -> str | None:
        """The mode that `srvr` reports, or None while the server does not serve."""
        with contextlib.suppress(OSError), socket.create_connection((f"10.0.0.{self.sid}", 2181), 5) as link:
            link.sendall(b"srvr")
            return link.makefile().read().partition("Mode: ")[2].partition("\n")[0] or None
        return None


def two_networks(context: Context) -> None:
    """Follows the manual from one network to two, and fails each in turn. Needs an empty network namespace."""
    for network in NETWORKS:
        ip(f"link add net{network} type bridge", f"link set net{network} up")
    ip("address add 10.0.0.254/24 dev net0")
    hosts = [Host(context, sid, kind) for sid, kind in enumerate(context.options.kinds, 1)]
    servers = context.ensemble(0, **ENABLED, **SMALL_LOG, clientPortAddress="0.0.0.0", syncLimit=10)
    servers.servers = hosts
    enabled, *listed = blocks(PAGE, "Configuration")[0].split()
    start(servers, [enabled, listed[0].replace("|10.0.2.1:2888:3888", ""), *listed[1:]])

    def quorate(arguments: list[str]) -> int:
        return members(context, hosts[0], *arguments[1:]).returncode

    run(context, blocks(PAGE, "Adding a network")[0], {"quorate": quorate})
    servers.wait_serving()
    writer = Writer(context, hosts)
    writer.client.retry(writer.client.create, "/session", ephemeral=True)
    # After the first failure all connections use the other network, so each later failure cuts every one of them.
    for network in (1, 2, 1):
        ip(f"link set net{network} down")
        context.say(f"network {network} has failed")
        writer.verify(hosts)
        leader = servers.leader()
        leader.kill9()
        context.say(f"killed the leader, {leader} ({leader.kind})")
        writer.verify([host for host in hosts if host is not leader])
        leader.start()
        servers.wait_serving()
        writer.verify(hosts)
        until("`quorate members` to reach all", lambda: "3/3 voters in sync" in members(context, hosts[0]).stdout)
        ip(f"link set net{network} up")
    check(writer.client.retry(writer.client.exists, "/session"), "the writer's session has expired")


def in_namespace(context: Context, kinds: str) -> None:
    """Runs `two_networks` in a process with its own network, in which nothing else is reachable."""
    zookeeper_classpath()
    for sid in (1, 2, 3):
        context.logs[f"server {sid}"] = context.directory / str(sid) / "log.txt"
    command = [sys.executable, "-m", __name__, str(context.directory), kinds, context.options.command]
    environment = os.environ | {"PATH": os.environ["PATH"] + ":/usr/sbin"}
    equal(subprocess.run([*ISOLATED, *command], env=environment, check=False).returncode, 0, "the exit code")


@test("multi_address.networks.quorate", limit_s=600, ci=False)
def networks_quorate(context: Context) -> None:
    """An ensemble on two networks keeps serving, and elects new leaders, when either network fails."""
    in_namespace(context, "quorate,quorate,quorate")


@test("multi_address.networks.one_java", limit_s=900, ci=False)
def networks_one_java(context: Context) -> None:
    """An ensemble with one ZooKeeper server keeps serving when either network fails."""
    in_namespace(context, "quorate,java,quorate")


@test("multi_address.networks.two_java", limit_s=900, ci=False)
def networks_two_java(context: Context) -> None:
    """An ensemble with two ZooKeeper servers keeps serving when either network fails."""
    in_namespace(context, "java,quorate,java")


def main(directory: str, kinds: str, command: str) -> None:
    """The entry point of the process that `in_namespace` starts."""
    logging.basicConfig(level=logging.CRITICAL)
    context = Context("networks", Path(directory), Options(kinds.split(","), command, rounds=0, clients=0))
    try:
        two_networks(context)
    finally:
        complaints = context.close()
    equal(complaints, [], "the complaints about the servers")


if __name__ == "__main__":
    main(*sys.argv[1:])

"""Clients that are many, slow, paused or something else altogether."""

from __future__ import annotations

import contextlib
import socket
import struct
from pathlib import Path

from .. import wire
from ..harness import Context, check, equal, test, until


def _limits(process_id: int) -> list[str]:
    """The soft and the hard limit of open files."""
    lines = Path(f"/proc/{process_id}/limits").read_text().splitlines()
    return next(line for line in lines if line.startswith("Max open files")).split()[3:5]


@test("findings.C2")
def soft_limit(context: Context) -> None:
    """A server raises its soft limit of open files to the hard one."""
    servers = context.ensemble(1)
    server = servers.servers[0]
    server.wrapper = ["prlimit", "--nofile=100:3000", "--"]
    servers.start()
    equal(_limits(server.process.pid), ["3000", "3000"], "soft and hard limit")


@test("findings.D5")
def refusals(context: Context) -> None:
    """The log says what a refused connection looked like, or which setting refused it, with both numbers."""
    server = context.serving(1, maxClientCnxns=2, **{"jute.maxbuffer": 5000}).servers[0]
    for said, logged in (
        (struct.pack(">i", 5001), "5001 bytes in one request exceeds the limit jute.maxbuffer=5000"),
        (b"GET / HTTP/1.1\r\n\r\n", "this looks like HTTP"),
        (b"\x16\x03\x01\x02\x00\x01\x00", "this looks like TLS"),
    ):
        with socket.create_connection(("127.0.0.1", server.client_port)) as link:
            link.sendall(said)
            equal(link.recv(100), b"", f"what is answered to {said!r}")
        until(f"the log to say {logged!r}", lambda logged=logged: logged in server.log_text())
    with wire.Client(server.client_port), wire.Client(server.client_port):
        with socket.create_connection(("127.0.0.1", server.client_port)) as link:
            equal(link.recv(100), b"", "what a third connection hears")
        logged = "3 connections from this address exceeds the limit maxClientCnxns=2"
        until(f"the log to say {logged!r}", lambda: logged in server.log_text())


@test("findings.D6")
def few_files(context: Context) -> None:
    """With 64 open files a server answers at once when more clients have come and gone than it has files."""
    servers = context.ensemble(1, maxClientCnxns=0)
    server = servers.servers[0]
    server.wrapper = ["prlimit", "--nofile=64:64", "--"]
    servers.start()
    hello = struct.pack(">iiqiqi16s?", 45, 0, 0, 30_000, 0, 16, b"", False)
    crowd = [socket.create_connection(("127.0.0.1", server.client_port)) for _ in range(120)]
    for link in crowd:
        link.sendall(hello)
    check(crowd[0].recv(100), "the first of them is served")
    for link in crowd:
        link.close()
    with socket.create_connection(("127.0.0.1", server.client_port), timeout=5) as link:
        link.sendall(hello)
        check(link.recv(100), "the next client is served")


@test("findings.idle-connections-to-server-ports")
def idle_connections_to_server_ports(context: Context) -> None:
    """More idle connections to a leader's ports for servers than it has files leave it enough for its logs."""
    servers = context.ensemble(3, snapCount=20, **{"quorate.leaderTimeout": 30_000})
    for server in servers.servers:
        server.wrapper = ["prlimit", "--nofile=128:128", "--"]
    servers.start()
    leader = servers.leader()
    with wire.Client(leader.client_port) as client, contextlib.ExitStack() as idle:
        for port in (leader.election_port, leader.quorum_port) * 130:
            idle.enter_context(socket.create_connection(("127.0.0.1", port)))
        leader.wait_printed("cannot accept a connection")
        for number in range(100):
            equal(client.call(wire.CREATE, wire.create(f"/{number}", b"")).err, 0, "the result of a write")
    check("Too many open files" not in leader.log_text(), "the leader ran out of files")

"""Findings about who belongs to an ensemble, and what members owe each other."""

from __future__ import annotations

import shutil
import struct

from .. import wire
from ..ensemble import Ensemble, Server
from ..harness import Context, check, equal, test, until

RECONFIG = 16
# What Java's servers need for a client without a login to change their ensemble.
DYNAMIC = {"reconfigEnabled": "true", "skipACL": "yes", "standaloneEnabled": "false"}


def configure(servers: Ensemble, members: dict[int, list[str]]) -> None:
    """Each server with its own list of members; Java's may be reconfigured."""
    for server in servers.servers:
        settings = servers.settings | (DYNAMIC if server.kind == "java" else {})
        server.configure(settings, members[server.sid])


def write(server: Server, path: str) -> None:
    """A client of that server creates a znode."""
    with wire.Client(server.client_port) as client:
        equal(client.call(wire.CREATE, wire.create(path, b"")).err, 0, f"creating {path} through {server}")
        client.close()


def add(through: Server, server: Server) -> None:
    """Makes a running server a voter."""
    line = f"{server.member}:participant;127.0.0.1:{server.client_port}"
    with wire.Client(through.client_port) as client:
        body = wire.text(line) + struct.pack(">iiq", -1, -1, -1)
        equal(client.call(RECONFIG, body).err, 0, f"adding {server} to the ensemble")
        client.close()


@test("findings.A2", 400, ci=False)
def reconfigured(context: Context) -> None:
    """Who hears that the ensemble has other voters now follows without a vote, and says what to do; it never leads by the old list."""
    kinds = ("quorate", "quorate", "java", "java", "java")
    servers = context.ensemble(5, kinds=kinds)
    one, two, three, four, five = servers.servers
    first = [server.member for server in (one, two, three)]
    lists = {sid: first for sid in (1, 2, 3)} | {4: [*first, four.member], 5: [*first, four.member, five.member]}
    configure(servers, lists)
    for server in (one, three, two, four):
        server.start()
        until(f"{server} to serve", lambda s=server: s is one or s.serves())
    equal(three.mode(), "leader", "role of the server with the largest id")
    add(three, four)
    five.start()
    until(f"{five} to serve", five.serves)
    add(three, five)
    for server in (one, two):
        until(f"{server} to say what to do", lambda s=server: "added: 4, 5; removed: none" in s.log_text())
        write(server, f"/through-{server.sid}")
    context.say("both go on, without a vote")
    three.kill9()
    for server in (one, two):
        until(f"{server} to look for a leader", lambda s=server: s.mode() is None)
    # With the right list it makes a quorum with the two new ones.
    equal(one.stop(), None, "complaints")
    one.configure(servers.settings, [server.member for server in servers.servers])
    one.start()
    until("the three that know of each other to serve", lambda: all(s.serves() for s in (one, four, five)))
    write(four, "/afterwards")
    for server in (one, two):
        text = server.log_text().rpartition("--- start of")[0 if server is one else 2]
        check("Have quorum of supporters" not in text, f"{server} has led by the old list")


@test("findings.B2", 300)
def versions(context: Context) -> None:
    """A server that takes over from a Java leader knows the version of its configuration, and Java's followers accept it."""
    servers = context.ensemble(3, kinds=("java", "java", "quorate"))
    one, two, three = servers.servers
    configure(servers, dict.fromkeys((1, 2, 3), servers.members))
    one.start()
    two.start()
    servers.wait_serving()
    three.start()
    servers.wait_serving()
    equal(two.mode(), "leader", f"role of {two}")
    write(three, "/before")
    two.kill9()
    until(f"{three} to lead", lambda: three.mode() == "leader")
    until(f"{one} to follow", lambda: one.mode() == "follower")
    write(one, "/after")
    check("newer configuration" not in three.log_text(), f"{three} has refused {one}")


@test("findings.B8")
def away_and_emptied(context: Context) -> None:
    """With one server away and another emptied, the log names what is waited for; all serve when that one is back."""
    servers = context.serving(3)
    one, two, three = servers.servers
    write(three, "/kept")
    for server in servers.servers:
        server.wait_logged("/kept")
    equal([server.stop() for server in (one, two)], [None, None], "complaints")
    for name in ("version-2", "quorate"):
        shutil.rmtree(two.data / name)
    two.start()
    for server in (two, three):
        until(f"{server} to say what it waits for", lambda s=server: "still have: 1." in s.log_text())
    equal([two.mode(), three.mode()], [None, None], "roles of the two that must wait")
    one.start()
    servers.wait_serving()
    with wire.Client(two.client_port) as client:
        equal(client.call(wire.GET_DATA, wire.read("/kept")).err, 0, "reading what was written before")
        client.close()


@test("findings.copy-of-joined-ensemble")
def copy_of_joined_ensemble(context: Context) -> None:
    """Copies of the directories of an ensemble with --join, started with other server lines, are an ensemble apart."""
    original, copy = context.ensemble(3), context.ensemble(3, reconfigEnabled="true")
    addresses = ",".join(server.member.partition("=")[2] for server in original.servers)
    for server in original.servers:
        server.configure(original.settings | {"quorate.join": addresses}, [])
        (server.data / "myid").write_text(f"{server.sid}\n")
    original.start()
    write(original.servers[0], "/copied")
    for source, target in zip(original.servers, copy.servers, strict=True):
        source.wait_logged("/copied")
        equal(source.stop(), None, "complaints")
        shutil.copytree(source.data, target.data, dirs_exist_ok=True)
        source.start()
        original.wait_serving()
    copy.start()
    write(copy.servers[0], "/only-in-the-copy")
    for servers, expected in ((original, False), (copy, True)):
        write(servers.servers[0], "/later")
        with wire.Client(servers.servers[0].client_port) as client:
            equal(client.call(wire.GET_DATA, wire.read("/copied")).err, 0, "reading the copied znode")
            equal(client.call(wire.GET_DATA, wire.read("/only-in-the-copy")).err == 0, expected, "the copy's znode")
            client.close()

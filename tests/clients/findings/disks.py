"""Torn records, restored and wiped directories."""

from __future__ import annotations

import base64
import json
import re
import shutil
import struct
import subprocess
from pathlib import Path

from kazoo.client import KazooClient

from .. import wire
from ..ensemble import Ensemble, Server
from ..harness import Context, check, equal, test, until

STORED = Path("server/tests/data")
SET_ACL = 7


def znodes(server: Server) -> dict[str, dict[str, object]]:
    """Every znode as a client sees it, but for the ensemble's own configuration."""
    client = KazooClient(server.address, timeout=60)
    client.start(60)
    try:
        client.add_auth("digest", "ann:secret")
        found: dict[str, dict[str, object]] = {}
        left = ["/"]
        while left:
            path = left.pop()
            data, stat = client.get(path)
            acl, _ = client.get_acls(path)
            if path != "/zookeeper/config":
                entries = [[entry.perms, entry.id.scheme, entry.id.id] for entry in acl]
                found[path] = {"data": base64.b64encode(data).decode(), "acl": entries, "stat": list(stat)}
            left += [f"{path.rstrip('/')}/{child}" for child in client.get_children(path)]
        return found
    finally:
        client.stop()
        client.close()


def write(server: Server, path: str, count: int = 1) -> None:
    """Creates a znode and sets it so many times less one."""
    with wire.Client(server.client_port) as client:
        equal(client.call(wire.CREATE, wire.create(path, b"x")).err, 0, f"create of {path}")
        for _ in range(count - 1):
            equal(client.call(wire.SET_DATA, wire.set_data(path, b"y")).err, 0, f"set of {path}")
        client.close()


def has(server: Server, path: str) -> bool:
    """Whether the znode is there, as a quorum sees it."""
    with wire.Client(server.client_port) as client:
        client.call(wire.SYNC, wire.text("/"))
        there = client.call(wire.EXISTS, wire.read(path)).err == 0
        client.close()
        return there


def stop(servers: Ensemble) -> None:
    """Ends all servers."""
    for server in servers.servers:
        complaint = server.stop()
        check(complaint is None, str(complaint))


@test("findings.stored-data")
def stored_data(context: Context) -> None:
    """what users stored opens whole in every later version"""
    for folder in sorted(STORED.glob("format-*")):
        for name, count in (("alone", 1), ("member", 3)):
            servers = context.ensemble(count, extendedTypesEnabled="true", maxSessionTimeout=2_000_000_000)
            for server in servers.servers:
                shutil.copytree(folder / name, server.data, dirs_exist_ok=True)
            servers.start()
            want = json.loads((folder / f"{name}.json").read_text(encoding="utf-8"))
            got = znodes(servers.servers[0])
            equal(sorted(got), sorted(want), f"znodes of {folder.name}/{name}")
            for path, znode in want.items():
                equal(got[path], znode, f"{path} of {folder.name}/{name}")
            stop(servers)


@test("findings.A3")
def read_back(context: Context) -> None:
    """whatever a request may bring is read back, also by a server with a smaller jute.maxbuffer"""
    raised = {"jute.maxbuffer": 8 << 20, "quorate.limits.pathBytes": 0, "quorate.limits.aclEntries": 0}
    servers = context.ensemble(1, **raised, snapCount=10, preAllocSize=64)
    server = servers.servers[0]
    servers.start()
    entries = [struct.pack(">i", 31) + wire.text("digest") + wire.text(f"u{i}:x") for i in range(70_000)]
    with wire.Client(server.client_port) as client:
        equal(client.call(wire.CREATE, wire.create("/" + "p" * 1_200_000, b"x")).err, 0, "create of a long path")
        equal(client.call(wire.CREATE, wire.create("/guarded", b"x")).err, 0, "create")
        acl = wire.text("/guarded") + struct.pack(">i", len(entries)) + b"".join(entries) + struct.pack(">i", -1)
        equal(client.call(SET_ACL, acl).err, 0, "an ACL of 70,000 entries")
        equal(client.call(wire.CREATE, wire.create("/much", b"d" * (7 << 20))).err, 0, "create of 7 MiB")
        for _ in range(60):
            equal(client.call(wire.SET_DATA, wire.set_data("/much", b"m")).err, 0, "set")
        equal(client.call(wire.SET_DATA, wire.set_data("/much", b"d" * (7 << 20))).err, 0, "set of 7 MiB")
        want = client.call(wire.EXISTS, wire.read("/")).stat()
        client.close()
    until("a snapshot", lambda: "snapshot.0" != max(f.name for f in (server.data / "version-2").glob("snapshot.*")))
    stop(servers)
    for key in raised:
        del servers.settings[key]
    server.configure(servers.settings, [])
    servers.start()
    with wire.Client(server.client_port) as client:
        equal(client.call(wire.EXISTS, wire.read("/")).stat(), want, "the root's stat")
        equal(client.call(wire.EXISTS, wire.read("/much")).stat().data_length, 7 << 20, "length of /much")
        client.close()
    check("is not used" not in server.log_text(), "a snapshot could not be read by its writer")


@test("findings.A5")
def parents_are_synced(context: Context) -> None:
    """the directories that a first start makes are synchronised in those above them"""
    servers = context.ensemble(1)
    server = servers.servers[0]
    shutil.rmtree(server.data)
    out = server.directory / "trace.txt"
    server.wrapper = ["strace", "-D", "-f", "-q", "-y", "-e", "trace=fsync", "-o", str(out), "--"]
    servers.start()
    synced = set(re.findall(r"fsync\(\d+<([^>]*)>", out.read_text()))
    for above in (server.directory, server.data):
        check(str(above.resolve()) in synced, f"{above} was not synchronised: {sorted(synced)}")


def watermark(server: Server) -> bytes:
    """Up to where this server knows its log to be durable; it is written about once a second."""
    return (server.data / "quorate" / "watermark").read_bytes()


@test("findings.B4")
def replaced_by_hand(context: Context) -> None:
    """where version-2 was restored or wiped, what stands beside it gives way once the operator says so"""
    for count in (1, 3):
        servers = context.serving(count)
        first = servers.servers[0]
        write(first, "/before")
        stop(servers)
        for server in servers.servers:
            shutil.copytree(server.data / "version-2", server.directory / "backup")
        servers.start()
        noted = {server.sid: watermark(server) for server in servers.servers}
        write(first, "/behind", 30)
        for server in servers.servers:
            until("the watermark to speak of what was written", lambda: watermark(server) != noted[server.sid])
        stop(servers)
        for server in servers.servers:
            shutil.rmtree(server.data / "version-2")
            shutil.copytree(server.directory / "backup", server.data / "version-2")
        subprocess.run([first.command[0], "members", "resolve", first.cfg, "--keep", "1", "--yes"], check=True)
        servers.start()
        equal((has(first, "/before"), has(first, "/behind")), (True, False), f"the backup is there, {count} servers")
        write(first, "/behind")
        stop(servers)
        for server in servers.servers:
            shutil.rmtree(server.data / "version-2")
            (server.data / "initialize").touch()
        servers.start()
        equal((has(first, "/before"), has(first, "/behind")), (False, False), f"nothing is there, {count} servers")
        write(first, "/anew")
        stop(servers)
        for server in servers.servers:
            equal(server.log_text().count("version-2 was emptied"), 1, f"lines about it of {server}")


@test("findings.C3")
def directories_without_fsync(context: Context) -> None:
    """a file system that cannot synchronise a directory is told of once, and the server goes on"""
    servers = context.ensemble(1)
    server = servers.servers[0]
    out = server.directory / "trace.txt"
    server.wrapper = ["strace", "-D", "-f", "-q", "-o", str(out), "-e", "trace=fsync", "-e", "inject=fsync:error=EINVAL"]
    for above in (server.data, server.data / "version-2", server.data / "quorate"):
        server.wrapper += ["-P", str(above.resolve())]
    server.wrapper += ["--"]
    servers.start()
    write(server, "/a", 3)
    check("INJECTED" in out.read_text(), "no fsync of a directory has failed")
    equal(server.log_text().count("cannot fsync a directory"), 1, "lines about it")

"""What changes for data and clients when Quorate takes over from ZooKeeper."""

import struct
import subprocess

from kazoo.exceptions import NoAuthError
from kazoo.security import CREATOR_ALL_ACL, make_digest_acl

from .. import wire
from ..ensemble import Server, java_command
from ..harness import Context, check, equal, raises, test
from ..session import Observed
from . import binary

SET_WATCHES, EVENT_XID = 101, -1
DELETED, CHANGED = 2, 3


def restart(server: Server, settings: dict[str, object]) -> str:
    """Starts the server again with other settings, and returns what `quorate check` and the start print."""
    equal(server.stop(), None, "the stop")
    server.configure(settings, [])
    server.log.write_text("")
    checked = subprocess.run([binary(server.context), "check", server.cfg], capture_output=True, text=True, check=True)
    server.start()
    server.context.ensembles[0].wait_serving()
    return checked.stdout + server.log_text()


@test("findings.restored-watches-follow-acls")
def restored_watches(context: Context) -> None:
    """setWatches sends no event for a znode that the client may not read, as on ZooKeeper"""
    server = context.serving(1).servers[0]
    owner = Observed(context, server.address, auth_data=[("digest", "owner:secret")]).zk
    owner.create("/vault/alice", acl=CREATOR_ALL_ACL, makepath=True)
    owner.create("/open")
    lists = [["/vault/alice", "/vault/gone", "/open"], ["/vault/alice"], ["/vault"]]
    body = bytes(8) + b"".join(struct.pack(">i", len(paths)) + b"".join(map(wire.text, paths)) for paths in lists)
    with wire.Client(server.client_port) as stranger:
        stranger.send(SET_WATCHES, body)
        events = []
        while (frame := stranger.receive_frame())[:4] == struct.pack(">i", EVENT_XID):
            events.append((int.from_bytes(frame[16:20], "big"), frame[28:].decode()))
    equal(events, [(DELETED, "/vault/gone"), (CHANGED, "/open")], "the events")


@test("findings.password-of-another-charset")
def password_of_another_charset(context: Context) -> None:
    """the log explains why a password beyond ASCII fails after ZooKeeper without a locale, and the way out works"""
    servers = context.ensemble(1, kinds=("quorate",))
    server = servers.servers[0]
    server.template = java_command("-Dfile.encoding=ANSI_X3.4-1968")
    servers.start()

    def log_in(password: str) -> Observed:
        return Observed(context, server.address, auth_data=[("digest", f"bob:{password}")])

    owner = log_in("größe").zk
    owner.create("/bob", b"his", acl=CREATOR_ALL_ACL)
    # It would log in again as soon as the server is back.
    owner.stop()
    server.kill9()
    server.template = None
    servers.start()
    log_in("schön").zk.create("/others", acl=CREATOR_ALL_ACL)
    log_in("schön")
    check("beyond ASCII" not in server.log_text(), "a warning about a login that no ACL is meant for")
    bob = log_in("größe").zk
    raises(NoAuthError, lambda: bob.get("/bob"), "a read under the old ACL")
    server.wait_printed("Passwords beyond ASCII")
    log_in("gr\ufffd\ufffd\ufffd\ufffde").zk.set_acls("/bob", [make_digest_acl("bob", "größe", all=True)])
    equal(bob.get("/bob")[0], b"his", "the value")


@test("findings.data-above-maxbuffer")
def data_above_maxbuffer(context: Context) -> None:
    """`check` and the start name stored data that needs a larger jute.maxbuffer, and nothing that fits"""
    servers = context.serving(1, kinds=("quorate",))
    server, small = servers.servers[0], {**servers.settings, "jute.maxbuffer": 20_000}
    zk = Observed(context, server.address).zk
    zk.create("/fits", bytes(19_900))
    # The record that ends this session lists all its znodes.
    holder = Observed(context, server.address)
    for _ in range(30):
        holder.zk.create("/" + "e" * 1000, ephemeral=True, sequence=True)
    holder.close()
    check("exceeds jute.maxbuffer" not in restart(server, small), "a warning about data that fits")

    restart(server, servers.settings)
    batch = Observed(context, server.address).zk.transaction()
    for number in range(3):
        batch.create(f"/part-{number}", bytes(10_000))
    batch.commit()
    check("the log has a request of at least 30000 bytes" in restart(server, small), "no warning about the multi")

    restart(server, servers.settings)
    Observed(context, server.address).zk.create("/large", bytes(40_000))
    # A standalone server takes a snapshot when it starts.
    restart(server, servers.settings)
    equal(restart(server, small).count("the value of /large has 40000 bytes"), 2, "the warnings about the value")

"""The limits on what all clients together make a server hold or log."""

import contextlib
import re
import socket
import struct
import threading
from concurrent.futures import ThreadPoolExecutor

from ... import wire
from ...ensemble import four_letter
from ...harness import check, equal, until
from ...parity.client import multi
from .lab import MIB, Client, Lab, accepted
from .table import case

MULTI_READ, ADD_WATCH, OVER_BUDGET = 22, 106, -8
CLOSING = "Closing connection with"


def all_connect(lab: Lab, count: int) -> bool:
    """Returns whether the server accepts this many sessions at once."""
    try:
        for _ in range(count):
            lab.client()
    except ConnectionError:
        return False
    return True


def await_close(lab: Lab) -> None:
    """Waits until the server has closed a connection, if the attempt is beyond the limit."""
    if lab.is_beyond:
        lab.logged(CLOSING)


def slow_client(lab: Lab) -> Client:
    """Opens a session whose receive buffer does not grow, so that unread replies stay on the server."""
    client = lab.client()
    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 256 << 10)
    return client


@case("connections from one address", "60")
def connections_per_address(lab: Lab, size: int) -> bool:
    """Sessions from the loopback address."""
    lab.start({"maxClientCnxns": None})
    return all_connect(lab, size)


@case("connections in total", "none", lowered=20)
def connections(lab: Lab, size: int) -> bool:
    """Sessions on one server."""
    return all_connect(lab, size)


@case("the tree", "M/4 up to 128 MiB, then all but 96 MiB, and 70% of M from 320 MiB", exact=False, memory=32 * MIB)
def tree(lab: Lab, size: int) -> bool:
    """Values of 64 KiB. The client keeps sending after the first refusal."""
    client, value = lab.client(), bytes(64 << 10)
    errors = client.errors(wire.CREATE, (wire.create(f"/{number}", value) for number in range(size // len(value))))
    client.ok(wire.DELETE, wire.delete("/0"))
    return all(accepted(error, OVER_BUDGET) for error in errors)


@case("watches", "M/8, and what the tree leaves of M/4; M/20 beside a tree of 70%", exact=False, memory=128 * MIB)
def watches(lab: Lab, size: int) -> bool:
    """Watches on missing znodes with paths of 32 KiB."""
    client = lab.client()
    with contextlib.suppress(ConnectionError):
        paths = (f"/{number}".ljust(32 << 10, "a") for number in range(size // (32 << 10)))
        errors = client.errors(wire.EXISTS, (wire.read(path, watch=True) for path in paths))
        equal(errors, {wire.NO_NODE}, "the errors of exists")
    return client.is_open()


@case("unfinished requests", "M/16", exact=False, memory=256 * MIB)
def unfinished_requests(lab: Lab, size: int) -> bool:
    """Many clients send all but the last byte of a large request, and then that byte."""
    request = wire.request(0, wire.SET_DATA, wire.set_data("/missing", bytes(MIB - 100)))
    clients = [lab.client() for _ in range(size // MIB)]
    may_finish = threading.Event()

    def send(client: Client) -> None:
        with contextlib.suppress(ConnectionError):
            client.socket.sendall(request[:-1])
            may_finish.wait()
            client.socket.sendall(request[-1:])

    # Each client needs a thread, because the server does not read from those that wait for memory.
    with ThreadPoolExecutor(len(clients)) as pool:
        sent = pool.map(send, clients)
        try:
            await_close(lab)
        finally:
            may_finish.set()
        list(sent)
    return all(client.is_open() for client in clients)


@case("unread replies", "M/16", exact=False, memory=256 * MIB)
def unread_replies(lab: Lab, size: int) -> bool:
    """Many clients ask for a multiRead of 7 MiB, and read nothing until all have asked."""
    lab.start({"jute.maxbuffer": 9 * MIB})
    lab.client().ok(wire.CREATE, wire.create("/a", bytes(7 * MIB)))
    clients = [slow_client(lab) for _ in range(size // (7 * MIB))]
    for client in clients:
        client.send(MULTI_READ, multi([(wire.GET_DATA, wire.read("/a"))])[1])
    await_close(lab)
    return all(client.is_open() for client in clients)


@case("unread events and overwritten values, each counted once", "M/8", exact=False, memory=128 * MIB)
def unread_events(lab: Lab, size: int) -> bool:
    """A client does not read while a znode with a path of 32 KiB changes under its persistent watch."""
    path, writer, watcher = "/".ljust(32 << 10, "a"), lab.client(), slow_client(lab)
    writer.ok(wire.CREATE, wire.create(path, b""))
    watcher.ok(ADD_WATCH, wire.text(path) + struct.pack(">i", 0))
    for _ in range(size // len(path) // 20):
        equal(writer.errors(wire.SET_DATA, [wire.set_data(path, b"")] * 20), {0}, "the errors of the writes")
        if CLOSING in lab.server.log_text():
            break
    return watcher.is_open()


def is_measured(lab: Lab, names: list[str]) -> bool:
    """Creates these top-level znodes, and returns whether `mntr` counts the writes under all of them."""
    lab.client().create_all(f"/{name}" for name in names)
    metrics = until("the metrics", lambda: four_letter(lab.server.client_port, "mntr", 60))
    return set(names) <= set(re.findall(r"zk_cnt_(\w+)_write_per_namespace", metrics))


@case("top-level znodes with metrics of their own", "1,000")
def measured_namespaces(lab: Lab, size: int) -> bool:
    """Many top-level znodes."""
    return is_measured(lab, [f"n{number}" for number in range(size)])


@case("name of such a znode", "255 bytes")
def measured_name(lab: Lab, size: int) -> bool:
    """One top-level znode with a long name."""
    return is_measured(lab, ["n" * size])


def audited_users(lab: Lab, names: list[str]) -> list[str]:
    """Returns the users that the audit log names for a create by these digest users."""
    lab.start({"audit.enable": "true"})
    client = lab.client()
    equal({client.log_in(f"{name}:password") for name in names}, {0}, "the errors of the logins")
    client.ok(wire.CREATE, wire.create("/a", b""))
    *users, last = re.search(r"user=(.*?)\t.*result=success", lab.logged("operation=create"))[1].split(",")
    return users if last == "127.0.0.1" else [*users[:-1], last]


@case("a user name in the log", "200 characters")
def logged_name(lab: Lab, size: int) -> bool:
    """A digest user with a long name creates a znode."""
    return accepted(audited_users(lab, ["é" * size]), ["é" * 200], ["é" * size])


@case("digest users in an audit line", "16")
def logged_users(lab: Lab, size: int) -> bool:
    """A client with many identities creates a znode."""
    names = [f"u{number}" for number in range(size)]
    return accepted(audited_users(lab, names), [*names[:16], f"({size - 16} more)"], names)


@case("any other log message", "16 KiB", exact=False)
def log_message(lab: Lab, size: int) -> bool:
    """The warning about an unknown key names it twice."""
    lab.start({"k" * (size // 2): 1})
    line = lab.logged("kkkk")
    check(len(line) < 17_000 and line.endswith("k)"), f"a line of {len(line)} characters ends with {line[-40:]!r}")
    return "bytes omitted]" not in line

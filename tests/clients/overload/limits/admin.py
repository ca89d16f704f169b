"""The limits of the admin server and the console."""

import gzip
import json
import select
import shutil
import struct
import subprocess
import zlib

from ... import wire
from ...harness import check, equal, until
from .lab import MIB, Lab, Result, accepted, response
from .table import ROOT, case

SLASH = wire.text("/")


def snapshot(values: dict[str, bytes]) -> bytes:
    """Returns a snapshot file with these znodes, and no sessions (docs/protocol/storage.md)."""
    nodes = {"": b"", "/zookeeper": b"", "/zookeeper/quota": b"", "/zookeeper/config": b"", **values}
    acl_and_stat = struct.pack(">q", -1) + bytes(60)
    parts = [b"ZKSN", struct.pack(">iqii", 2, -1, 0, 0)]
    parts += (part for path, data in nodes.items() for part in (wire.text(path), wire.buffer(data), acl_and_stat))
    body = b"".join([*parts, SLASH])
    return body + struct.pack(">q", zlib.adler32(body)) + SLASH


def is_restored(lab: Lab, result: Result, message: str) -> bool:
    """Returns whether a restore created `/0`. A refused one must leave neither that znode nor its file."""
    is_accepted = result.accepted(413, message, success=200)
    equal(lab.client().call(wire.EXISTS, wire.read("/0")).err, 0 if is_accepted else wire.NO_NODE, "exists /0")
    equal(list(lab.server.data.rglob("restore.tmp")), [], "the uploaded file")
    return is_accepted


def all_stream(lab: Lab, path: str, count: int, *messages: str) -> bool:
    """Opens this many streams, and returns whether the server accepted all of them."""
    opened = []
    for start in range(0, count, 4):
        for link in [lab.send_http(f"GET {path}") for _ in range(min(4, count - start))]:
            opened.append(response(link, has_end=False).accepted(503, *messages, success=200))
            if not opened[-1]:
                link.close()
    equal(lab.http("GET /commands/health").code, 200, "the status of the health probe")
    return all(opened)


@case("request line and headers", "32 KiB", exact=False)
def header_bytes(lab: Lab, size: int) -> bool:
    """One long header, and one long request line."""
    by_header = accepted(lab.http("GET /commands/ruok", b"", "Cookie: " + "x" * size).code, 431, 200)
    by_line = accepted(lab.http("GET /commands/ruok?" + "x" * size).code, 414, 200)
    equal(by_line, by_header, "whether the request line was accepted")
    return by_header


@case("headers", "100")
def headers(lab: Lab, size: int) -> bool:
    """Many short headers."""
    return accepted(lab.http("GET /commands/ruok", b"", *["A: b"] * (size - 3)).code, 431, 200)


@case("connections to all HTTP ports", "96", exact=False)
def http_connections(lab: Lab, size: int) -> bool:
    """Idle connections. A health probe is answered beside them."""
    lab.start()
    poll = select.poll()
    for _ in range(size):
        poll.register(lab.connect(lab.admin_port), select.POLLIN)
    equal(lab.http("GET /commands/health").code, 200, "the status of the health probe")
    if lab.is_beyond:
        until("all but 96 connections to be closed", lambda: len(poll.poll(0)) >= size - 96)
    return not poll.poll(0)


@case("`transactions` streams; `changes` streams", "16 each")
def streams(lab: Lab, size: int) -> bool:
    """Both kinds of stream on one server."""
    kinds = ("transactions", "changes")
    results = {all_stream(lab, f"/commands/{kind}?after=0x0", size, "such streams") for kind in kinds}
    check(len(results) == 1, "the two kinds have different limits")
    return results.pop()


@case("HTTP requests and streams in progress", "84", exact=False, ci=False)
def requests_in_progress(lab: Lab, size: int) -> bool:
    """The streams of the backup, the change feed and the console, whose own limits add up to 96."""
    for kind in ("transactions", "changes"):
        check(all_stream(lab, f"/commands/{kind}?after=0x0", 16), f"a stream of {kind} was refused")
    is_open = all_stream(lab, "/console/api/live", min(size - 32, 60), "")
    return all_stream(lab, "/console/api/live", max(size - 92, 0), "") and is_open


@case("the file of a `restore`", "M/4 or more", exact=False, memory=32 * MIB)
def restore_upload(lab: Lab, size: int) -> bool:
    """An uncompressed snapshot. One that is too large is refused whether its length is announced or not."""
    file = snapshot({f"/{number}": bytes(64 << 10) for number in range(size // (64 << 10))})
    if lab.is_beyond:
        announced = response(lab.send_http("POST /commands/restore", length=len(file)))
        check(not is_restored(lab, announced, "the upload is too large"), "the announced upload was accepted")
    head = "POST /commands/restore HTTP/1.1\r\nHost: localhost\r\nAuthorization: digest super:secret\r\n"
    check(lab.server.running, "the server has ended")
    link = lab.send(f"{head}Transfer-Encoding: chunked\r\n\r\n{len(file):x}\r\n".encode() + file + b"\r\n0\r\n\r\n")
    return is_restored(lab, response(link), "the upload is too large")


@case("the tree in that file, uncompressed", "M/4 or more", exact=False, memory=32 * MIB)
def restore_compressed(lab: Lab, size: int) -> bool:
    """A snapshot that gzip shrinks to less than a hundredth."""
    file = gzip.compress(snapshot({f"/{number}": bytes(64 << 10) for number in range(size // (64 << 10))}), 1)
    return is_restored(lab, lab.http("POST /commands/restore", file), "the snapshot's tree is too large")


@case("one znode or ACL in that file", "8 MiB, or twice `jute.maxbuffer` if that is more", exact=False)
def restore_entry(lab: Lab, size: int) -> bool:
    """A compressed snapshot with one large value. If it is loaded, the restore fails on `jute.maxbuffer`."""
    result = lab.http("POST /commands/restore", gzip.compress(snapshot({"/0": bytes(size)}), 1))
    return result.accepted(413, "a znode or an ACL in the snapshot is too large", success=500)


@case("unknown passwords from one address", "5")
def failed_logins(lab: Lab, size: int) -> bool:
    """Passwords that are neither the super user's nor in an ACL."""
    return all(log_in(lab, "u", f"p{n}").accepted(429, "too many failed logins", success=200) for n in range(size))


def log_in(lab: Lab, name: str, password: str) -> Result:
    """Logs in to the console."""
    return lab.http("POST /console/api/login", json.dumps({"name": name, "password": password}).encode())


@case("console requests and streams in progress", "64")
def console_connections(lab: Lab, size: int) -> bool:
    """Streams of the ensemble's state."""
    return all_stream(lab, "/console/api/live", size, "limit of 64 connections")


@case("pages with live tree updates", "24")
def live_pages(lab: Lab, size: int) -> bool:
    """Streams of the tree's changes, each with a client session."""
    return all_stream(lab, "/console/api/live?path=/", size, "24 console pages")


@case("a request body", "1,048,575 bytes")
def console_body(lab: Lab, size: int) -> bool:
    """A new ACL, padded with blanks."""
    lab.client().create_all(["/a"])
    body = b'[{"scheme": "world", "id": "anyone", "may": "r"}]'.ljust(size)
    return lab.http("PUT /console/api/acl?path=/a&aversion=0", body).accepted(413, "jute.maxbuffer", success=200)


@case("unfinished request bodies", "32 MiB, or one body", exact=False)
def console_uploads(lab: Lab, size: int) -> bool:
    """Many uploads stop before their last byte. A login succeeds meanwhile."""
    lab.start({"jute.maxbuffer": 8 * MIB})
    body = b"[]".ljust(7 * MIB)
    request = "PUT /console/api/acl?path=/missing&aversion=0"
    links = [lab.send_http(request, body[:-1], length=len(body)) for _ in range(size // len(body))]
    equal(log_in(lab, "super", "secret").code, 200, "the status of a login")
    if lab.is_beyond:
        answered = until("a refusal", lambda: select.select(links, [], [], 0)[0])
        # On a slow machine the first uploads have timed out by now.
        results = [response(link) for link in answered]
        return all(result.accepted(503, "uploads in progress", success=408) for result in results)
    for link in links:
        link.sendall(body[-1:])
    return all(response(link).code != 503 for link in links)


@case("a login request", "32 KiB")
def login_bytes(lab: Lab, size: int) -> bool:
    """A long user name."""
    name = "u" * (size - len(json.dumps({"name": "", "password": "p"})))
    return log_in(lab, name, "p").accepted(413, "the limit is 32 KiB", success=200)


@case("login tokens", "100")
def tokens(lab: Lab, size: int) -> bool:
    """The first token is used after all logins."""
    first, *_ = (json.loads(log_in(lab, "super", "secret").text)["token"] for _ in range(size))
    result = lab.http("GET /console/api/node?path=/", b"", f"Quorate-Token: {first}")
    return result.accepted(401, "log in again", success=200)


@case("znodes in one delete", "5,000")
def console_delete(lab: Lab, size: int) -> bool:
    """A znode with many children."""
    lab.client().create_all(["/a", *(f"/a/{number}" for number in range(size - 1))])
    result = lab.http(f"DELETE /console/api/node?path=/a&version=0&below={size - 1}")
    return result.accepted(413, "deleteall", success=200)


@case("indented levels of a JSON value", "32")
def json_depth(lab: Lab, size: int) -> bool:
    """The page's own script formats nested arrays. They keep their text at any depth."""
    if not shutil.which("node"):
        subprocess.run([ROOT / "tests/clients/install", "nodejs"], check=True)
    lab.file("value.mjs", (ROOT / "server/console/src/page/value.js").read_bytes())
    script = "import {jsonTokens} from './value.mjs';"
    script += "console.log(jsonTokens(process.argv[2]).map((token) => token[1]).join(''));"
    value = "[" * size + "1,2" + "]" * size
    # Node reserves more address space than the cap allows, so its heap is capped instead.
    node = ["prlimit", "--cpu=60", "--", "node", "--max-old-space-size=128", lab.file("format.mjs", script), value]
    shown = subprocess.run(node, check=True, capture_output=True, text=True).stdout
    equal("".join(shown.split()), value, "the value without its layout")
    indentation = max(len(line) - len(line.lstrip()) for line in shown.splitlines())
    return accepted(indentation // 2, 32, size)

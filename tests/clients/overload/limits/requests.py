"""The limits on a single request of a client."""

import hashlib
import re
import struct

from ... import wire
from ...ensemble import free_port
from ...harness import check
from .lab import MIB, SUPER, Lab, accepted
from .table import case

MULTI_READ, SASL = 22, 102
MARSHALLING_ERROR, BAD_ARGUMENTS, NO_AUTH, INVALID_ACL, AUTH_FAILED = -5, -8, -102, -114, -115
LARGE_FRAMES = {"jute.maxbuffer": 16 * MIB}


def create_with_acl(entries: list[tuple[str, str]]) -> bytes:
    """Returns the body of a create whose ACL grants every permission to these schemes and ids."""
    acl = b"".join(struct.pack(">i", 31) + wire.text(scheme) + wire.text(name) for scheme, name in entries)
    return wire.text("/a") + wire.buffer(b"") + struct.pack(">i", len(entries)) + acl + struct.pack(">i", 0)


@case("a request", "1,048,575 bytes")
def request(lab: Lab, size: int) -> bool:
    """A create whose value fills the frame."""
    try:
        lab.client().ok(wire.CREATE, wire.create("/a", bytes(size - 8 - len(wire.create("/a", b"")))))
    except ConnectionError:
        lab.logged("jute.maxbuffer")
        return False
    return True


@case("depth of a new znode", "1,000 levels")
def path_depth(lab: Lab, size: int) -> bool:
    """A znode below a chain of all the ancestors that it can have."""
    client = lab.client()
    client.create_all("/a" * depth for depth in range(1, min(size, 1001)))
    return accepted(client.call(wire.CREATE, wire.create("/a" * size, b"")).err, BAD_ARGUMENTS)


@case("path of a new znode", "64 KiB")
def path_length(lab: Lab, size: int) -> bool:
    """A znode with one long name."""
    return accepted(lab.client().call(wire.CREATE, wire.create("/".ljust(size, "a"), b"")).err, BAD_ARGUMENTS)


@case("entries in an ACL", "32,768")
def acl_entries(lab: Lab, size: int) -> bool:
    """An ACL of distinct addresses."""
    lab.start(LARGE_FRAMES)
    entries = [("ip", f"10.{n >> 16}.{n >> 8 & 255}.{n & 255}") for n in range(size)]
    return accepted(lab.client().call(wire.CREATE, create_with_acl(entries)).err, INVALID_ACL)


@case("growth of an ACL through `auth` entries", "256 KiB", exact=False)
def acl_growth(lab: Lab, size: int) -> bool:
    """Each `auth` entry stands for an identity of about 4 KiB."""
    client = lab.client()
    check(client.log_in("u" * 4050 + ":password") == 0, "the login failed")
    entries = [("auth", str(number)) for number in range(size // 4096)]
    return accepted(client.call(wire.CREATE, create_with_acl(entries)).err, INVALID_ACL)


@case("identities of a connection", "256", exact=False)
def identities(lab: Lab, size: int) -> bool:
    """One connection logs in as many users."""
    client = lab.client()
    return all(accepted(client.log_in(f"u{n}:password"), AUTH_FAILED) for n in range(size)) or client.is_open()


@case("size of those identities", "64 KiB", exact=False)
def identity_bytes(lab: Lab, size: int) -> bool:
    """One long user name."""
    client = lab.client()
    return accepted(client.log_in("u" * size + ":password"), AUTH_FAILED) or client.is_open()


def start_with_sasl(lab: Lab) -> None:
    """Starts a server that knows the SASL user bob."""
    lab.start({"quorate.sasl.users": lab.file("users", "bob=password\n")})


@case("a SASL token", "64 KiB")
def sasl_token(lab: Lab, size: int) -> bool:
    """The first token of a DIGEST-MD5 exchange, whose content is ignored."""
    start_with_sasl(lab)
    return accepted(lab.client().call(SASL, wire.buffer(b" " * size)).err, AUTH_FAILED)


@case("a DIGEST-MD5 response", "4,096 bytes")
def digest_response(lab: Lab, size: int) -> bool:
    """A correct response (RFC 2831) with a directive of its own as padding."""
    start_with_sasl(lab)
    client = lab.client()
    nonce = re.search(r'nonce="([^"]+)"', client.ok(SASL, wire.buffer(b"")).data().decode())[1]
    realm, uri = "zk-sasl-md5", "zookeeper/zk-sasl-md5"
    secret = hashlib.md5(hashlib.md5(f"bob:{realm}:password".encode()).digest() + f":{nonce}:c".encode()).hexdigest()
    method = hashlib.md5(f"AUTHENTICATE:{uri}".encode()).hexdigest()
    proof = hashlib.md5(f"{secret}:{nonce}:00000001:c:auth:{method}".encode()).hexdigest()
    token = f'username="bob",realm="{realm}",nonce="{nonce}",cnonce="c",nc=00000001,qop=auth,digest-uri="{uri}"'
    token = f"{token},response={proof},padding=".ljust(size, "x")
    return accepted(client.call(SASL, wire.text(token)).err, AUTH_FAILED)


@case("value of a quota znode", "256 bytes")
def quota_value(lab: Lab, size: int) -> bool:
    """A quota whose count has leading zeros."""
    client = lab.client()
    client.create_all(["/a", "/zookeeper/quota/a"])
    value = b"count=" + b"5,bytes=-1".rjust(size - 6, b"0")
    reply = client.call(wire.CREATE, wire.create("/zookeeper/quota/a/zookeeper_limits", value))
    return accepted(reply.err, BAD_ARGUMENTS)


@case("results of a multiRead", "64 MiB, or M/8 if that is less", exact=False, memory=1024 * MIB)
def multi_read(lab: Lab, size: int) -> bool:
    """One small request reads the same large znode many times."""
    client = lab.client()
    client.ok(wire.CREATE, wire.create("/a", bytes(MIB // 2)))
    read = struct.pack(">i?i", wire.GET_DATA, False, -1) + wire.read("/a")
    reply = client.call(MULTI_READ, read * (size // (MIB // 2)) + struct.pack(">i?i", -1, True, -1))
    return accepted(reply.err, MARSHALLING_ERROR)


@case("membership after a `reconfig`", "256 KiB of text", exact=False)
def reconfig_text(lab: Lab, size: int) -> bool:
    """Observers are added that never start."""
    lab.start({**LARGE_FRAMES, "reconfigEnabled": "true"}, servers=2)
    client = lab.client()
    check(client.log_in(SUPER) == 0, "the login failed")
    line = f"server.{{0}}=127.1.{{1}}.{{2}}:{free_port()}:{free_port()}:observer;127.1.{{1}}.{{2}}:{free_port()}"
    count = size // len(line.format(10_000, 100, 100) + ",")
    joining = ",".join(line.format(10_000 + n, n >> 8, n & 255) for n in range(count))
    return accepted(client.call(wire.RECONFIG, wire.reconfig(joining)).err, BAD_ARGUMENTS)


@case("a `reconfig` that is parsed without permission", "4,096 bytes", exact=False)
def reconfig_without_permission(lab: Lab, size: int) -> bool:
    """A text that was parsed gets BadArguments for its syntax, as in ZooKeeper."""
    lab.start({"reconfigEnabled": "true"}, servers=2)
    return accepted(lab.client().call(wire.RECONFIG, wire.reconfig("x" * size)).err, NO_AUTH, BAD_ARGUMENTS)

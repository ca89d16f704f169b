"""Builds snapshots and changelogs in the layout of ClickHouse Keeper's source code."""

import struct
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

Acls = Mapping[int, Sequence[tuple[int, str, str]]]

CONTAINER = -(2**63)
# Raft's record types, and the opcodes of logged requests.
REQUEST, MEMBERS = 1, 2
CREATE, CLOSE_SESSION, OPEN_SESSION = 1, -11, 997


@dataclass
class Znode:
    """A stored znode. Without `children`, they are counted."""

    path: str | bytes
    data: bytes = b""
    counter: int = 0
    acl: int = 0
    owner: int = 0
    ttl: int | None = None
    children: int | None = None
    version: int = 3
    mtime: int = 1_700_000_001_000


def string(value: str | bytes) -> bytes:
    """Encodes a string after its length in LEB128."""
    data = value.encode() if isinstance(value, str) else value
    length, prefix = len(data), b""
    while length >= 0x80:
        prefix += bytes([length & 0x7F | 0x80])
        length >>= 7
    return prefix + bytes([length]) + data


def snapshot(
    znodes: Sequence[Znode], version: int = 6, acls: Acls | None = None, index: int = 42, zxid: int = 40
) -> bytes:
    """Returns an uncompressed snapshot with one session, whose id is 7."""
    acl_id, counter = ("<I", "<q") if version >= 7 else ("<Q", "<i")
    members = struct.pack("<QQ?ii", 0, 0, False, 0, 0)
    parts = [bytes([version]), string(struct.pack("<BQQQ", 2, index, 1, 0) + members)]
    parts.append(struct.pack("<qBQqQ", zxid, 4, 0x1234, 8, len(acls or {})))
    for number, entries in (acls or {}).items():
        parts.append(struct.pack(acl_id, number) + struct.pack("<Q", len(entries)))
        parts += [struct.pack("<i", perms) + string(scheme) + string(name) for perms, scheme, name in entries]
    counts: dict[str | bytes, int] = {}
    for znode in znodes:
        if isinstance(znode.path, str) and znode.path != "/":
            parent = znode.path.rpartition("/")[0] or "/"
            counts[parent] = counts.get(parent, 0) + 1
    parts.append(struct.pack("<Q", len(znodes)))
    for znode in znodes:
        old = version == 5
        children = counts.get(znode.path, 0) if znode.children is None else znode.children
        parts += [string(znode.path), string(znode.data), struct.pack(acl_id, znode.acl), b"\0" * old]
        parts.append(
            struct.pack("<qqqqiiiq", 11, 12, 1_700_000_000_000, znode.mtime, znode.version, 99, 2, znode.owner)
        )
        parts += [struct.pack("<i", len(znode.data)) * old, struct.pack("<iq", children, 13)]
        parts += [struct.pack(counter, znode.counter), struct.pack("<Q", 200) * old]
        if version >= 8:
            parts.append(b"\0" if znode.ttl is None else struct.pack("<?q", True, znode.ttl))
    parts += [struct.pack("<QqqQ", 1, 7, 30_000, 1), string("digest"), string("user:hash"), string(members)]
    return b"".join(parts)


def record(index: int, opcode: int = CREATE, kind: int = REQUEST) -> bytes:
    """Returns a changelog record whose request has only a header."""
    body = struct.pack("<q", 7) + struct.pack(">iii", 8, 1, opcode) + struct.pack("<qq", 1_700_000_002_000, index)
    return struct.pack("<QBQQiQ", 0xABCD, 2, index, 1, kind, len(body)) + body

"""The limits of `quorate snapshot import` on a snapshot of ClickHouse Keeper."""

import struct

from .lab import MIB, Lab, Result
from .table import case

ZSTD_BLOCK = 128 << 10
RAW, RUN = 0, 1


def string(value: bytes) -> bytes:
    """Encodes a string, whose length has seven bits per byte."""
    return length(len(value)) + value


def length(value: int) -> bytes:
    """Encodes the length of a string."""
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + length(value >> 7)


def stat(children: int) -> bytes:
    """Encodes the rest of a persistent znode with the open ACL, after its data."""
    return bytes(60) + struct.pack("<iqi", children, 0, 0)


def snapshot(znodes: list[tuple[bytes, int]], acl_entries: int = 0) -> list[bytes | int]:
    """Returns the pieces of a snapshot of version 6 with these paths and data sizes. A number stands for zeros."""
    entry = struct.pack("<i", 31) + string(b"ip") + string(b"::1")
    pieces: list[bytes | int] = [b"\x06" + bytes(18) + struct.pack("<QQQ", 1, 1, acl_entries) + entry * acl_entries]
    pieces.append(struct.pack("<Q", len(znodes) + 1) + string(b"/") + string(b"") + stat(len(znodes)))
    for path, size in znodes:
        pieces += [string(path) + length(size), size, stat(0)]
    return [*pieces, bytes(8)]


def zstd(pieces: list[bytes | int], window: int = MIB) -> bytes:
    """Returns a zstd frame (RFC 8878) in which the zeros are runs. `window` is a power of two."""

    def block(kind: int, size: int, content: bytes, is_last: bool = False) -> bytes:
        return (size << 3 | kind << 1 | is_last).to_bytes(3, "little") + content

    frame = [b"\x28\xb5\x2f\xfd\0", bytes([window.bit_length() - 11 << 3])]
    for piece in pieces:
        size = piece if isinstance(piece, int) else len(piece)
        for start in range(0, size, ZSTD_BLOCK):
            part = min(ZSTD_BLOCK, size - start)
            is_run = isinstance(piece, int)
            frame.append(block(RUN, part, b"\0") if is_run else block(RAW, part, piece[start : start + part]))
    return b"".join([*frame, block(RAW, 0, b"", is_last=True)])


def convert(lab: Lab, content: bytes, *options: object) -> Result:
    """Imports a compressed snapshot into a new data directory."""
    return lab.run("snapshot", "import", lab.file("snapshot_1.bin.zstd", content), lab.directory / "data", *options)


@case("a file of Keeper, uncompressed", "256 MiB, or 100 times its size if that is more", exact=False, ci=False)
def keeper_file(lab: Lab, size: int) -> bool:
    """Many znodes full of zeros."""
    znodes = [(b"/%d" % number, MIB // 2) for number in range(size // (MIB // 2))]
    return convert(lab, zstd(snapshot(znodes))).accepted(1, "after decompression")


@case("its zstd window", "128 MiB", exact=False)
def keeper_window(lab: Lab, size: int) -> bool:
    """A small snapshot whose header asks for the next power of two."""
    return convert(lab, zstd(snapshot([]), 1 << size.bit_length())).accepted(1, "cannot be decompressed")


@case("a znode in it", "256 MiB", ci=False)
def keeper_znode(lab: Lab, size: int) -> bool:
    """One znode full of zeros."""
    return convert(lab, zstd(snapshot([(b"/a", size)])), "--max-size", 4096).accepted(1, "a znode")


@case("a path or identity in it", "1 MiB")
def keeper_path(lab: Lab, size: int) -> bool:
    """One znode with a long name."""
    return convert(lab, zstd(snapshot([(b"/".ljust(size, b"a"), 0)]))).accepted(1, "a path")


@case("entries of all its ACLs", "1,000,000", ci=False)
def keeper_acl_entries(lab: Lab, size: int) -> bool:
    """One long ACL."""
    return convert(lab, zstd(snapshot([], size))).accepted(1, "more than 1000000 ACL entries")

"""Follows docs/migrating-from-keeper.md. No Keeper is packaged, so the tests build files in its layout."""

import json
import shutil
import subprocess
import time
from pathlib import Path

from kazoo.exceptions import NoAuthError

from ..findings import binary
from ..harness import Context, check, equal, raises, test, until
from ..keeper_files import CLOSE_SESSION, CONTAINER, MEMBERS, OPEN_SESSION, Znode, record, snapshot
from ..products.packages import debian
from ..reconfig.stage import digest
from ..session import Observed
from .hosts import hosts, lines
from .runbook import blocks, run

ACLS = {5: [(31, "digest", digest("clickhouse:secret"))], 6: []}
# Children come before their parents, as they may in Keeper.
ZNODES = [
    Znode("/clickhouse/log/log-0000070000", b"entry", acl=6),
    Znode("/clickhouse/is_active", owner=7),
    Znode("/clickhouse/secret", b"\0\xff", acl=5),
    Znode("/clickhouse/log", counter=70_123),
    Znode("/clickhouse", counter=3),
    Znode("/keeper/api_version", b"2"),
    Znode("/keeper"),
    Znode("/", counter=1),
]


def compressed(context: Context, data: bytes, *options: str) -> bytes:
    """Compresses a stream, as Keeper does."""
    debian(context, {"zstd": "zstd"})
    return subprocess.run(["zstd", "-3", *options], input=data, capture_output=True, check=True).stdout


class Importer:
    """Runs the import on fresh copies of a coordination directory."""

    def __init__(self, context: Context) -> None:
        self.quorate = binary(context)
        self.keeper, self.data = context.directory / "coordination", context.directory / "data"

    def run(self, file: bytes, *options: str, logs: dict[str, bytes] | None = None) -> subprocess.CompletedProcess[str]:
        for directory in (self.keeper, self.data):
            shutil.rmtree(directory, ignore_errors=True)
        files = {"snapshots/snapshot_42.bin.zstd": file} | {f"log/{name}": log for name, log in (logs or {}).items()}
        for name, content in files.items():
            (self.keeper / name).parent.mkdir(parents=True, exist_ok=True)
            (self.keeper / name).write_bytes(content)
        return self.snapshot("import", self.keeper, self.data, "--json", *options)

    def snapshot(self, *words: str | Path) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.quorate, "snapshot", *words], capture_output=True, text=True, check=False)

    def accepts(self, file: bytes, *options: str, logs: dict[str, bytes] | None = None) -> dict:
        done = self.run(file, *options, logs=logs)
        equal(done.returncode, 0, done.stderr)
        return json.loads(done.stdout)

    def refuses(self, message: str, file: bytes, *options: str, logs: dict[str, bytes] | None = None) -> None:
        done = self.run(file, *options, logs=logs)
        check(done.returncode == 1 and message in done.stderr, f"expected {message!r}: {done}")
        check(not self.data.exists(), f"the data directory was created despite {message!r}")


@test("manual.keeper.procedure", ci=False)
def procedure(context: Context) -> None:
    """three servers start from Keeper's snapshot with its data, ACLs and sequence counters"""
    coordination = context.directory / "coordination"
    for name in ("snapshots", "log"):
        (coordination / name).mkdir(parents=True)
    (coordination / "snapshots/snapshot_9.bin.zstd").write_bytes(compressed(context, snapshot([Znode("/")], index=9)))
    newest = compressed(context, snapshot(ZNODES, acls=ACLS, zxid=5 << 32 | 40))
    (context.directory / "newest").write_bytes(newest)
    log = b"".join(map(record, range(1, 43))) + record(43, CLOSE_SESSION) + record(44, kind=MEMBERS)
    (coordination / "log/changelog_1_100000.bin").write_bytes(log)
    keeper = rf"""
        nc() {{
            case $(cat) in
            csnp) cp {context.directory}/newest {coordination}/snapshots/snapshot_42.bin.zstd; printf 42;;
            lgif) printf 'last_log_idx\t44\nlast_snapshot_idx\t42\n';;
            esac
        }}
    """
    stop, take_snapshot, convert, start = blocks("migrating-from-keeper.md", "Procedure")
    run(context, keeper + stop + take_snapshot, {"systemctl": lambda _: 0})
    site = hosts(context, 3)
    for host in site:
        host.write_config(lines(3))
        host.shell(convert.replace("/var/lib/clickhouse/coordination", str(coordination)))
    until("the servers to serve", lambda: all(host.serves() for host in site))
    run(context, start, {"systemctl": lambda _: 0})

    for number, host in enumerate(site, 70_123):
        zk = Observed(context, host.address).zk
        equal(sorted(zk.get_children("/")), ["clickhouse", "zookeeper"], "the root")
        equal(sorted(zk.get_children("/clickhouse")), ["log", "secret"], "the persistent znodes")
        data, stat = zk.get("/clickhouse/log/log-0000070000")
        equal((data, stat[:5]), (b"entry", (11, 12, 1_700_000_000_000, 1_700_000_001_000, 3)), "a znode")
        equal(zk.create("/clickhouse/log/log-", sequence=True), f"/clickhouse/log/log-{number:010}", "the next number")
        check(zk.last_zxid >> 32 > 5, "the epoch is not above Keeper's")
        raises(NoAuthError, lambda zk=zk: zk.get("/clickhouse/secret"), "a protected znode")
        zk.add_auth("digest", "clickhouse:secret")
        equal(zk.get("/clickhouse/secret")[0], b"\0\xff", "a protected znode")
        mutation = zk.transaction()
        for part in range(150):
            mutation.create(f"/part-{number}-{part}", bytes(10_000), ephemeral=True)
        check(all(isinstance(path, str) for path in mutation.commit()), "a multi of 1.5 MB, which Keeper accepts")
        zk.stop()


@test("manual.keeper.versions")
def versions(context: Context) -> None:
    """every format version gives the same tree, and containers and TTL znodes keep their kind"""
    importer = Importer(context)
    reports = [importer.accepts(snapshot(ZNODES, version, ACLS)) for version in range(5, 10)]
    equal(len({report["digest"] for report in reports}), 1, "the number of different digests")
    counts = [reports[0][field] for field in ("znodes", "dropped_sessions", "dropped_ephemerals", "log_index")]
    equal(counts, [8, 1, 1, 42], "the report")
    special = [Znode("/"), Znode("/box", owner=CONTAINER, counter=4), Znode("/brief", ttl=1000)]
    special.append(Znode("/lasting", ttl=86_400_000, mtime=int(time.time() * 1000)))
    check("extendedTypesEnabled" in str(importer.accepts(snapshot(special, 9))["warnings"]), "no reminder")
    servers = context.ensemble(
        1, kinds=("quorate",), extendedTypesEnabled="true", **{"znode.container.checkIntervalMs": 100}
    )
    shutil.copytree(importer.data, servers.servers[0].data, dirs_exist_ok=True)
    servers.start()
    zk = Observed(context, servers.hosts).zk
    until("the container and the expired znode to go", lambda: sorted(zk.get_children("/")) == ["lasting", "zookeeper"])


@test("manual.keeper.refusals")
def refusals(context: Context) -> None:
    """a snapshot that is damaged, unknown, outdated or cannot be stored is refused, and nothing is written"""
    importer, root, good = Importer(context), Znode("/"), snapshot(ZNODES, acls=ACLS)
    for message, file in [
        ("the file is empty", b""),
        ("format version (4)", snapshot([root], 4)),
        ("format version (10)", snapshot([root], 10)),
        ("quorate restore --data-dir", b"ZKSN" + bytes(60)),
        ("LZ4", bytes(range(16)) + b"\x82\x40\0\0\0\x50\0\0\0" + bytes(55)),
        ("ends too early", good[:-40]),
        ("unexpected bytes", good + b"\0"),
        ("root is missing", snapshot([Znode("/a")])),
        ("the parent of /a/b", snapshot([root, Znode("/a/b")])),
        ("the parent of /a/b", snapshot([root, Znode("/a", owner=7), Znode("/a/b")])),
        ("/a is stored twice", snapshot([root, Znode("/a"), Znode("/a")])),
        ("children of /a", snapshot([root, Znode("/a", children=1)])),
        ("undefined ACL 3", snapshot([root, Znode("/a", acl=3)])),
        ("counter of /a is 2147483648", snapshot([root, Znode("/a", counter=2**31)], 7)),
        ("counter of /a is -1", snapshot([root, Znode("/a", counter=-1)])),
        ("cannot use the path", snapshot([root, Znode("/a\x1b")])),
        ("not UTF-8", snapshot([root, Znode(b"/\xff")])),
        ("ACL entries", snapshot([])[:77] + b"\xff" * 8),
    ]:
        importer.refuses(message, file)
    name = "changelog_1_100000.bin"
    for later in (record(43), record(43, OPEN_SESSION) + record(44), record(50, CLOSE_SESSION)):
        importer.refuses("changelog continues", good, logs={name: record(42) + later})
    importer.refuses("--ignore-changelog", good, logs={name: record(42) + record(43)[:-1]})
    check(not importer.accepts(good, "--ignore-changelog", logs={name: record(43)})["changelog_checked"], "checked")
    replaced = record(42) + record(43) + record(43, kind=MEMBERS) + bytes(100)
    check(importer.accepts(good, logs={name: replaced})["changelog_checked"], "the changelog was not checked")


@test("manual.keeper.compression", ci=False)
def compression(context: Context) -> None:
    """compressed files are read in all their frames, and decompression stops at the limit"""
    importer, plain = Importer(context), snapshot(ZNODES, acls=ACLS)
    expected = importer.accepts(plain)["digest"]
    two_frames = compressed(context, plain[:100]) + compressed(context, plain[100:])
    for file in (two_frames, compressed(context, plain, "-19"), compressed(context, plain, "--no-check")):
        equal(importer.accepts(file)["digest"], expected, "the digest")
    miscounted = compressed(context, snapshot([Znode("/"), Znode("/a", children=1)]))
    check("miscounted" in str(importer.accepts(miscounted)["warnings"]), "no warning")

    large = compressed(context, snapshot([Znode("/"), *(Znode(f"/{n}", bytes(3 << 20)) for n in range(90))]))
    importer.refuses("more than 256 MiB after decompression", large)
    check("jute.maxbuffer" in str(importer.accepts(large, "--max-size", "300")["warnings"]), "no warning")
    shutil.rmtree(importer.data)

    # A Keeper that was killed leaves its frame open: the bit that marks the last block is not set.
    name = "changelog_1_100000.bin.zstd"
    for last, is_complete in ((record(43), False), (record(43, CLOSE_SESSION), True)):
        log = bytearray(compressed(context, record(42) + last, "--no-check"))
        log[6] &= 0xFE
        done = importer.run(plain, logs={name: bytes(log)})
        equal((done.returncode == 0, "changelog continues" in done.stderr), (is_complete, not is_complete), done.stderr)

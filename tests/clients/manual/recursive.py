"""Checks "Recursive commands" in docs/cli.md: the shell prints the same with and without Keeper's operations."""

import re
import subprocess

from ..ensemble import Server, four_letter
from ..findings import binary
from ..harness import PATIENCE_S, Context, check, equal, test
from ..session import Observed

SETUP = """
create /a
create /a/b
create /a/b/c
create /a/b-
create /a/é
create /a/b/c/d
create /secret
create /secret/hidden x world:anyone:cdwa
create /secret/hidden/below
create /secret/open
create /leaf
create /leaf/kept x world:anyone:r
create /locked
create /locked/parent x world:anyone:rc
create /locked/parent/child
"""
COMMANDS = """
ls -R /
ls -R /a
ls -R --json /a/b
tree /a
tree /secret
ls -R /secret
ls -R /secret/hidden
ls -R /missing
deleteall /missing
deleteall /secret
deleteall /locked
deleteall /leaf
deleteall --dry-run /a
deleteall /a/b
deleteall -b 1 /a
ls -R /locked
create /keeper
create /keeper/feature_flags mine
get /keeper/feature_flags
ls -R /keeper
deleteall /keeper
get /keeper/api_version
ls /
"""


def shell(context: Context, address: str, *words: str, script: str = "") -> tuple[int, str, str]:
    """Returns the exit code and both outputs, without the progress messages of a slow machine."""
    command = [binary(context), "cli", "-q", "-server", address, *words]
    done = subprocess.run(command, input=script, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout, re.sub(r".* znodes so far\n", "", done.stderr)


def start(context: Context, kind: str = "quorate", **settings: object) -> Server:
    """Starts a standalone server that offers the recursive remove, if it knows it."""
    return context.serving(1, kinds=(kind,), **{"quorate.keeper.writes": "true"} | settings).servers[0]


def received(server: Server) -> int:
    """Returns the number of requests so far."""
    return int(re.findall(r"Received: (\d+)", four_letter(server.client_port, "srvr", PATIENCE_S) or "")[0])


@test("manual.recursive.requests")
def requests(context: Context) -> None:
    """ls -R and deleteall of 1,500 znodes take a few requests, and fall back where a reply or record is too long"""
    for settings, is_recursive in (({}, True), ({"jute.maxbuffer": 20_000}, False)):
        server = start(context, **settings)
        zk = Observed(context, server.address).zk
        paths = ["/top", *(f"/top/child-{number:04}" for number in range(1500))]
        zk.create("/chroot")
        for first in range(0, len(paths), 100):
            batch = zk.transaction()
            for path in paths[first : first + 100]:
                batch.create(f"/chroot{path}")
            batch.commit()
        listed, address = "".join(f"{path}\n" for path in paths), f"{server.address}/chroot"
        for words, script in ((("ls", "-R", "/top"), ""), ((), "sync /\nls -R /top\n")):
            before = received(server)
            check(shell(context, address, *words, script=script)[1].endswith(listed), "the list differs")
            equal(received(server) - before < 500, is_recursive, "whether one list was enough")
        equal(shell(context, address, "ls", "-R", "/")[1], f"/\n{listed}", "the list of the chroot")
        before = zk.set("/chroot", b"").mzxid
        equal(shell(context, address, "deleteall", "/top"), (0, "", ""), "deleteall")
        # Opening the session is a transaction too.
        equal(zk.exists("/chroot").pzxid - before == 2, is_recursive, "whether one transaction was enough")
        equal(zk.get_children("/chroot"), [], "what is left")


@test("manual.recursive.same", ci=False)
def same_results(context: Context) -> None:
    """scripts and single commands give the same output on ZooKeeper and on Quorate with and without write flags"""
    results = []
    for server in (start(context, "java"), start(context), start(context, **{"quorate.keeper.writes": "false"})):
        result = [shell(context, server.address, script=SETUP + COMMANDS)]
        shell(context, server.address, script=SETUP)
        results.append(
            result + [shell(context, server.address, *line.split()) for line in COMMANDS.strip().split("\n")]
        )
    for result in results[1:]:
        for got, expected in zip(result, results[0], strict=True):
            equal(got, expected, "the result")
    check("mine\n" in results[0][0][1], "the script did not read its own znode")

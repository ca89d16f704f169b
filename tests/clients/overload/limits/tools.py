"""The limits on the input of the other commands."""

import hashlib
import itertools
import json
import os
import pty
import subprocess
import sys

from ...ensemble import free_port
from ...harness import check, equal
from .lab import Lab, Result, lines, repeated, response
from .table import ROOT, case

EXPORT = b'{"quorate_export": 1, "znodes": [{"path": ""}]}'
SCHEMA = "quorate-scenario/2"


def passes_size_check(result: Result, code: int, message: str) -> bool:
    """For a file that is larger than the cap on memory: returns whether only that cap kept it from being read."""
    check(result.code == code and (message in result.text or "not enough memory to read" in result.text), str(result))
    return message not in result.text


@case("an export", "4 GiB")
def export(lab: Lab, size: int) -> bool:
    """A file with a hole. Within the limit the command reports that it does not fit under the cap."""
    return passes_size_check(lab.cli("import", "/a", lab.file("export", EXPORT, size)), 1, "the limit is 4 GiB")


@case("an export or recording from a pipe", "256 MiB", ci=False)
def piped_export(lab: Lab, size: int) -> bool:
    """An export, followed by blanks."""
    result = lab.cli("import", "/a", stdin=itertools.chain([EXPORT], repeated(b" ", size - len(EXPORT))))
    return result.accepted(1, "too large for input from a pipe or a device: the limit is 256 MiB")


@case("a file of a recording", "1,024 GiB", ci=False)
def recording(lab: Lab, size: int) -> bool:
    """A file with a hole, which not every file system allows. Within the limit it does not fit under the cap."""
    start = (ROOT / "server/tests/vectors/releases/format-4/standalone.recording").read_bytes()
    return passes_size_check(lab.run("sim", "replay", lab.file("recording", start, size)), 2, "limit is 1024 GiB")


@case("sequence numbers that an import or restore skips", "5,000,000", exact=False, ci=False)
def sequence_numbers(lab: Lab, size: int) -> bool:
    """An export with one sequential znode."""
    file = lab.file("export", json.dumps({"quorate_export": 1, "znodes": [{"path": ""}, {"path": f"/n{size:010}"}]}))
    result = lab.cli("import", "/a", file)
    equal(result.code, 0, f"the exit code ({result})")
    return "was not raised" not in result.text


@case("a line of the shell's input", "64 MiB", ci=False)
def shell_line(lab: Lab, size: int) -> bool:
    """A command, followed by blanks."""
    result = lab.cli(stdin=itertools.chain([b"ls /"], repeated(b" ", size - 4), [b"\n"]))
    return result.accepted(1, "too large for a line: the limit is 64 MiB")


@case("a line of `quorate sim attach`", "64 MiB", ci=False)
def attach_line(lab: Lab, size: int) -> bool:
    """A greeting, followed by blanks."""
    hello = b'{"do":"hello","protocol":3}'
    result = lab.run("sim", "attach", stdin=itertools.chain([hello], repeated(b" ", size - len(hello)), [b"\n"]))
    return result.accepted(2, "too large for a line: the limit is 64 MiB")


@case("the shell's history file", "16 MiB")
def history_file(lab: Lab, size: int) -> bool:
    """A shell on a terminal trims the history that it has read."""
    file = lab.padded("quorate/cli-history", size, lambda room: lines(max(room, 1 << 22), "ls /{}" + "x" * 999 + "\n"))
    words = ["env", f"XDG_STATE_HOME={lab.directory}", "TERM=dumb", *lab.caps, lab.binary]
    keyboard, terminal = pty.openpty()
    for descriptor in (keyboard, terminal):
        lab.resources.callback(os.close, descriptor)
    os.write(keyboard, b"quit\n")
    subprocess.run([*words, "cli", "-server", lab.server.address], stdin=terminal, stdout=terminal, check=True)
    return file.stat().st_size < size


@case("a password for `quorate digest`", "64 KiB")
def digest_password(lab: Lab, size: int) -> bool:
    """A password on standard input."""
    return lab.run("digest", "bob", stdin=repeated(b"p", size)).accepted(2, "at most 65536 bytes")


@case("addresses for `quorate status` and `top`", "256", ci=False)
def status_addresses(lab: Lab, size: int) -> bool:
    """A server that is down. Within the limit the command tries to reach it."""
    result = lab.run("status", *[f"127.0.0.1:{lab.admin_port}"] * size)
    is_refused = "more than 256 addresses" in result.text
    check(result.code == 2 and is_refused != ("Connection refused" in result.text), str(result))
    return not is_refused


@case("a backup's manifest", "64 MiB", ci=False)
def manifest(lab: Lab, size: int) -> bool:
    """The manifest of a real backup, padded with blanks."""
    admin = f"127.0.0.1:{lab.admin_port}"
    lab.client().create_all(["/a"])
    equal(lab.run("backup", "backup", "--admin", admin, "--login", "super:secret").code, 0, "the backup's exit code")
    head, body = (lab.directory / "backup/manifest").read_bytes().split(b"\n", 1)
    body = body if lab.is_beyond else body.ljust(size - len(head) - 1)
    lab.file("backup/manifest", f"quorate-backup 1 {hashlib.sha256(body).hexdigest()}\n".encode() + body, size)
    return lab.run("backup", "verify", "backup").accepted(1, "too large for a backup manifest: the limit is 64 MiB")


@case("`quorate backup --interval`", "1 h")
def backup_interval(lab: Lab, size: int) -> bool:
    """A single backup with that interval."""
    lab.client().create_all(["/a"])
    options = ["--admin", f"127.0.0.1:{lab.admin_port}", "--login", "super:secret", "--interval", f"{size}s"]
    return lab.run("backup", "backup", *options).accepted(2, "at most 1h")


def validate(lab: Lab, **scenario: object) -> Result:
    """Reads and validates a scenario without running it."""
    file = lab.file("scenario.json", json.dumps({"schema": SCHEMA, **scenario}, separators=(",", ":")))
    return lab.run("sim", "convert", "--in-place", file)


@case("a scenario file", "64 MiB", ci=False)
def scenario_file(lab: Lab, size: int) -> bool:
    """A quiet scenario, followed by empty lines."""
    file = lab.padded("scenario.json", size, lambda _: json.dumps({"schema": SCHEMA, "faults": []}))
    return lab.run("sim", "replay", file).accepted(2, "too large for a scenario file: the limit is 64 MiB")


@case("nesting of JSON in a file", "128 levels", exact=False)
def nesting(lab: Lab, size: int) -> bool:
    """Nested arrays where a scenario expects text. If they are parsed, their type is refused."""
    file = lab.file("scenario.json", f'{{"schema": "{SCHEMA}", "note": {"[" * size}{"]" * size}}}')
    result = lab.run("sim", "replay", file)
    check(result.code == 2 and ("note" in result.text or "recursion limit" in result.text), str(result))
    return "recursion limit" not in result.text


@case("faults in a scenario", "10,000")
def faults(lab: Lab, size: int) -> bool:
    """The same fault many times."""
    return validate(lab, faults=[{"at": "1s", "do": "heal"}] * size).accepted(2, "10000", "10,000")


@case("operations in a scenario", "1,000,000", ci=False)
def operations(lab: Lab, size: int) -> bool:
    """The same read many times. Ten times the limit is also more than a scenario file may have."""
    result = validate(lab, operations=[{"at": "1s", "client": 1, "do": "get", "path": "/"}] * size)
    return result.accepted(2, "1000000", "1,000,000", "too large for a scenario file")


@case("operations in a scenario, with their repeats and sizes", "256 MiB", ci=False)
def expanded_operations(lab: Lab, size: int) -> bool:
    """Writes of 1 MiB each, and one of the rest."""
    write = {"at": "1s", "client": 1, "do": "set", "path": "/", "size": 1 << 20}
    count, rest = divmod(size, 1 << 20)
    writes = [write] * count + [write | {"size": rest}] * bool(rest)
    return validate(lab, operations=writes).accepted(2, "exceed 256 MiB")


@case("ticks of a scenario", "10,000,000", exact=False)
def ticks(lab: Lab, size: int) -> bool:
    """A long quiet run."""
    return validate(lab, duration=f"{size} ticks", timing={"tick": "10ms"}).accepted(2, "10000000", "10,000,000")


@case("a report for `sim merge`", "256 MiB", ci=False)
def report(lab: Lab, size: int) -> bool:
    """The report of a campaign, followed by empty lines."""
    campaign = lab.run("sim", "fuzz", "--seeds", "0..1", "--jobs", "1", "--report", "campaign.json")
    file = lab.padded("report.json", size, lambda _: (lab.directory / "campaign.json").read_text())
    merged = lab.run("sim", "merge", file)
    return merged.accepted(2, "too large for a report: the limit is 256 MiB", success=campaign.code)


@case("servers of `quorate dev`", "31", ci=False)
def dev_servers(lab: Lab, size: int) -> bool:
    """Three voters and many observers."""
    return lab.run("dev", "--observers", size - 3, "--", "true").accepted(2, "at most 31 servers", "--observers")


@case("`quorate dev --chaos --duration`", "8 h", ci=False)
def chaos_duration(lab: Lab, size: int) -> bool:
    """The steps are generated, and the command ends before the first."""
    result = lab.run("dev", "--chaos", 1, "--duration", f"{size}s", "--", "true")
    return result.accepted(2, "the limit is 8h", "from 1ms to 24h")


def start_dev(lab: Lab) -> int:
    """Starts `quorate dev` with one server, and returns the port of its API."""
    port = free_port()
    # With a command the ensemble takes free ports and a temporary directory.
    command = [sys.executable, "-c", "import sys; print('ready', flush=True); sys.stdin.read()"]
    words = [*lab.caps, lab.binary, "dev", "--servers", "1", "--api-port", str(port), "--", *command]
    process = lab.resources.enter_context(subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    lab.resources.callback(process.terminate)
    check(b"ready\n" in iter(process.stdout.readline, b""), "quorate dev did not start")
    return port


def post_to_dev(lab: Lab, command: str, body: bytes) -> Result:
    """Sends a command to the API of a new `quorate dev`."""
    port = start_dev(lab)
    head = f"POST /{command} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n"
    return response(lab.send(head.encode() + body, port))


@case("a duration in a command of `quorate dev`", "24 h")
def dev_duration(lab: Lab, size: int) -> bool:
    """A long pause."""
    result = post_to_dev(lab, "pause", json.dumps({"node": "1", "for": f"{size}s"}).encode())
    return result.accepted(400, "24h", success=200)


@case("a request to its API", "64 KiB")
def dev_body(lab: Lab, size: int) -> bool:
    """A command without fields, padded with blanks."""
    return post_to_dev(lab, "heal", b"{}".ljust(size)).accepted(413, "larger than 65536 bytes", success=200)


@case("a line of its input", "64 KiB", ci=False)
def dev_line(lab: Lab, size: int) -> bool:
    """An unknown command, padded with blanks, which gets an answer if it is read."""
    options = ["--servers", "1", "--dir", lab.directory / "dev", "--client-port", str(free_port())]
    with lab.file("input", "bogus".ljust(size) + "\n").open() as commands:
        streams = {"stdin": commands, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        process = subprocess.Popen([*lab.caps, lab.binary, "dev", *options], text=True, **streams)
    lab.resources.enter_context(process)
    lab.resources.callback(process.terminate)
    answer = next(line for line in process.stdout if "bogus" in line or "too large for a line" in line)
    return "bogus" in answer

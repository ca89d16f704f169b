"""Runs docs/tutorial.md from top to bottom and compares the output that the page shows."""

import random
import re
import shlex
import socket
import subprocess
from pathlib import Path

from ..ensemble import four_letter
from ..findings import binary
from ..harness import PATIENCE_S, Context, check, equal, test, until
from .runbook import ROOT

# The client ports of `quorate dev` on the page.
PRINTED_PORTS = (2181, 2182, 2183)
# `quorate dev` takes a run of ports, so it starts below the range that `free_port` shares out among tests.
FIRST_PORTS = range(10_000, 10_900)


def steps() -> list[tuple[str | None, str]]:
    """Returns each command with its output. A `text` block has no command: it is later output of the watch."""
    found: list[tuple[str | None, str]] = []
    page = (ROOT / "docs/tutorial.md").read_text()
    for kind, block in re.findall(r"^```(\w+)\n(.*?)^```", page, re.DOTALL | re.MULTILINE):
        if kind == "console":
            found += re.findall(r"^\$ (.*)\n((?:[^$].*\n)*)", block, re.MULTILINE)
        elif kind == "text":
            found.append((None, block))
    return found


def files() -> list[tuple[str, str]]:
    """Returns the name and the contents of each file that the page tells the reader to save."""
    page = (ROOT / "docs/tutorial.md").read_text()
    return re.findall(r"Save it as `(\S+)`:\n\n```json\n(.*?)^```", page, re.DOTALL | re.MULTILINE)


def matches(shown: str, actual: str) -> bool:
    """Whether the output is what the page shows, where `…` matches any text."""
    pattern = ".*".join(map(re.escape, shown.strip().split("…")))
    return re.fullmatch(pattern, actual.strip(), re.DOTALL) is not None


class Terminals:
    """The reader's terminals. Commands run in the test's directory, with free ports instead of the default ones."""

    def __init__(self, context: Context) -> None:
        self.context = context
        context.directory.mkdir(parents=True, exist_ok=True)
        self.binary = str(binary(context).resolve())
        self.ports = free_client_ports()
        self.stopped: set[int] = set()

    def translate(self, text: str) -> str:
        """Replaces the page's client ports."""
        ports = dict(zip(PRINTED_PORTS, self.ports, strict=True))
        return re.sub(r"(?<=:)218[123]\b", lambda match: str(ports[int(match[0])]), text)

    def arguments(self, command: str) -> list[str]:
        """Returns the command line, with an explicit port where the page relies on the default."""
        program, subcommand, *rest = shlex.split(self.translate(command))
        equal(program, "quorate", "the program")
        if subcommand == "dev":
            rest = rest or ["--client-port", str(self.ports[0])]
        elif subcommand != "sim" and "-server" not in rest:
            rest = ["--server", f"127.0.0.1:{self.ports[0]}", *rest]
        if subcommand in ("members", "status"):
            config = (self.context.directory / "quorate-data/server-1/zoo.cfg").read_text()
            rest += ["--admin", "127.0.0.1:" + re.search(r"^admin\.serverPort=(\d+)", config, re.MULTILINE)[1]]
        return [self.binary, subcommand, *rest]

    def start(self, command: str, shown: str) -> Path:
        """Starts a command that keeps running, waits for its first output, and returns the file that collects it."""
        log = self.context.logs[command] = self.context.directory / f"terminal-{len(self.context.logs)}.txt"
        with log.open("wb") as output:
            process = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", "--", *self.arguments(command)],
                cwd=self.context.directory,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
            )
        self.context.cleanup(process.wait)
        self.context.cleanup(process.kill)
        until(f"`{command}` to print {shown!r}", lambda: matches(self.translate(shown), log.read_text()))
        return log

    def run(self, command: str, shown: str) -> None:
        """Runs a command, which must print what the page shows, and succeed unless that is a violation."""
        done = subprocess.run(
            self.arguments(command),
            cwd=self.context.directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=PATIENCE_S,
        )
        expected = 1 if "violation" in shown else 0
        check(done.returncode == expected, f"`{command}` exited with {done.returncode}:\n{done.stdout}")
        check(matches(shown, done.stdout), f"`{command}` printed {done.stdout!r}, but the page shows {shown!r}")
        match command.split():
            case ["quorate", "dev", "kill", sid]:
                self.stopped.add(int(sid))
            case ["quorate", "dev", "start", sid]:
                self.stopped.remove(int(sid))
            case ["quorate", "members", "lead", sid]:
                equal(self.modes()[int(sid) - 1], "leader", "the mode of the chosen server")

    def modes(self) -> list[str | None]:
        """Returns the role of each server, or None if it is not serving."""
        found = (re.search(r"^Mode: (\w+)", four_letter(port, "srvr") or "", re.MULTILINE) for port in self.ports)
        return [match and match[1] for match in found]

    def is_settled(self) -> bool:
        """Whether there is a leader, and exactly the running servers are serving."""
        modes = self.modes()
        return "leader" in modes and {sid for sid, mode in enumerate(modes, start=1) if not mode} == self.stopped

    def is_watching(self) -> bool:
        """Whether the watch is registered on server 1. A change while it reconnects would not be reported."""
        return re.search(r"^zk_watch_count\t[1-9]", four_letter(self.ports[0], "mntr") or "", re.MULTILINE) is not None


def is_free(port: int) -> bool:
    """Whether a loopback port can be bound."""
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def free_client_ports() -> list[int]:
    """Returns consecutive free ports, one for each server."""
    while True:
        first = random.choice(FIRST_PORTS)
        ports = list(range(first, first + len(PRINTED_PORTS)))
        if all(map(is_free, ports)):
            return ports


@test("manual.tutorial")
def tutorial(context: Context) -> None:
    """the commands of docs/tutorial.md print what the page shows"""
    terminals = Terminals(context)
    for name, contents in files():
        (context.directory / name).write_text(contents)
    (first, banner), *rest = steps()
    terminals.start(first, banner)
    watch = None
    for command, shown in rest:
        # A reader takes longer to type a command than the servers take to elect a leader.
        until("the running servers to serve", terminals.is_settled)
        if watch:
            until("the watch to be registered", terminals.is_watching)
        if command is None:
            check(watch, "the page shows output of a watch before it starts one")
            line = f"{shown.strip()}…"
            until(f"the watch to print {shown!r}", lambda log=watch, line=line: matches(line, log.read_text()))
        elif " watch " in command:
            watch = terminals.start(command, shown)
        else:
            terminals.run(command, shown)
    check(watch, "the page has no watch")

"""Runs the commands of a manual page, under a client that keeps writing."""

import re
import subprocess
import textwrap
from collections.abc import Callable, Mapping
from pathlib import Path

from ..ensemble import Server, four_letter
from ..harness import Context, check, until
from ..writer import Writer

ROOT = Path(__file__).resolve().parents[3]

# Stands in for a command, such as `systemctl`: takes its arguments and returns its exit code.
Tool = Callable[[list[str]], int]

# A tool is a shell function that sends its arguments to this process and waits for the exit code.
PRELUDE = r"""
exec 3>&1 4<&0 1>&2 0</dev/null
call() { local code; printf '%s\0' "$#" "$@" >&3; read -r code <&4; return "$code"; }
"""


def blocks(page: str, heading: str) -> list[str]:
    """The indented code blocks in one section of a page under docs/."""
    _, found, rest = (ROOT / "docs" / page).read_text().partition(f"\n## {heading}\n")
    check(found, f"docs/{page} has no section {heading!r}")
    section = rest.partition("\n## ")[0]
    return [textwrap.dedent(block) for block in re.findall(r"(?<=\n\n)(?: {4}.*\n)+", f"\n{section}")]


def run(context: Context, script: str, tools: Mapping[str, Tool]) -> None:
    """Runs shell commands, which must succeed. The tools run on the calling thread, so they may start servers."""
    functions = "".join(f'{name}() {{ call {name} "$@"; }}\n' for name in tools)
    log = context.logs.setdefault("the shell", context.directory / "shell.txt")
    with log.open("ab") as errors:
        shell = subprocess.Popen(
            ["bash", "-ec", PRELUDE + functions + script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors
        )

    def field() -> str:
        return b"".join(iter(lambda: shell.stdout.read(1).strip(b"\0"), b"")).decode()

    with shell:
        try:
            while count := field():
                name, *arguments = (field() for _ in range(int(count)))
                context.say(" ".join([name, *arguments]).replace("\n", " ")[:140])
                shell.stdin.write(f"{tools[name](arguments)}\n".encode())
                shell.stdin.flush()
        except BaseException:
            shell.kill()
            raise
    check(shell.returncode == 0, f"exit code {shell.returncode} from:\n{script}")


def execute(context: Context, command: list[str], environment: Mapping[str, str]) -> int:
    """Runs a command on behalf of a tool, and returns its exit code."""
    with context.logs.setdefault("the shell", context.directory / "shell.txt").open("ab") as log:
        done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=False)
    return done.returncode


def voters(server: Server) -> list[int]:
    """The ids of the voters in the server's active configuration; empty while it does not serve."""
    text = four_letter(server.client_port, "conf") or ""
    return sorted(int(sid) for sid in re.findall(r"^server\.(\d+)=.*:participant", text, re.MULTILINE))


def settled(writer: Writer, servers: list[Server]) -> None:
    """Waits until exactly these servers are the voters, and checks that they have lost no write."""
    ids = sorted(server.sid for server in servers)
    until(f"the voters to be {ids}", lambda: all(server.serves() and voters(server) == ids for server in servers))
    writer.verify(servers)

"""Runs the commands of docs/status.md on servers with the default ports, in a network namespace of their own."""

import json
import os
import pty
import select
import shlex
import subprocess
import termios
from typing import Any

from ..ensemble import java_command
from ..findings import CARGO_LIMIT_S, binary
from ..harness import PATIENCE_S, Context, check, equal, test, until
from ..maven import classpath, zookeeper_classpath
from .hosts import released_binary
from .runbook import blocks

ENDS_WITH_RUNNER = ["setpriv", "--pdeathsig", "KILL", "--"]
NAMESPACE = "PATH=$PATH:/usr/sbin ip link set lo up && echo up && exec sleep infinity"


class Site:
    """Three servers. The page's host zkN is 127.0.0.N, and commands run on zk1."""

    def __init__(self, context: Context, commands: list[str]) -> None:
        self.context = context
        self.quorate = str(binary(context).resolve())
        self.enter: list[str] = []
        holder = self.spawn(["unshare", "--map-root-user", "--net", "sh", "-c", NAMESPACE], stdout=subprocess.PIPE)
        equal(holder.stdout.readline(), b"up\n", "the network namespace")
        self.enter = ["nsenter", "--target", str(holder.pid), "--user", "--net", "--preserve-credentials"]
        self.servers = [self.start(sid, command) for sid, command in enumerate(commands, 1)]

    def spawn(self, command: list[str], **streams: Any) -> subprocess.Popen[bytes]:
        """Starts a process in the namespace. It is killed when the test ends."""
        process = subprocess.Popen([*self.enter, *ENDS_WITH_RUNNER, *command], **streams)
        self.context.cleanup(process.wait)
        self.context.cleanup(process.kill)
        return process

    def start(self, sid: int, command: str) -> subprocess.Popen[bytes]:
        """Starts a server; `{cfg}` in the command stands for its configuration file."""
        directory = self.context.directory / str(sid)
        (directory / "data").mkdir(parents=True)
        (directory / "data/myid").write_text(f"{sid}\n")
        members = "".join(f"server.{n}=127.0.0.{n}:2888:3888;127.0.0.{n}:2181\n" for n in (1, 2, 3))
        (directory / "zoo.cfg").write_text(
            f"dataDir={directory}/data\ntickTime=1000\ninitLimit=20\nsyncLimit=20\nmaxSessionTimeout=60000\n"
            f"admin.serverAddress=127.0.0.{sid}\nleaderConnectDelayDuringRetryMs=500\n{members}"
        )
        log = self.context.logs[f"server {sid}"] = directory / "log.txt"
        with log.open("wb") as output:
            words = [word.format(cfg=directory / "zoo.cfg") for word in shlex.split(command)]
            return self.spawn(words, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT)

    def arguments(self, line: str) -> list[str]:
        """Translates a command line of the page."""
        line = line.replace("zk", "127.0.0.").replace("/etc/quorate", shlex.quote(str(self.context.directory / "1")))
        return [self.quorate, *shlex.split(line)[1:]]

    def run(self, line: str) -> subprocess.CompletedProcess[str]:
        """Runs a command line of the page without a terminal."""
        command = [*self.enter, *self.arguments(line)]
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_S)

    def column(self, line: str, name: str) -> list[Any]:
        """Returns one field of all members from `quorate status`, or nothing if no server responds."""
        output = self.run(f"{line} --json").stdout
        return [member[name] for member in json.loads(output)["members"]] if output else []

    def kill(self, sid: int) -> None:
        """Kills a server and waits for its end."""
        self.servers[sid - 1].kill()
        self.servers[sid - 1].wait()


def live_view(site: Site, line: str, path: str) -> None:
    """Runs `quorate top` on a terminal, changes its order and quits."""
    user, terminal = pty.openpty()
    site.context.cleanup(lambda: (os.close(user), os.close(terminal)))
    modes, screen = termios.tcgetattr(terminal), bytearray()
    top = site.spawn(site.arguments(line), stdin=terminal, stdout=terminal, env=os.environ | {"TERM": "xterm"})

    def shows(text: str) -> bool:
        while select.select([user], [], [], 0)[0]:
            screen.extend(os.read(user, 1 << 16))
        return text.encode() in screen

    until("the live view", lambda: bool(site.run(f"quorate cli get {path}")) and shows(path) and shows("q quit"))
    os.write(user, b"b")
    until("the new order", lambda: shows("sorted by bytes"))
    os.write(user, b"q")
    until("the previous screen", lambda: shows("\x1b[?1049l"))
    check(top.wait(PATIENCE_S) in (0, 1), f"exit code {top.returncode}")
    equal(termios.tcgetattr(terminal), modes, "the terminal's modes")


@test("manual.status")
def page(context: Context) -> None:
    """each command of docs/status.md shows all three members or their load, and `top` restores the terminal"""
    site = Site(context, [f"{shlex.quote(str(binary(context)))} serve {{cfg}}"] * 3)
    until("three members in sync", lambda: site.column("quorate status", "in_sync") == [True] * 3)
    for line in "".join(blocks("status.md", "Status") + blocks("status.md", "Finding the members")).splitlines():
        until(line, lambda line=line: site.run(line).stdout.count("Quorate ") == 3)
    until("the znode", lambda: site.run("quorate cli create /hot").returncode == 0 or has_load(site, "quorate top"))
    live, *printed = blocks("status.md", "Top")[0].splitlines()
    for line in printed:
        until(line, lambda line=line: has_load(site, line))
    live_view(site, live, "/hot")


def has_load(site: Site, line: str) -> bool:
    """Reads a znode through the third server, and returns whether the command shows that."""
    site.run("quorate cli --server zk3:2181 get /hot")
    done = site.run(line)
    return done.returncode == 0 and "/hot" in done.stdout and "getData" in done.stdout


def java_with_admin_server() -> str:
    """Returns the command of a ZooKeeper server that has the libraries of its admin server."""
    libraries = classpath(
        "zookeeper-admin",
        "org.eclipse.jetty.ee10:jetty-ee10-servlet:12.1.12",
        "com.fasterxml.jackson.core:jackson-databind:2.22.3",
    )
    command = java_command("-Dzookeeper.admin.enableServer=true")
    return command.replace(zookeeper_classpath(), f"{zookeeper_classpath()}:{libraries}")


@test("manual.status-mixed", limit_s=CARGO_LIMIT_S, ci=False)
def mixed(context: Context) -> None:
    """`status` shows this build, the last release and ZooKeeper from any of them, also after the quorum is lost"""
    ours, released = (f"{shlex.quote(str(path))} serve {{cfg}}" for path in (binary(context), released_binary(context)))
    site = Site(context, [ours, released, java_with_admin_server()])
    config = "quorate status --config /etc/quorate/zoo.cfg"
    for line in [f"quorate status {start}" for start in ("", "zk2:8080", "zk3:8080", "--server zk3:2181")] + [config]:
        until(line, lambda line=line: site.column(line, "in_sync") == [True] * 3)
        equal([version.split()[0] for version in site.column(line, "version")], ["Quorate"] * 2 + ["ZooKeeper"], line)
    until("the heap of ZooKeeper", lambda: site.column("quorate status", "memory")[2]["used_bytes"])
    context.say(site.run("quorate status").stdout)
    top = site.run("quorate top --json")
    equal((top.returncode, [one["server"] for one in json.loads(top.stdout)["missing"]]), (1, [3]), "top")

    site.kill(1)
    site.kill(2)
    until("ZooKeeper to lose its quorum", lambda: site.column(config, "role") == ["down", "down", "looking"])
    equal(site.run(config).returncode, 3, "the exit code")
    alone = site.run("quorate status --server zk3:2181")
    check(alone.returncode == 3 and "looking" in alone.stdout and "--config" in alone.stdout, str(alone))

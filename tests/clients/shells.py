"""The command lines that people use: Debian's C client `cli_mt`, Java's `ZooKeeperMain`, and our own `quorate cli`."""

from __future__ import annotations

import difflib
import os
import pty
import re
import subprocess
import threading
from collections.abc import Iterable

from .ensemble import Server
from .harness import Context, check, equal, test, until
from .subject import java_program

CLI_MT = "/usr/lib/zookeeper/bin/cli_mt"
JAVA_SHELL = "org.apache.zookeeper.ZooKeeperMain"


class CShell:
    """An interactive `cli_mt`, which prints everything to its standard error."""

    def __init__(self, context: Context, hosts: str) -> None:
        self._process = subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", "--", CLI_MT, "-h", hosts],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
        )
        context.cleanup(self._process.kill)
        self._output = ""
        threading.Thread(target=self._collect, daemon=True).start()
        until("cli_mt to connect", lambda: "state = CONNECTED_STATE" in self._output)

    def _collect(self) -> None:
        assert self._process.stderr is not None
        for line in self._process.stderr:
            if "ZOO_INFO" not in line:
                self._output += line

    def run(self, command: str, *expected: str) -> str:
        """Types a command and waits until its output has matched every pattern, in any order."""
        assert self._process.stdin is not None
        start = len(self._output)
        self._process.stdin.write(command + "\n")
        self._process.stdin.flush()

        def complete() -> bool:
            output = self._output[start:]
            return all(re.search(pattern, output, re.MULTILINE) for pattern in expected)

        try:
            until(f"cli_mt to answer `{command}` with all of {expected}", complete, patience_s=20)
        except AssertionError as error:
            raise AssertionError(f"{error}; it said:\n{self._output[start:]}") from None
        return self._output[start:]

    def quit(self) -> None:
        """Ends it."""
        assert self._process.stdin is not None
        self._process.stdin.write("quit\n")
        self._process.stdin.flush()
        equal(self._process.wait(timeout=30), 0, "exit code of cli_mt")


@test("shells.c_interactive")
def c_interactive(context: Context) -> None:
    """cli_mt, typed into: create get set ls stat exists delete, with watch events"""
    servers = context.serving()
    shell = CShell(context, servers.hosts)
    shell.run("create /c", r"^\[/c\]: rc = 0$", r"^\tname = /c$")
    shell.run("create +e /c/e", r"^\[/c/e\]: rc = 0$")
    shell.run("create +s /c/s-", r"^\tname = /c/s-0000000001$")
    shell.run("create2 /c2", r"^\[/c2\]: rc = 0$", r"^\tname = /c2$", r"^\tversion=0\taversion=0$")
    shell.run("create /c", r"^\[/c\]: rc = -110$")
    got = shell.run("get /c", r"^/c: rc = 0$", r"^ value_len = 3$", r"^new$", r"^\tephemeralOwner = 0$")
    check(c_stat(got)["czxid"] == c_stat(got)["mzxid"], f"czxid and mzxid of a new znode:\n{got}")
    # `get` has left a watch.
    changed = shell.run(
        "set /c world",
        r"^/c: rc = 0 Stat:$",
        r"^Watcher CHANGED_EVENT state = CONNECTED_STATE for path /c$",
        r"^\tephemeralOwner = 0$",
    )
    check(c_stat(changed)["czxid"] < c_stat(changed)["mzxid"], f"czxid and mzxid after set:\n{changed}")
    equal(c_stat(changed)["version"], 1, "version after set")
    shell.run("get /c", r"^ value_len = 5$", r"^world$", r"^\tversion=1\taversion=0$")
    shell.run("ls /c", r"^/c: rc = 0$", r"^\te$", r"^\ts-0000000001$")
    # This client's stat is the second half of `ls2`; its `exists` speaks only when there is nothing.
    shell.run("ls2 /c", r"^/c: rc = 0$", r"^\te$", r"^\tversion=1\taversion=0$")
    shell.run("exists /c")
    said = shell.run("exists /nothing", r"^Error -101 for /nothing$")
    equal(said.count("Error"), 1, f"errors of exists in {said!r}")
    shell.run("sync /c", r"^\[/c\]: rc = 0$")
    shell.run("delete /c", r"^/c: rc = -111$")
    shell.run("delete /c/s-0000000001", r"^/c/s-0000000001: rc = 0$")
    shell.run("delete /c/e", r"^/c/e: rc = 0$")
    shell.run("delete /c", r"^/c: rc = 0$", r"^Watcher DELETED_EVENT state = CONNECTED_STATE for path /c$")
    shell.run("get /c", r"^/c: rc = -101$")
    shell.quit()


def c_stat(output: str) -> dict[str, int]:
    """The numbers of a stat as cli_mt prints it, zxids in hex."""
    found = {name: int(value, 16) for name, value in re.findall(r"(czxid|mzxid)=([0-9a-f]+)", output)}
    found |= {name: int(value) for name, value in re.findall(r"(version|aversion)=(-?\d+)", output)}
    return found


@test("shells.c_batch")
def c_batch(context: Context) -> None:
    """cli_mt with one command per run, each through another server"""
    servers = context.serving()
    turn = 0

    def run(command: str, *expected: str) -> None:
        nonlocal turn
        server = servers.servers[turn % len(servers.servers)]
        turn += 1

        # A read on another server may be behind the write before it, as ZooKeeper's promises allow.
        def matches() -> bool:
            done = subprocess.run(
                [CLI_MT, "-h", server.address, "-c", command], capture_output=True, text=True, timeout=60, check=False
            )
            equal(done.returncode, 0, f"exit code of cli_mt -c '{command}'")
            outputs.append(done.stderr)
            return all(re.search(pattern, done.stderr, re.MULTILINE) for pattern in expected)

        outputs: list[str] = []
        reads = command.split()[0] in ("get", "ls")
        if reads:
            until(f"`{command}` on {server} to show {expected}", matches, patience_s=20)
        else:
            check(matches(), f"`{command}` on {server}: expected {expected} in:\n{outputs}")

    run("create /batch", r"^\[/batch\]: rc = 0$")
    run("get /batch", r"^new$", r"^\tversion=0\taversion=0$")
    run("set /batch v1", r"^\tversion=1\taversion=0$")
    run("get /batch", r"^v1$", r"^\tversion=1\taversion=0$")
    run("ls /", r"^\tbatch$")
    run("create +s /batch/n", r"^\tname = /batch/n0000000000$")
    run("delete /batch/n0000000000", r"^/batch/n0000000000: rc = 0$")
    run("delete /batch", r"^/batch: rc = 0$")
    run("get /batch", r"^/batch: rc = -101$")


def java(server: Server, words: str, feed: Iterable[str] = ()) -> tuple[int, str, str]:
    """Runs Java's shell; exit code, standard output without the greeting, standard error."""
    done = subprocess.run(
        [*java_program(JAVA_SHELL), "-server", server.address, *words.split()],
        input="".join(f"{line}\n" for line in feed),
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    # Another thread prints the last two parts, possibly between the lines of the result.
    greeting = r"\AConnecting to .*\n|\nWATCHER::\n|\nWatchedEvent state:SyncConnected type:None path:null zxid: -1\n"
    return done.returncode, re.sub(greeting, "", done.stdout), done.stderr


def java_stat(output: str) -> dict[str, str]:
    """The lines `key = value` of a stat as Java's shell prints it."""
    return dict(re.findall(r"^(\w+) = (.*)$", output, re.MULTILINE))


STAT_KEYS = (
    "cZxid ctime mZxid mtime pZxid cversion dataVersion aclVersion ephemeralOwner dataLength numChildren".split()
)


@test("shells.java_commands")
def java_commands(context: Context) -> None:
    """ZooKeeperMain with one command per run: outputs and exit codes"""
    server = context.serving().follower()
    equal(java(server, "create /j hello"), (0, "", "Created /j\n"), "create")
    equal(java(server, "create -s /j/s- x"), (0, "", "Created /j/s-0000000000\n"), "create -s")
    equal(java(server, "create /j again"), (1, "", "Node already exists: /j\n"), "create over an existing znode")
    equal(java(server, "get /j"), (0, "hello\n", ""), "get")
    equal(java(server, "ls /j"), (0, "[s-0000000000]\n", ""), "ls")
    code, output, _ = java(server, "stat /j")
    stat = java_stat(output)
    equal((code, list(stat)), (0, STAT_KEYS), "stat's lines")
    equal(stat["cZxid"], stat["mZxid"], "cZxid and mZxid of a new znode")
    shown = [stat[key] for key in ("cversion", "dataVersion", "ephemeralOwner", "dataLength", "numChildren")]
    equal(shown, ["1", "0", "0x0", "5", "1"], "cversion, dataVersion, ephemeralOwner, dataLength, numChildren")
    code, output, _ = java(server, "set -s /j worlds")
    changed = java_stat(output)
    equal((code, changed["dataVersion"], changed["dataLength"]), (0, "1", "6"), "set -s")
    check(changed["cZxid"] != changed["mZxid"], "set moves mZxid")
    code, _, error = java(server, "set -v 7 /j x")
    check(code == 1 and "version" in error.lower(), f"set at a wrong version: exit code {code}, {error!r}")
    equal(java(server, "delete /j"), (1, "", "Node not empty: /j\n"), "delete with children")
    equal(java(server, "delete /j/s-0000000000"), (0, "", ""), "delete")
    equal(java(server, "delete /j"), (0, "", ""), "delete")
    equal(java(server, "get /j"), (1, "", "Node does not exist: /j\n"), "get of nothing")


@test("shells.java_typed")
def java_typed(context: Context) -> None:
    """ZooKeeperMain fed with lines: one session for all of them"""
    server = context.serving().leader()
    lines = ["create /t one", "create -e /t/e", "get /t", "set /t two", "get -s /t", "ls /t", "getAcl /t", "whoami"]
    lines += ["delete /t/e", "ls -s /t", "delete /t", "stat /t", "ls /", "quit"]
    code, output, error = java(server, "", lines)
    equal(code, 0, "exit code")
    check("one\ntwo\ncZxid = " in output, f"get, then get -s, in:\n{output}")
    check("dataVersion = 1\n" in output and "[e]\n" in output, f"set and ls in:\n{output}")
    check("'world,'anyone\n: cdrwa\n" in output, f"getAcl in:\n{output}")
    check("ip: 127.0.0.1\n" in output, f"whoami in:\n{output}")
    check("[]\ncZxid" in output, f"ls -s of no children in:\n{output}")
    check("\n[zookeeper]\n" in output, f"ls / at the end in:\n{output}")
    check("Created /t\nCreated /t/e\n" in error, f"create in:\n{error}")
    check("Node does not exist: /t" in error, f"stat of nothing in:\n{error}")


def quorate_shell(context: Context) -> list[str]:
    """The command line of our own shell: the program whose `serve` these tests start."""
    command = context.options.command.split()
    check(command, "there is no build of quorate: cargo build --release -p quorate")
    return [command[0], "cli"]


# ROOT is each shell's own znode.
LINES = """
create ROOT one
create -s ROOT/s- x
create -e ROOT/e y
create ROOT dup
create ROOT/a/b x
create -t 5 -e ROOT/t x
create -c -s ROOT/t x
get ROOT
get -s ROOT
get ROOT/none
get "ROOT"
get -w ROOT
set ROOT 'two words'
get ROOT
set -s ROOT three
set -v 9 ROOT x
stat ROOT
stat ROOT/none
ls ROOT
ls -s ROOT
ls -R ROOT
ls
ls -w ROOT
getAcl ROOT
getAcl -s ROOT
setAcl ROOT world:anyone:cdrwa
setAcl -s ROOT world:anyone:cdrwa
addauth digest u:p
setAcl ROOT/e auth:u:r
getAcl ROOT/e
set ROOT/e x
getEphemerals
getEphemerals ROOT
getAllChildrenNumber ROOT
addWatch ROOT
create ROOT/w
set ROOT/w x
removewatches ROOT
setquota -n 5 ROOT
listquota ROOT
setquota -b 100 ROOT
setquota -n 1 ROOT
setquota -n 3 ROOT/w
listquota ROOT
delquota -n ROOT
listquota ROOT
delquota ROOT
listquota ROOT
whoami
sync ROOT
history
redo 2
redo 99
printwatches
printwatches off
delete ROOT
delete ROOT/w
delete -v 3 ROOT/e
ls noslash
ls ROOT/
nosuch
deleteall ROOT
deleteall ROOT
close
ls /
connect
ls ROOT
quit
""".strip()


EVENT = re.compile(r"\nWATCHER::\n\n(WatchedEvent .*)\n")


def as_both_say(text: str, root: str) -> list[str]:
    """Output without what no two runs share, and what our shell adds."""
    text = text.replace(root, "ROOT")
    text = re.sub(r"^([cmp]Zxid|[cm]time|ephemeralOwner) = .*$", r"\1 =", text, flags=re.MULTILINE)
    text = re.sub(r" zxid: \d+$", " zxid:", text, flags=re.MULTILINE)
    text = re.sub(r"^hint: .*\n", "", text, flags=re.MULTILINE)
    # Java prints events on a thread of their own, sometimes a line later.
    text = EVENT.sub("", text) + "\n".join(EVENT.findall(text))
    # The list of commands grows with each release.
    return [line for line in text.splitlines() if not line.startswith("\t")]


@test("shells.same")
def same(context: Context) -> None:
    """The same lines through ZooKeeperMain and through `quorate cli`, on one server: the same output"""
    server = context.serving(1, **{"extendedTypesEnabled": "true"}).servers[0]
    said = {}
    for name, command in (("java", java_program(JAVA_SHELL)), ("ours", quorate_shell(context))):
        root = f"/{name}"
        done = subprocess.run(
            [*command, "-server", server.address],
            input=LINES.replace("ROOT", root) + "\n",
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        said[name] = (done.returncode, as_both_say(done.stdout, root), as_both_say(done.stderr, root))
    equal(said["ours"][0], said["java"][0], "exit code")
    for stream in (1, 2):
        ours, java_said = said["ours"][stream], said["java"][stream]
        difference = "\n".join(difflib.unified_diff(java_said, ours, "ZooKeeperMain", "quorate cli", lineterm=""))
        check(not difference, f"the outputs differ:\n{difference}")


class Terminal:
    """A `quorate cli` with a person in front of it."""

    def __init__(self, context: Context, address: str, home: str) -> None:
        command = [*quorate_shell(context), "-server", address]
        environment = {"HOME": home, "TERM": "xterm", "PATH": os.environ["PATH"]}
        pid, self._terminal = pty.fork()
        if pid == 0:
            os.execve(command[0], command, environment)
        self._pid = pid
        context.cleanup(lambda: os.close(self._terminal))
        self._output = ""
        threading.Thread(target=self._collect, daemon=True).start()

    def _collect(self) -> None:
        # Reading from the terminal of a process that has ended is an error.
        try:
            while read := os.read(self._terminal, 4096):
                self._output += read.decode(errors="replace")
        except OSError:
            pass

    def type(self, keys: str, expected: str) -> None:
        """Presses keys and waits until the screen shows what they lead to."""
        start = len(self._output)
        os.write(self._terminal, keys.encode())
        self.shows(expected, keys, start)

    def shows(self, expected: str, after: str, start: int = 0) -> None:
        """Waits until there is this on the screen."""
        try:
            until(f"{expected!r} after {after!r}", lambda: re.search(expected, self._output[start:]), patience_s=20)
        except AssertionError as error:
            raise AssertionError(f"{error}; the screen:\n{self._output[start:]!r}") from None

    def end(self, keys: str) -> int:
        """Presses the last keys; the exit code."""
        os.write(self._terminal, keys.encode())
        return os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1])


@test("shells.quorate_typed")
def quorate_typed(context: Context) -> None:
    """quorate cli on a terminal: prompt, completion, events while a line is typed, a history without passwords"""
    server = context.serving(1).servers[0]
    home = context.directory / "home"
    home.mkdir()
    shell = Terminal(context, server.address, str(home))
    shell.shows(r"\(CONNECTED\) 0\] ", "the start")
    shell.type("create /table x\r", r"Created /table")
    shell.type("create /table/leaf hidden-value\r", r"Created /table/leaf")
    # Commands and paths grow with the tab key.
    shell.type("get /ta\t/l\t\r", r"hidden-value")
    shell.type("getAllC\t/table\r", r"\n1\r")
    shell.type("addWatch /table\r", r"\(CONNECTED\) 5\] ")
    # The event comes above the line that is being typed, and the line goes on.
    shell.type("ls /ta", r"ls /ta")

    def another_sets(value: str) -> None:
        command = [*quorate_shell(context), "-q", "-server", server.address, "set", "/table", value]
        equal(subprocess.run(command, timeout=60, check=False).returncode, 0, "exit code of set")

    another_sets("y")
    shell.shows(r"NodeDataChanged path:/table", "set")
    shell.type("ble\r", r"\[leaf\]")
    # Ctrl-C ends the command, not the shell; twice, because it then means something else again.
    for prompt in (r"\(CONNECTED\) 7\] ", r"\(CONNECTED\) 8\] "):
        shell.type("watch /table\r", r"press Ctrl-C to stop")
        another_sets("z")
        shell.shows(r'changed  /table  "z"', "set")
        shell.type("\x03", prompt)
    shell.type("addauth digest user:pass-word\r", r"\(CONNECTED\) 9\] ")
    shell.type("adauth digest user:pass-word\r", r"Command not found")
    shell.type("create /typed \x03", r"\(CONNECTED\) 10\] ")
    equal(shell.end("quit\r"), 127, "exit code: that of the last command before quit")

    kept = home / ".local/state/quorate/cli-history"
    equal(kept.stat().st_mode & 0o777, 0o600, "mode of the history")
    check("pass-word" not in kept.read_text(), f"a password stays in the history:\n{kept.read_text()}")
    again = Terminal(context, server.address, str(home))
    again.shows(r"\(CONNECTED\) 0\] ", "the start")
    # Up, past `quit` and `watch`.
    again.type("\x1b[A\x1b[A\x1b[A\r", r"\[leaf\]")
    equal(again.end("\x04"), 0, "exit code after Ctrl-D")

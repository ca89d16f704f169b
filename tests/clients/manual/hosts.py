"""The procedures of docs/membership.md and the rolling upgrade, on servers that stand in for Debian hosts."""

import os
import re
import shutil
import subprocess
from pathlib import Path

from ..ensemble import Server, free_port
from ..findings import CARGO_LIMIT_S, binary
from ..harness import Context, check, equal, test, until
from ..reconfig.stage import SUPER, digest
from ..writer import Writer
from .runbook import ROOT, Tool, blocks, execute, run, settled

# The commit of the last release, 0.4.0.
RELEASE = "b31abe9b"
EXAMPLE_ADDRESS = re.compile(r"10\.0\.0\.(\d+):2888:3888;2181")


def lines(count: int) -> str:
    """The lines of servers 1 to `count`, with the manual's example addresses."""
    return "".join(f"server.{sid}=10.0.0.{sid}:2888:3888;2181\n" for sid in range(1, count + 1))


class Host(Server):
    """A server with its own installed binary. The manual's paths and addresses are translated to its own."""

    def __init__(self, context: Context, sid: int, site: list[Host]) -> None:
        super().__init__(context, context.directory / "hosts" / str(sid), sid, "quorate")
        self.site = site
        self.admin_port = free_port()
        self.binary = binary(context)
        self.packages = {"./quorate_NEW.deb": self.binary}
        # The command of another server program, without its zoo.cfg.
        self.program: list[str] | None = None

    @property
    def command(self) -> list[str]:
        return [*(self.program or [str(self.binary), "serve"]), str(self.cfg)]

    def translate(self, text: str) -> str:
        """Replaces the manual's paths and addresses."""

        def address(match: re.Match[str]) -> str:
            host = self.site[int(match[1]) - 1]
            return f"127.0.0.1:{host.quorum_port}:{host.election_port};{host.address}"

        text = text.replace("/etc/quorate", str(self.directory)).replace("/var/lib/quorate", str(self.data))
        return EXAMPLE_ADDRESS.sub(address, text).replace(":8080", f":{self.admin_port}")

    def write_config(self, text: str) -> None:
        """Writes zoo.cfg, which ends with `text`, and `myid` if `text` lists members."""
        admin_ports = ",".join(f"{host.sid}=127.0.0.1:{host.admin_port}" for host in self.site)
        self.cfg.write_text(
            f"dataDir={self.data}\nclientPort={self.client_port}\nclientPortAddress=127.0.0.1\n"
            f"admin.serverAddress=127.0.0.1\nadmin.serverPort={self.admin_port}\nquorate.console.servers={admin_ports}\n"
            "tickTime=1000\ninitLimit=20\nsyncLimit=10\nmaxSessionTimeout=60000\n4lw.commands.whitelist=*\n"
            f"DigestAuthenticationProvider.superDigest={digest(SUPER)}\n{self.translate(text)}"
        )
        if text:
            (self.data / "myid").write_text(f"{self.sid}\n")

    def replace_disk(self) -> None:
        """Leaves an empty data directory."""
        shutil.rmtree(self.data)
        self.data.mkdir()

    def shell(self, script: str, quorate: Tool | None = None) -> None:
        """Runs commands of the manual on this host. `quorate` replaces the usual stand-in for that command."""
        tools = {"systemctl": self._systemctl, "sudo": self._sudo, "apt": self._apt}
        run(self.context, self.translate(script), tools | {"quorate": quorate or self._quorate})

    def _systemctl(self, arguments: list[str]) -> int:
        check(arguments in (["start", "quorate"], ["stop", "quorate"], ["restart", "quorate"]), f"unknown: {arguments}")
        if arguments[0] != "start":
            equal(self.stop(), None, "the stop")
        if arguments[0] != "stop":
            self.start()
        return 0

    def _quorate(self, arguments: list[str]) -> int:
        if arguments[0] == "may-stop":
            arguments = [*arguments, "--admin", f"127.0.0.1:{self.admin_port}"]
        elif arguments[:2] == ["members", "force"]:
            arguments = arguments if "--dry-run" in arguments else [*arguments, "--yes"]
        elif arguments[0] == "members":
            admin = [] if "--admin" in arguments else ["--admin", f"127.0.0.1:{self.admin_port}"]
            is_offline = str(self.cfg) in arguments
            arguments = arguments if is_offline else [*arguments, "--server", self.address, *admin]
        return execute(self.context, [str(self.binary), *arguments], os.environ | {"QUORATE_LOGIN": SUPER})

    def _sudo(self, arguments: list[str]) -> int:
        equal(arguments[:3], ["-u", "quorate", "quorate"], "the user and the command")
        return self._quorate(arguments[3:])

    def _apt(self, arguments: list[str]) -> int:
        self.binary = self.packages[arguments[-1]]
        return 0


def hosts(context: Context, count: int) -> list[Host]:
    """Hosts without a configuration; the runner stops their servers."""
    if not shutil.which("curl"):
        subprocess.run([ROOT / "tests/clients/install", "curl"], check=True)
    site: list[Host] = []
    site += [Host(context, sid, site) for sid in range(1, count + 1)]
    context.ensemble(0).servers = site
    return site


def start(servers: list[Host], config: str) -> None:
    """Starts the servers with the same configuration, and waits until they serve."""
    for host in servers:
        host.write_config(config)
        host.start()
    until("the servers to serve", lambda: all(host.serves() for host in servers))


def leader_last(servers: list[Host]) -> list[Host]:
    """The order of a rolling restart."""
    return sorted(servers, key=lambda host: host.mode() == "leader")


def restart(host: Host, *, may_stop: bool = True) -> None:
    """Restarts a server as "Rolling restart" says."""
    (script,) = blocks("upgrading.md", "Rolling restart")
    host.shell(script if may_stop else re.sub(r"quorate may-stop.*\n", "", script))


def add(host: Host) -> None:
    """Follows "Adding a server" for the host that comes after the current members."""
    config, commands = blocks("membership.md", "Adding a server")
    check(lines(4) in config, "the example lists three members and the new server")
    host.write_config(config.replace(lines(4), lines(host.sid)))
    host.shell(commands.replace("server.4=10.0.0.4", f"server.{host.sid}=10.0.0.{host.sid}"))


def change_lists(writer: Writer, old: list[Host], new: list[Host]) -> None:
    """Follows "Scaling without reconfiguration" for one voter."""
    for host in new[len(old) :]:
        host.write_config(lines(len(new)))
        host.start()
        if len(old) > 1:
            until(f"{host} to serve", host.serves)
    for host in old[len(new) :]:
        if host.mode() == "leader":
            restart(host)
    for host in leader_last(old[: len(new)]):
        host.write_config(lines(len(new)))
        restart(host, may_stop=len(old) != 2)
        writer.progress()
    for host in old[len(new) :]:
        host.shell("systemctl stop quorate")
    settled(writer, new)


@test("manual.scale.dynamic", ci=False)
def scale_dynamic(context: Context) -> None:
    """Three servers become five by reconfiguration, and three again."""
    site = hosts(context, 5)
    start(site[:3], "reconfigEnabled=true\n" + lines(3))
    writer = Writer(context, site)
    for count in (4, 5):
        add(site[count - 1])
        settled(writer, site[:count])
    (remove,) = blocks("membership.md", "Removing a server")
    for count in (4, 3):
        site[count].shell(remove.replace("remove 4", f"remove {count + 1}"))
        settled(writer, site[:count])


@test("manual.scale.standalone", ci=False)
def scale_standalone(context: Context) -> None:
    """A standalone server becomes an ensemble of three by reconfiguration."""
    site = hosts(context, 3)
    start(site[:1], "")
    writer = Writer(context, site)
    (config,) = blocks("membership.md", "Standalone servers")
    site[0].write_config(config)
    restart(site[0])
    for count in (2, 3):
        add(site[count - 1])
        settled(writer, site[:count])
    site[0].kill9()
    writer.verify(site[1:])


@test("manual.scale.static", limit_s=600, ci=False)
def scale_static(context: Context) -> None:
    """A standalone server grows to five and shrinks to three by rolling restarts, one voter at a time."""
    site = hosts(context, 5)
    start(site[:1], "")
    writer = Writer(context, site)
    for old, new in ((1, 2), (2, 3), (3, 4), (4, 5), (5, 4), (4, 3)):
        change_lists(writer, site[:old], site[:new])


@test("manual.disk", ci=False)
def replace_disks(context: Context) -> None:
    """The disk of every server is replaced in turn, the leader's first."""
    site = hosts(context, 3)
    start(site, lines(3))
    writer = Writer(context, site)
    before, after = blocks("membership.md", "Replacing a disk")
    for host in reversed(leader_last(site)):
        host.shell(before)
        host.replace_disk()
        writer.progress()
        host.shell(after.replace("echo 2", f"echo {host.sid}"))
        settled(writer, site)


@test("manual.majority", ci=False)
def lose_majority(context: Context) -> None:
    """Two of three servers are lost; `members force` and two empty servers restore the ensemble."""
    site = hosts(context, 3)
    start(site, lines(3))
    writer = Writer(context, site)
    # Only a survivor that leads is sure to have every acknowledged write.
    site[0].shell("quorate members lead 1")
    writer.progress()
    for host in site[1:]:
        host.kill9()
        host.replace_disk()
    for commands in blocks("membership.md", "One server is left"):
        site[0].shell(commands)
    settled(writer, site[:1])
    for count in (2, 3):
        add(site[count - 1])
        settled(writer, site[:count])
    site[0].kill9()
    writer.verify(site[1:])


def released_binary(context: Context) -> Path:
    """The last release: the binary that QUORATE_RELEASED names, or else a build from the git history."""
    if named := os.environ.get("QUORATE_RELEASED"):
        return Path(named).resolve()
    directory = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / f"release-{RELEASE}"
    built = directory / "target/debug/quorate"
    if not built.exists():
        context.say(f"building {RELEASE} in {directory}")
        directory.mkdir(parents=True, exist_ok=True)
        sources = subprocess.run(["git", "archive", RELEASE], cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
        subprocess.run(["tar", "-x"], cwd=directory, input=sources, check=True)
        build = ["cargo", "build", "--locked", "--quiet", "-p", "quorate", "--target-dir", "target"]
        subprocess.run(build, cwd=directory, check=True)
    return built


@test("manual.upgrade", limit_s=CARGO_LIMIT_S, ci=False)
def upgrade_and_roll_back(context: Context) -> None:
    """The last release is upgraded, rolled back and upgraded again. A client loses no write, and keeps its session."""
    site, released = hosts(context, 3), released_binary(context)
    check(released.resolve() != binary(context).resolve(), f"the binary under test is that of {RELEASE}")
    for host in site:
        host.binary = host.packages["./quorate_OLD.deb"] = released
    start(site, "snapCount=50\n" + lines(3))
    writer = Writer(context, site)
    writer.client.retry(writer.client.create, "/session", ephemeral=True)
    upgrade, prepare, roll_back, _ = blocks("upgrading.md", "Rolling upgrade")
    for install, expected in ((upgrade, binary(context)), (roll_back, released), (upgrade, binary(context))):
        if install == roll_back:
            site[0].shell(prepare)
        for host in leader_last(site):
            host.shell(install)
            restart(host)
            equal(Path(f"/proc/{host.process.pid}/exe").resolve(), expected.resolve(), f"the binary of {host}")
            settled(writer, site)
    check(writer.client.retry(writer.client.exists, "/session"), "the writer's session has expired")

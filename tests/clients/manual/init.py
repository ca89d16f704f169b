"""Follows docs/deploying.md from `quorate init` on, with the manual's own host names, paths and ports."""

import json
import os
import shutil
import socket
import ssl
import subprocess
import urllib.request
from pathlib import Path

from kazoo.client import KazooState

from ..cloud import isolated_test
from ..ensemble import Server
from ..findings import binary
from ..harness import PATIENCE_S, Context, check, equal, until
from ..writer import Writer, check_none_lost
from .runbook import blocks, execute, run

PAGE = "deploying.md"
HOSTS = "127.0.0.1 localhost\n" + "".join(f"10.0.0.{sid} zk{sid}\n" for sid in range(1, 6))


def sh(script: str) -> None:
    subprocess.run(["sh", "-ec", f"PATH=$PATH:/usr/sbin; {script}"], check=True)


class Machine(Server):
    """A host with its own network, /etc and /var/lib, inside the test's private network."""

    def __init__(self, context: Context, sid: int) -> None:
        super().__init__(context, context.directory / f"zk{sid}", sid, "quorate")
        self.program, self.etc = str(binary(context)), self.directory / "etc"
        (self.etc / "quorate").mkdir(parents=True)
        (self.data / "quorate").mkdir()
        # Debian resolves a machine's own name to loopback.
        (self.etc / "hosts").write_text(HOSTS.replace(f"10.0.0.{sid} ", "127.0.1.1 "))
        (self.etc / "nsswitch.conf").write_text("hosts: files\n")
        (self.etc / "passwd").write_text("quorate:x:0:0::/:/bin/sh\n")
        mounts = f"mount --bind {self.data} /var/lib; mount --bind {self.etc} /etc; echo; exec sleep infinity"
        holder = subprocess.Popen(["unshare", "--net", "--mount", "sh", "-ec", mounts], stdout=subprocess.PIPE)
        context.cleanup(lambda: (holder.kill(), holder.communicate()))
        holder.stdout.readline()
        self.wrapper = ["nsenter", f"--target={holder.pid}", "--net", "--mount"]
        ip = " ".join([*self.wrapper, "ip"])
        sh(f"""ip link add v{sid} up master site type veth peer name eth0 netns {holder.pid}
            {ip} address add 10.0.0.{sid}/24 dev eth0; {ip} link set eth0 up; {ip} link set lo up""")

    @property
    def command(self) -> list[str]:
        return [self.program, "serve", "/etc/quorate/zoo.cfg"]

    def execute(self, *command: str) -> int:
        """Runs a command on this machine, which has no profile."""
        return execute(self.context, [*self.wrapper, *command], {"PATH": os.environ["PATH"]})

    def systemctl(self, arguments: list[str]) -> int:
        check(arguments in (["enable", "--now", "quorate"], ["restart", "quorate"]), f"unknown: {arguments}")
        equal(self.stop(), None, "the stop")
        self.start()
        return 0

    def restart(self) -> None:
        """Follows "Rolling restart"."""
        (script,) = blocks("upgrading.md", "Rolling restart")
        tools = {"quorate": lambda words: self.execute(self.program, *words), "systemctl": self.systemctl}
        run(self.context, script, tools | {"curl": lambda words: self.execute("curl", *words)})


class Operator:
    """The machine on which `quorate init` runs, and the hosts that it reaches."""

    def __init__(self, context: Context) -> None:
        self.context, self.program = context, binary(context)
        self.profile = context.directory / "ensemble/clients/admin"
        context.directory.mkdir(parents=True, exist_ok=True)
        (context.directory / "hosts").write_text(HOSTS)
        sh(f"""mount --bind {context.directory}/hosts /etc/hosts
            ip link add site up type bridge; ip address add 10.0.0.254/24 dev site""")
        self.machines = {f"zk{sid}": Machine(context, sid) for sid in range(1, 6)}
        context.ensemble(0).servers = list(self.machines.values())
        os.chdir(context.directory)

    def follow(self, script: str) -> None:
        run(self.context, f"PATH={self.program.parent}:$PATH\n{script}", {"ssh": self._ssh, "scp": self._scp})

    def _ssh(self, arguments: list[str]) -> int:
        machine, (_, *command) = self.machines[arguments[0].removeprefix("root@")], arguments
        return machine.systemctl(command[1:]) if command[0] == "systemctl" else machine.execute("sh", "-c", *command)

    def _scp(self, arguments: list[str]) -> int:
        *files, target = (word for word in arguments if word != "-p")
        host, directory = target.removeprefix("root@").split(":/etc/")
        for file in files:
            copy = shutil.copy if "-p" in arguments else shutil.copyfile
            copy(file, self.machines[host].etc / directory / Path(file).name)
        return 0

    def tls(self, client: Path | None) -> ssl.SSLContext:
        tls = ssl.create_default_context(cafile=self.profile / "ca.crt")
        if client:
            tls.load_cert_chain(client / "tls.crt", client / "tls.key")
        return tls

    def console(self, path: str, method: str = "GET") -> dict:
        headers = {"Authorization": f"digest {(self.profile / 'login').read_text().strip()}"}
        request = urllib.request.Request(f"https://zk1:8080/console/api/{path}", headers=headers, method=method)
        opener = urllib.request.HTTPSHandler(context=self.tls(self.profile))
        return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({}), opener).open(request))

    def response(self, port: int, client: Path | None, request: bytes) -> bytes:
        raw = socket.create_connection(("zk1", port), PATIENCE_S)
        try:
            with self.tls(client).wrap_socket(raw, server_hostname="zk1") as link:
                link.sendall(request)
                return link.recv(100)
        except (ssl.SSLError, ConnectionError) as error:
            return str(error).encode()

    def presented(self, host: str, port: int) -> bytes:
        """The certificate of a port."""
        raw = socket.create_connection((host, port), PATIENCE_S)
        with self.tls(self.profile).wrap_socket(raw, server_hostname=host) as link:
            return link.getpeercert(binary_form=True)


@isolated_test("manual.init", on_request=False)
def init(context: Context) -> None:
    """init, copying and three starts give a secured ensemble, on which the manual's procedures work"""
    operator = Operator(context)
    follow, machines = operator.follow, operator.machines
    (create,), (start, verify), (client, kazoo, browser), (add, resize), (renew,) = (
        blocks(PAGE, heading) for heading in ("Create", "Start", "Connect", "Grow", "Renew")
    )
    follow(create + start + verify + client)
    os.environ["QUORATE_PROFILE"] = str(operator.profile)
    session: dict = {}
    exec(kazoo, session)
    zk = session["zk"]
    context.cleanup(zk.stop)
    app = context.directory / "ensemble/clients/app"
    files = {"ca": f"{app}/ca.crt", "certfile": f"{app}/tls.crt", "keyfile": f"{app}/tls.key"}
    writer = Writer(context, "zk1:2281,zk2:2281,zk3:2281", "/writes", 60, use_ssl=True, **files)

    statistics = b"GET /commands/monitor HTTP/1.1\r\nHost: zk1\r\n\r\n"
    for port, certificate, request, expected in (
        (2281, app, b"ruok", b"imok"),
        (2281, None, b"ruok", b"CERTIFICATE_REQUIRED"),
        (8080, app, statistics, b" 200 "),
        (8080, app, statistics.replace(b"monitor", b"snapshot"), b" 403 "),
        (8080, None, statistics, b"CERTIFICATE_REQUIRED"),
        (3888, app, b"", b"UNKNOWN_CA"),
    ):
        found = operator.response(port, certificate, request)
        check(expected in found, f"port {port} answers {certificate} with {found}")

    follow(browser.replace("-export", "-export -passout pass:secret"))
    equal(operator.console("node?path=/app")["path"], "/app", "the console's znode")
    check(operator.console("snapshot?server=2", "POST")["bytes"], "the console reaches another member")
    follow("""quorate cli get /app; quorate word srvr; quorate top --once; quorate members; quorate may-stop --id 2
        quorate changes --no-follow; quorate members resolve --dry-run; quorate members lead 2
        quorate backup backup; quorate backup verify backup""")

    before = zk.retry(zk.set, "/app", b"after the backup").mzxid
    zk.retry(zk.delete, "/app")
    follow(f"quorate restore --from backup --at {before:#x} --path /app --yes")
    zk.retry(zk.sync, "/app")
    equal(zk.retry(zk.get, "/app")[0], b"after the backup", "the value after the undo")

    follow(add + start.replace("zk1 zk2 zk3", "zk4 zk5") + resize + verify)
    status = subprocess.run([operator.program, "status", "--json"], capture_output=True, check=True).stdout
    roles = sorted(member["role"] for member in json.loads(status)["members"])
    equal(roles, ["follower"] * 4 + ["leader"], "the roles")
    follow("quorate status | grep '5/5 voters in sync'")

    follow(renew.replace("zk1 zk2 zk3", " ".join(machines)))
    for host in machines:
        renewed = ssl.PEM_cert_to_DER_cert(Path(f"ensemble/servers/{host}/tls.crt").read_text())
        for port in (2281, 3888, 8080):
            until(f"{host}:{port} to renew", lambda at=(host, port), new=renewed: operator.presented(*at) == new)
    for host in ("zk3", "zk2"):
        machines[host].restart()
    machines["zk4"].kill9()
    equal(machines["zk4"].execute("find", "/var/lib/quorate", "-mindepth", "1", "-delete"), 0, "the loss of a disk")
    follow(f"ssh root@zk4 systemctl restart quorate\n{verify}")

    prepare, revoke, settings = blocks("security.md", "Revoking certificates")
    follow(f"cd ensemble/ca/clients\n{prepare}{revoke.replace('alice.crt', f'{app}/tls.crt')}")
    follow("scp ensemble/ca/clients/crl.pem root@zk1:/etc/quorate/")
    with (machines["zk1"].etc / "quorate/zoo.cfg").open("a") as config:
        config.write(settings)
    machines["zk1"].restart()
    check(b"imok" in operator.response(2281, operator.profile, b"ruok"), "another client is rejected")
    for port, request in ((2281, b"ruok"), (8080, statistics)):
        check(b"ALERT" in operator.response(port, app, request), f"port {port} accepts a revoked certificate")

    writer.progress()
    writer.stop()
    check_none_lost(writer.client, writer.acknowledged)
    check(KazooState.LOST not in writer.states, "the session has expired")

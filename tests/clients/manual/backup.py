"""`quorate backup` under load, the examples in packaging/, and docs/changes.md."""

import json
import os
import re
import shlex
import subprocess
import threading
import time
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

from ..ensemble import free_port
from ..findings import binary
from ..harness import PATIENCE_S, Context, check, equal, test, until

# The password is "secret".
SUPER = {"DigestAuthenticationProvider.superDigest": "super:lK75jTNcA+U9vtVEw5vB51mj/w4="}


class Site:
    """Running servers with admin ports, a client, and the environment of an operator."""

    def __init__(self, context: Context, servers: int) -> None:
        self.context = context
        self.ensemble = context.ensemble(servers, **SUPER)
        self.admin = {server.sid: f"127.0.0.1:{free_port()}" for server in self.ensemble.servers}
        for server in self.ensemble.servers:
            port = self.admin[server.sid].split(":")[1]
            admin = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": port}
            server.configure(self.ensemble.settings | admin, self.ensemble.members)
        self.ensemble.start()
        self.ensemble.wait_serving()
        self.client = KazooClient(self.ensemble.hosts, timeout=40)
        context.cleanup(self.client.close)
        context.cleanup(self.client.stop)
        self.client.start(PATIENCE_S)
        self.directory = context.directory.resolve()
        # No proxy and no AWS settings of the machine are inherited.
        self.environment = {
            "PATH": f"{binary(context).resolve().parent}:{os.environ['PATH']}",
            "HOME": str(self.directory),
            "ADMIN": ",".join(self.admin.values()),
            "QUORATE_LOGIN": "super:secret",
        }

    def attempt(self, *command: str, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = self.environment | variables
        return subprocess.run(command, env=environment, cwd=self.directory, capture_output=True, text=True, timeout=120)

    def run(self, *command: str, **variables: str) -> str:
        done = self.attempt(*command, **variables)
        check(done.returncode == 0, f"{command}: exit {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def backup(self, destination: str, *options: str) -> list[str]:
        return ["quorate", "backup", destination, "--admin", self.environment["ADMIN"], *options]

    def spawn(self, command: list[str]) -> subprocess.Popen[bytes]:
        with (self.directory / "backup.log").open("ab") as log:
            process = subprocess.Popen(command, env=self.environment, cwd=self.directory, stdout=log, stderr=log)
        self.context.cleanup(process.wait)
        self.context.cleanup(process.kill)
        return process

    def write_and_await(self, destination: str) -> None:
        """Writes a value, and waits until the backup has it."""
        zxid = self.client.set("/", b"value").mzxid

        def is_stored() -> bool:
            listed = self.attempt("quorate", "backup", "list", destination, "--json").stdout or '{"ranges": []}'
            return any(int(found["last"]["zxid"], 16) >= zxid for found in json.loads(listed)["ranges"])

        until(f"{destination} to reach {zxid:#x}", is_stored, interval_s=0.2)

    def verified_ranges(self, destination: str) -> list[dict]:
        return json.loads(self.run("quorate", "backup", "verify", destination, "--json"))["ranges"]


def manifest(directory: Path) -> dict:
    file = directory / "manifest"
    return json.loads(file.read_text().splitlines()[1]) if file.exists() else {"cursor": None}


@test("manual.backup-lag", ci=False)
def lag(context: Context) -> None:
    """with 16 writers, --follow stays within two seconds, also after its server and the backup itself were killed"""
    site, stop = Site(context, 3), threading.Event()
    destination = site.directory / "backup"

    def write(path: str) -> None:
        while not stop.is_set():
            try:
                site.client.ensure_path(path)
                site.client.set(path, os.urandom(100))
            except KazooException:
                stop.wait(0.05)

    def delay() -> float:
        zxid = site.client.retry(site.client.set, "/", b"marker").mzxid
        acknowledged = time.monotonic()
        until("the marker", lambda: (manifest(destination)["cursor"] or {"zxid": 0})["zxid"] >= zxid)
        return time.monotonic() - acknowledged

    def measure(when: str) -> None:
        delay()
        longest = max(delay() for _ in range(10))
        context.say(f"{when}: at most {longest:.2f} s behind")
        check(longest <= 2, f"{when}, the backup was {longest:.2f} s behind")

    context.cleanup(stop.set)
    for number in range(16):
        threading.Thread(target=write, args=(f"/writer-{number}",), daemon=True).start()
    command = site.backup(str(destination), "--follow", "--snapshot-every", "3s")
    backup = site.spawn(command)
    measure("at first")
    followed = re.findall(r"following (\S+)", (site.directory / "backup.log").read_text())[-1]
    next(server for server in site.ensemble.servers if site.admin[server.sid] == followed).kill9()
    until("a write", lambda: site.client.connected and site.ensemble.leader())
    measure("after its server was killed")
    backup.kill()
    backup.wait()
    site.spawn(command)
    measure("after the backup was killed")
    stop.set()
    equal(len(site.verified_ranges(str(destination))), 1, "ranges")


@test("manual.backup-indexes", limit_s=600, ci=False)
def indexes(context: Context) -> None:
    """the manifest of a backup with many segments stays small, and retention removes its indexes"""
    site = Site(context, 1)
    destination = site.directory / "backup"
    for _ in range(135):
        site.client.set("/", b"value")
        site.run(*site.backup(str(destination)))
    equal((len(manifest(destination)["indexes"]), len(manifest(destination)["segments"])), (1, 6), "entries")
    equal(site.verified_ranges(str(destination))[0]["transactions"], 134, "transactions")
    site.run(*site.backup(str(destination), "--snapshot", "--keep", "1"))
    kinds = sorted(file.name.split(".")[0] for file in destination.iterdir())
    equal(kinds, ["backup", "manifest", "snapshot"], "files")
    site.verified_ranges(str(destination))


@test("manual.backup-examples")
def examples(context: Context) -> None:
    """the commands of the systemd unit, the Kubernetes example and docs/changes.md"""
    site = Site(context, 1)
    site.client.create("/app", b"v1")
    unit = Path("packaging/debian/quorate-backup.service").read_text()
    defaults = dict(pair.split("=", 1) for pair in shlex.split(re.findall(r"^Environment=(.*)", unit, re.M)[0]))
    start = re.findall(r"^ExecStart=/usr/bin/(.*)", unit, re.M)[0]
    site.run("sh", "-c", start, BACKUP="backup", OPTIONS=defaults["OPTIONS"])

    words = re.findall(r"command: \[(.*)\]", Path("packaging/kubernetes/backup.yaml").read_text())[0].split(", ")
    variables = {"$(BACKUP)": "backup", "$(ADMIN)": site.environment["ADMIN"]}
    site.spawn([variables.get(word, word) for word in words])
    site.write_and_await("backup")
    equal(len(site.verified_ranges("backup")), 1, "ranges")

    printed, resumed, fetched = re.findall(r"```sh\n(.*?)```", Path("docs/changes.md").read_text(), re.DOTALL)
    change = json.loads(site.run("bash", "-ec", printed))
    equal((change["type"], change["data"]), ("create", "v1"), "the change")
    lines = [json.loads(line) for line in site.run("bash", "-ec", fetched).splitlines()]
    check(change in lines and lines[-1]["type"] == "end", f"curl printed {lines}")
    site.run("bash", "-ec", resumed + resumed)
    equal(len((site.directory / "changes.jsonl").read_text().splitlines()), 2, "changes after resuming")

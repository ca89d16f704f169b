"""Follows "Enabling TLS without downtime" in docs/security.md, with the commands and settings that the page prints."""

import json
import re
import subprocess
from pathlib import Path

from kazoo.client import KazooState

from ..ensemble import Server, four_letter, free_port
from ..findings import binary
from ..harness import Context, check, equal, test, until
from ..writer import Writer, check_none_lost
from .runbook import blocks

PAGE = (Path(__file__).resolve().parents[3] / "docs/security.md").read_text()


def commands(heading: str) -> list[str]:
    """Returns the indented lines of a section."""
    return re.findall(r"^    (.+)$", PAGE.split(f"## {heading}\n")[1].split("\n## ")[0], re.MULTILINE)


def steps(table: str) -> list[tuple[str, list[str]]]:
    """Returns each step of a table as "add" or "remove" with its lines or keys."""
    rows = PAGE.split(f"| {table} | change in")[1].split("\n\n")[0].splitlines()[2:]
    return [(change.split()[0], re.findall(r"`(.+?)`", change)) for change in (row.split("|")[2] for row in rows)]


def finish(writer: Writer) -> None:
    """Stops writing, and checks that neither the session nor a write was lost."""
    writer.stop()
    check_none_lost(writer.client, writer.acknowledged)
    check(KazooState.LOST not in writer.states, "the session has expired")
    writer.client.stop()


@test("manual.tls", limit_s=600, ci=False)
def enable_tls(context: Context) -> None:
    """an ensemble enables TLS for servers and clients as docs/security.md says, while a client writes"""
    ensemble = context.ensemble(3, kinds=("quorate",))
    servers, keys = ensemble.servers, context.directory
    create_ca, *create_key = commands("Keys and certificates")
    script = [create_ca] + [line.replace("zk1", name) for name in ("zk1", "zk2", "zk3", "app") for line in create_key]
    # The server lines here have the loopback address instead of these names.
    script = [line.replace("subjectAltName=", "subjectAltName=IP:127.0.0.1,") for line in script]
    subprocess.run(["sh", "-ec", "\n".join(script)], cwd=keys, capture_output=True, check=True)
    (restart,) = blocks("upgrading.md", "Rolling restart")
    probe = re.search(r"until (curl .*?);", restart)[1]
    admin, secure = ({server: free_port() for server in servers} for _ in range(2))
    for server in servers:
        http = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": admin[server]}
        server.configure(ensemble.settings | http, ensemble.members)

    def localised(text: str, server: Server) -> str:
        for printed, actual in (
            ("quorate check", f"{binary(context)} check"),
            ("/etc/quorate/zoo.cfg", server.cfg),
            ("/etc/quorate/zk1.pem", keys / f"zk{server.sid}.pem"),
            ("/etc/quorate/ca.pem", keys / "ca.pem"),
            ("127.0.0.1:8080", f"127.0.0.1:{admin[server]}"),
            ("=2281", f"={secure[server]}"),
        ):
            text = text.replace(printed, str(actual))
        return text

    def run(command: str, server: Server) -> subprocess.CompletedProcess[str]:
        return subprocess.run(localised(command, server).split(), capture_output=True, text=True, check=False)

    def is_leader(server: Server) -> bool:
        return json.loads(run(probe.replace("ready", "leader"), server).stdout)["is_leader"]

    def roll(step: tuple[str, list[str]], writer: Writer) -> None:
        verb, items = step
        for server in sorted(servers, key=is_leader):
            lines = server.cfg.read_text().splitlines()
            if verb == "add":
                lines += [localised(item, server) for item in items]
            else:
                lines = [line for line in lines if line.split("=")[0] not in items]
            if "secureClientPort=2281" in items:
                lines.append("secureClientPortAddress=127.0.0.1")
            if "clientPort" in items:
                lines.remove("clientPortAddress=127.0.0.1")
            server.cfg.write_text("\n".join(lines) + "\n")
            checked = run(restart.split(" &&")[0], server)
            check(checked.returncode == 0, checked.stdout + checked.stderr)
            equal(server.stop(), None, "the shutdown")
            server.start()
            until(f"{server} to be ready", lambda server=server: run(probe, server).returncode == 0)
            writer.progress()
        until("all servers to be ready", lambda: all(run(probe, server).returncode == 0 for server in servers))
        context.say(f"{verb} {items[0]}: done")

    ensemble.start()
    plain = Writer(context, servers, "/plain", 60)
    open_secure_port, close_plain_port = steps("clients")
    for step in (*steps("servers"), open_secure_port):
        roll(step, plain)
    files = {"ca": str(keys / "ca.pem"), "certfile": str(keys / "app.pem"), "keyfile": str(keys / "app.key")}
    secure_hosts = ",".join(f"127.0.0.1:{port}" for port in secure.values())
    encrypted = Writer(context, secure_hosts, "/encrypted", 60, use_ssl=True, **files)
    finish(plain)
    roll(close_plain_port, encrypted)
    finish(encrypted)
    for server in servers:
        equal(four_letter(server.client_port, "ruok"), None, "the plain client port")
        command = ["openssl", "s_client", "-connect", f"127.0.0.1:{server.election_port}"]
        shown = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False).stdout
        check(f"zk{server.sid}.example.com" in shown, f"the election port of {server} does not use TLS:\n{shown}")

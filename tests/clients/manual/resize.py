"""`quorate members resize`, and the size in `quorate status`, with plain processes that run with `--join`."""

import json
import subprocess

from ..ensemble import Server, free_port
from ..findings import binary
from ..harness import Context, check, equal, test, until
from ..writer import Writer
from .runbook import settled

# The hash of the password `test`.
SUPER = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="


@test("manual.resize")
def resize(context: Context) -> None:
    """An ensemble grows from one voter to three and shrinks again, and the commands explain what is missing."""
    servers = [Server(context, context.directory / str(sid), sid, "quorate") for sid in (1, 2, 3)]
    context.ensemble(0).servers = servers
    admin = {server.sid: free_port() for server in servers}
    for server in servers:
        settings = {
            "tickTime": 500,
            "clientPortAddress": "127.0.0.1",
            "admin.serverAddress": "127.0.0.1",
            "admin.serverPort": admin[server.sid],
            "4lw.commands.whitelist": "srvr,conf",
            "DigestAuthenticationProvider.superDigest": SUPER,
            "quorate.join": ",".join(f"127.0.0.1:{each.quorum_port}:{each.election_port}" for each in servers),
            "quorate.join.id": server.sid,
            "quorate.join.size": 1,
        }
        server.configure(settings, [])

    def quorate(line: str, code: int, text: str = "", sid: int = 1) -> str:
        target = ["--server", servers[sid - 1].address, "--admin", f"127.0.0.1:{admin[sid]}"]
        done = subprocess.run([binary(context), *line.split(), *target], capture_output=True, text=True, check=False)
        output = done.stdout + done.stderr
        check(done.returncode == code and text in output, f"quorate {line}: exit code {done.returncode}\n{output}")
        return done.stdout

    servers[0].start()
    writer = Writer(context, servers[:1])
    servers[1].start()
    until("server 2 to follow", lambda: "members resize 2" in servers[1].log_text())
    quorate("status", 1, "follower (no vote)", sid=2)

    quorate("members resize 0", 2, "1..=15")
    quorate("members resize 3 --login super:test", 1, "Restart it with all 3 servers in --join")
    second = f"server.2=127.0.0.1:{servers[1].quorum_port}:{servers[1].election_port};{servers[1].address}"
    quorate(f"members add {second} --login super:test", 1, "restart server 1 with all 2 servers")
    servers[0].cfg.write_text(servers[0].cfg.read_text().replace("quorate.join.size=1\n", ""))
    equal(servers[0].stop(), None, "what went wrong when server 1 stopped")
    servers[0].start()
    writer.progress()
    quorate("members resize 3", 1, "only the super user")
    equal(json.loads(quorate("members resize 3 --dry-run --json", 0)), {"size": 3, "add": [2, 3], "remove": []}, "plan")
    quorate("members resize 3 --login super:test --wait 2s", 1, "the size is now 3, but the voters are still 1")
    quorate("status", 1, "Desired: 3, set by quorate members resize")

    servers[2].start()
    quorate("members resize 3 --login super:test", 0, "3/3 voters in sync")
    settled(writer, servers)
    quorate("members resize 1", 1, "only the super user")
    quorate("members resize 1 --login super:test", 0, "1/1 voters in sync", sid=3)
    settled(writer, servers[:1])
    # They need the leader to confirm their removal, so they stop before it does.
    for server in servers[1:]:
        equal(server.stop(), None, f"what went wrong when {server} stopped")


@test("manual.resize-static")
def resize_needs_join(context: Context) -> None:
    """Servers without `--join` would ignore a size, so the command refuses to set one."""
    address = context.serving(2).servers[0].address
    command = [binary(context), "members", "resize", "3", "--server", address, "--admin", address]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    check(done.returncode == 1 and "--join" in done.stderr, f"exit code {done.returncode}: {done.stderr}")

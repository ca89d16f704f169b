"""Follows "Without certificates" in docs/deploying.md on three servers that stand in for Debian hosts."""

import os
import subprocess

from ..harness import Context, check, equal, test, until
from ..reconfig.stage import SUPER
from ..writer import Writer
from .deployments import write_join_config
from .hosts import hosts, leader_last, restart
from .runbook import blocks

PAGE = "deploying.md"


@test("manual.deploy", ci=False)
def deploy(context: Context) -> None:
    """the page gives an ensemble that every tool works with, and that survives restarts and the loss of its leader"""
    site = hosts(context, 3)
    config, start, verify = blocks(PAGE, "Without certificates")
    check("admin.serverPort" in config and "admin.serverAddress" not in config, "the admin port must be reachable")
    for host in site:
        write_join_config(host, site)
        # The stand-in for systemd has no boot, so enabling the unit only starts it.
        host.shell(start.replace("enable --now", "start"))
    for host in site:
        host.shell(verify.replace("quorate members", f"quorate members --admin 127.0.0.1:{host.admin_port}"))
    equal(sorted(host.mode() for host in site), ["follower", "follower", "leader"], "the roles")

    first, admin = site[0], f"127.0.0.1:{site[0].admin_port}"

    def tool(command: str, login: str = SUPER) -> subprocess.CompletedProcess[str]:
        environment = os.environ | {"QUORATE_LOGIN": login}
        arguments = [first.binary, *command.split()]
        return subprocess.run(
            arguments, env=environment, cwd=context.directory, capture_output=True, text=True, check=False
        )

    equal(tool(f"backup refused --admin {admin}", "other:user").returncode, 1, "the exit code of a guest's backup")
    members = f"members --server {first.address} --admin {admin}"
    for command in (
        f"top --once --admin {admin}",
        f"backup copy --admin {admin}",
        f"{members} lead {leader_last(site)[0].sid}",
        f"{members} resolve --dry-run",
        f"{members} resize 3",
    ):
        until("all servers to serve", lambda: all(host.serves() for host in site))
        done = tool(command)
        equal(done.returncode, 0, f"quorate {command} ({done.stdout}{done.stderr})")

    writer = Writer(context, site)
    for host in leader_last(site):
        restart(host)
    until("all servers to serve", lambda: all(host.serves() for host in site))
    *followers, leader = leader_last(site)
    leader.kill9()
    writer.verify(followers)

    survivor, replaced = followers
    replaced.kill9()
    replaced.replace_disk()
    replaced.start()
    status = f"status --admin 127.0.0.1:{survivor.admin_port}"
    awaited = f"Waiting for a response from server {leader.sid}"
    until("status to name the missing server", lambda: awaited in tool(status).stdout)
    leader.start()
    writer.verify(site)

"""Follows docs/overload.md: finds a busy client, and introduces a rate limit."""

import shlex
import subprocess
import time

from ..ensemble import Server, free_port
from ..harness import Context, check, equal, test, until
from ..session import Observed
from .runbook import blocks

PAGE = "overload.md"


def settings_of(block: str) -> dict[str, object]:
    """The lines of a zoo.cfg as settings."""
    return dict(line.split("=", 1) for line in block.splitlines())


def write_jobs(client: Observed, count: int) -> None:
    """Sends this many writes to /jobs at once, and waits until all have succeeded."""
    for result in [client.zk.set_async("/jobs", b"") for _ in range(count)]:
        result.get(timeout=120)


def warned(server: Server, text: str) -> bool:
    """Whether the server's log contains this text."""
    return text.strip() in server.log_text()


@test("manual.overload.rate_limit")
def introduce_a_rate_limit(context: Context) -> None:
    """a limit that counts is logged; without `count` it delays writes and refuses none"""
    examples = settings_of(blocks(PAGE, "Rate limits")[0])
    counting, warning, delaying = blocks(PAGE, "Introducing a rate limit")
    ensemble = context.serving(1, **{**examples, **settings_of(counting)})
    server = ensemble.servers[0]
    check("rateLimit" not in server.log_text(), "the server complains about the page's examples")
    client = Observed(context, server.address)
    client.zk.create("/jobs")

    def exceed() -> bool:
        # One multi exceeds the limit however slow the machine is.
        multi = client.zk.transaction()
        for _ in range(60):
            multi.set_data("/jobs", b"")
        multi.commit()
        return warned(server, warning)

    until("the warning", exceed)

    server.stop()
    server.configure({**ensemble.settings, **settings_of(delaying)}, ensemble.members)
    ensemble.start()
    client = Observed(context, server.address)
    began = time.monotonic()
    write_jobs(client, 125)
    # A slow machine can only make this longer.
    check(time.monotonic() - began >= 1.4, "125 writes at 50 a second, after a burst of 50, take 1.5 s")


@test("manual.overload.top")
def find_a_busy_client(context: Context) -> None:
    """`quorate top` names the session and the path of a busy client"""
    port = free_port()
    admin = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": port}
    server = context.serving(1, **admin).servers[0]
    client = Observed(context, server.address)
    client.zk.create("/jobs")
    _, *arguments = shlex.split(blocks(PAGE, "Finding a busy client")[0].replace("zk1:8080", f"127.0.0.1:{port}"))

    def names_both() -> bool:
        write_jobs(client, 100)
        shown = subprocess.run([server.command[0], *arguments], capture_output=True, text=True, check=False).stdout
        return "/jobs" in shown and f"{client.zk.client_id[0]:x}" in shown

    until("top to name the client and its path", names_both)


@test("manual.overload.long_delay", ci=False)
def long_delay(context: Context) -> None:
    """a client stays connected while a request is delayed for three times its session timeout"""
    ensemble = context.serving(3, **{"quorate.rateLimit.slow": "1 writes/s for subtree /jobs"})
    client = Observed(context, ensemble.follower().address, timeout_s=6)
    client.zk.create("/jobs", ephemeral=True)
    states = list(client.states)
    multi = client.zk.transaction()
    for _ in range(18):
        multi.set_data("/jobs", b"")
    equal([stat.version for stat in multi.commit()], list(range(1, 19)), "the versions that the multi wrote")
    equal(client.states, states, "the client's connection states")

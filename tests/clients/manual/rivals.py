"""Two ensembles at the same addresses (docs/membership.md#two-ensembles)."""

from __future__ import annotations

import shutil

from ..harness import Context, check, equal, test, until
from .hosts import Host, hosts, lines, start
from .resolve import children, kept, online, readiness, with_client

RECONFIG = "reconfigEnabled=true\nstandaloneEnabled=false\n"


def meet(stranger: Host, others: list[Host], keeps_majority: bool = True) -> None:
    """Checks that both sides say so and only the majority serves, and then keeps one history."""
    until("the single server to yield", lambda: "two ensembles" in readiness(stranger))
    until("the others to serve", lambda: all(host.serves() for host in others))
    until("their leader to name it", lambda: any("two ensembles" in host.log_text() for host in others))
    check(not stranger.serves(), "both sides serve")
    online(others[0] if keeps_majority else stranger)
    until("all to serve", lambda: all(host.serves() for host in [stranger, *others]))
    wanted = {"ours" if keeps_majority else "foreign"}
    equal([children(host) for host in [stranger, *others]], [wanted] * 3, "the znodes")
    check(kept(stranger if keeps_majority else others[0], "resolved"), "the other history is gone")


@test("manual.rivals.lines")
def keep_majority(context: Context) -> None:
    """A volume of an earlier ensemble, which had shrunk to its server, neither leads nor changes the members."""
    with_lines(context, keeps_majority=True)


@test("manual.rivals.minority")
def keep_minority(context: Context) -> None:
    """The operator can keep the history of the server that has yielded."""
    with_lines(context, keeps_majority=False)


def with_lines(context: Context, keeps_majority: bool) -> None:
    *others, stranger = site = hosts(context, 3)
    start(site, RECONFIG + lines(3))
    with_client(stranger, lambda client: client.create("/foreign"))
    stranger.shell("quorate members remove 1 2")
    for host in site:
        host.stop()
    volume = shutil.copytree(stranger.data, context.directory / "volume")
    for host in site:
        host.replace_disk()
    start(site, RECONFIG + lines(3))
    with_client(stranger, lambda client: client.create("/ours"))
    stranger.kill9()
    shutil.rmtree(stranger.data)
    shutil.copytree(volume, stranger.data)
    stranger.write_config(RECONFIG + lines(3))
    until("the others to serve", lambda: all(host.serves() for host in others))
    for _ in range(2):
        stranger.stop()
        stranger.start()
        until("the single server to yield", lambda: "two ensembles" in readiness(stranger))
    for host in others:
        host.stop()
        host.start()
    meet(stranger, others, keeps_majority)


@test("manual.rivals.join")
def with_join(context: Context) -> None:
    """A founder that has lost its disk and has founded again gives way to the others, once its size includes them."""
    stranger, *others = site = hosts(context, 3)
    listed = ",".join(f"127.0.0.1:{host.quorum_port}:{host.election_port}" for host in site)

    def serve(host: Host, size: int) -> None:
        host.write_config(f"quorate.join={listed}\nquorate.join.id={host.sid}\nquorate.join.size={size}\n")
        host.start()

    for host in site:
        serve(host, 3)
    with_client(stranger, lambda client: client.create("/ours"))
    until("all to have the znode", lambda: all(host.serves() and children(host) for host in site))
    for host in site:
        host.kill9()
    stranger.replace_disk()
    serve(stranger, 1)
    with_client(stranger, lambda client: client.create("/new"))
    stranger.stop()
    serve(stranger, 3)
    until("the founder to serve", stranger.serves)
    stranger.shell("quorate members resize 3 --wait 1s || true")
    for host in others:
        serve(host, 3)
    meet(stranger, others)

"""Old, missing and copied volumes, with which a server must not lead (docs/recovery.md#when-a-server-waits)."""

import shutil
import subprocess

from ..harness import Context, check, equal, test, until
from .hosts import Host, hosts, lines, start
from .resolve import all_have, children, kept, names_the_command, offline, online, readiness, with_client

RECONFIG = "reconfigEnabled=true\nstandaloneEnabled=false\n"


def ask(host: Host, command: str) -> subprocess.CompletedProcess[str]:
    arguments = [str(host.binary), command, "--admin", f"127.0.0.1:{host.admin_port}"]
    return subprocess.run(arguments, capture_output=True, text=True, check=False)


def meet(single: Host, others: list[Host], keeps_majority: bool = True) -> None:
    """Checks that both sides say so and only the majority serves, and then keeps one history."""
    until("the others to serve", lambda: all(host.serves() for host in others))
    until("their leader to name it", lambda: any("two ensembles" in host.log_text() for host in others))
    until("the single server to wait", lambda: "two ensembles" in readiness(single))
    check(not single.serves(), "both sides serve")
    online(others[0] if keeps_majority else single)
    until("all to serve", lambda: all(host.serves() for host in [single, *others]))
    wanted = {"ours" if keeps_majority else "foreign"}
    equal([children(host) for host in [single, *others]], [wanted] * 3, "the znodes")
    check(kept(single if keeps_majority else others[0], "resolved"), "the other history is gone")


@test("manual.consent.lines")
def keep_majority(context: Context) -> None:
    """A volume of an earlier ensemble, which had shrunk to its server, neither leads nor changes the members."""
    with_lines(context, keeps_majority=True)


@test("manual.consent.minority")
def keep_minority(context: Context) -> None:
    """The operator can keep the history of the server that waits."""
    with_lines(context, keeps_majority=False)


def with_lines(context: Context, keeps_majority: bool) -> None:
    *others, single = site = hosts(context, 3)
    start(site, RECONFIG + lines(3))
    with_client(single, lambda client: client.create("/foreign"))
    single.shell("quorate members remove 1 2")
    for host in site:
        host.stop()
    volume = shutil.copytree(single.data, context.directory / "volume")
    for host in site:
        host.replace_disk()
    start(site, RECONFIG + lines(3))
    with_client(single, lambda client: client.create("/ours"))
    single.kill9()
    shutil.rmtree(single.data)
    shutil.copytree(volume, single.data)
    single.write_config(RECONFIG + lines(3))
    until("the others to serve", lambda: all(host.serves() for host in others))
    for _ in range(2):
        single.stop()
        single.start()
        until("the single server to wait", lambda: "two ensembles" in readiness(single))
    for host in others:
        host.stop()
        host.start()
    meet(single, others, keeps_majority)


@test("manual.consent.join")
def with_join(context: Context) -> None:
    """A founder that has lost its disk and has founded again waits beside the others, once its size includes them."""
    single, *others = site = hosts(context, 3)
    listed = ",".join(f"127.0.0.1:{host.quorum_port}:{host.election_port}" for host in site)

    def serve(host: Host, size: int) -> None:
        host.write_config(f"quorate.join={listed}\nquorate.join.id={host.sid}\nquorate.join.size={size}\n")
        host.start()

    for host in site:
        serve(host, 3)
    with_client(single, lambda client: client.create("/ours"))
    until("all to have the znode", lambda: all(host.serves() and children(host) for host in site))
    for host in site:
        host.kill9()
    single.replace_disk()
    serve(single, 1)
    with_client(single, lambda client: client.create("/new"))
    single.stop()
    for host in others:
        serve(host, 3)
    until("the others to serve", lambda: all(host.serves() for host in others))
    serve(single, 3)
    meet(single, others)


@test("manual.consent.removed")
def removed_servers_return(context: Context) -> None:
    """Servers that return while their survivor waits for them learn its members, and elect nobody themselves."""
    *lost, survivor = site = hosts(context, 3)
    start(site, RECONFIG + lines(3))
    with_client(survivor, lambda client: client.create("/before"))
    until("all to have the znode", lambda: all(children(host) for host in site))
    volumes = [shutil.copytree(host.data, context.directory / f"volume{host.sid}") for host in lost]
    survivor.shell("quorate members remove 1 2")
    with_client(survivor, lambda client: client.create("/after"))
    for host in site:
        host.stop()
    for host, volume in zip(lost, volumes, strict=True):
        shutil.rmtree(host.data)
        shutil.copytree(volume, host.data)
    for host in site:
        host.write_config(RECONFIG + lines(3))
    survivor.start()
    names_the_command(survivor)
    check(not survivor.serves(), "the survivor leads, although its list is silent")
    check(f"members resolve {survivor.cfg} --keep 3" in ask(survivor, "status").stdout, "status names no command")
    for host in lost:
        host.start()
    until("all to have its data", lambda: all(host.serves() and "after" in children(host) for host in site))
    for host in lost:
        host.stop()
    until("may-stop to refuse", lambda: "would wait for after a restart" in ask(survivor, "may-stop").stdout)


@test("manual.consent.unmounted")
def unmounted_volumes(context: Context) -> None:
    """Two members whose `version-2` is missing keep the third from leading, until a volume or the command arrives."""
    intact, *others = site = hosts(context, 3)
    start(site, lines(3))
    with_client(intact, lambda client: client.create("/ours"))
    all_have(site, {"ours"})
    for is_lost in (False, True):
        for host in site:
            equal(host.stop(), None, "the stop")
        volumes = [(host.data / "version-2").rename(context.directory / f"{is_lost}{host.sid}") for host in others]
        for host in site:
            host.start()
        names_the_command(intact)
        check(not any(host.serves() for host in site), "a server leads")
        if is_lost:
            offline(intact)
        else:
            equal(others[0].stop(), None, "the stop")
            shutil.rmtree(others[0].data / "version-2")
            volumes[0].rename(others[0].data / "version-2")
            others[0].start()
        all_have(site, {"ours"})


@test("manual.consent.serving")
def serving_member(context: Context) -> None:
    """A member that serves takes no decision, and the request of a command that was killed never takes effect."""
    first, *others = site = hosts(context, 3)
    start(site, lines(3))
    with_client(first, lambda client: client.create("/ours"))
    command = [str(first.binary), "members", "resolve", str(first.cfg), "--keep", "2", "--yes"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as killed:
        until("the request", (first.data / "quorate/request").exists)
        killed.kill()
    for host in others:
        equal(host.stop(), None, "the stop")
    until("the election to stall", lambda: "Cannot open channel" in first.log_text() and not first.serves())
    for host in others:
        host.start()
    all_have(site, {"ours"})
    equal(subprocess.run(command, capture_output=True, check=False).returncode, 1, "the exit code")
    equal(kept(first, "resolved"), [], "the files that were set aside")

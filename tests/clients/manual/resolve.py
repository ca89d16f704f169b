"""The procedures of docs/recovery.md: stand-offs on real servers, and `quorate members resolve` in both forms."""

import json
import shutil
import subprocess
import urllib.error
import urllib.request

from kazoo.client import KazooClient

from ..harness import PATIENCE_S, Context, check, equal, test, until
from ..reconfig.stage import SUPER
from ..subject import PATIENT
from ..writer import Writer
from .hosts import Host, hosts, lines, start
from .runbook import blocks

COMMAND = "quorate members resolve"


def readiness(host):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{host.admin_port}/commands/ready", timeout=10):
            return ""
    except urllib.error.HTTPError as error:
        return json.load(error)["error"]
    except OSError:
        return ""


def names_the_command(host):
    until(f"the readiness of {host} to name the command", lambda: COMMAND in readiness(host))
    until(f"the log of {host} to name the command", lambda: COMMAND in host.log_text())


def with_client(host, action):
    client = KazooClient(host.address, 30, connection_retry=PATIENT, command_retry=PATIENT)
    client.start(PATIENCE_S)
    try:
        return action(client)
    finally:
        client.stop()
        client.close()


def children(host):
    return with_client(host, lambda client: client.sync("/") and set(client.get_children("/")) - {"zookeeper"})


def kept(host, reason):
    return list(host.data.glob(f"quorate-kept/*-{reason}"))


def resolve(host, *arguments):
    command = [str(host.binary), "members", "resolve", "--admin", f"127.0.0.1:{host.admin_port}", *arguments]
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def follow_page(script, keeper):
    """Adapts the example's host and id, and answers the prompt."""
    return script.replace("zk1", "127.0.0.1").replace("--keep 1", f"--keep {keeper.sid} --yes")


def online(keeper):
    compare, choose = blocks("recovery.md", "Resolve through the admin ports")
    keeper.shell(follow_page(choose, keeper))
    keeper.shell(follow_page(compare, keeper))


def offline(keeper, others=()):
    (script,) = blocks("recovery.md", "Accept a loss")
    for host in others:
        equal(host.stop(), None, "the stop")
    for host in [*others, keeper]:
        host.shell(follow_page(script, keeper))
    for host in others:
        host.start()


def conflict(context):
    """Server 1 has /old. The others lost their disks and wrote /new before it returned."""
    site = hosts(context, 3)
    start(site, lines(3))
    with_client(site[0], lambda client: client.create("/old", b"precious"))
    for host in site:
        equal(host.stop(), None, "the stop")
    for host in site[1:]:
        host.replace_disk()
    start(site[1:], lines(3))
    with_client(site[1], lambda client: client.create("/new", b"accidental"))
    site[0].start()
    names_the_command(site[0])
    check("conflicting histories" in readiness(site[0]), readiness(site[0]))
    check(not site[0].serves() and site[1].serves() and site[2].serves(), "only the majority serves")
    return site


def all_have(site, names):
    until("all servers to serve", lambda: all(host.serves() for host in site))
    for host in site:
        equal(children(host), names, f"the znodes of {host}")


@test("manual.resolve.minority")
def keep_the_minority(context: Context) -> None:
    """An empty majority erases nothing; the operator brings the old history back, and the new one is kept in files."""
    site = conflict(context)
    for arguments, code, reason in [
        (["--login", SUPER, "--yes"], 2, "--keep ID"),
        (["--keep", "1", "--yes"], 2, "super user"),
        (["--keep", "1", "--login", "super:wrong", "--yes"], 1, "nothing was changed"),
        (["--keep", "1", "--login", SUPER], 2, "--yes"),
    ]:
        done = resolve(site[0], *arguments)
        check(done.returncode == code and reason in done.stderr, f"{arguments}: {done.returncode}, {done.stderr}")
    plan = json.loads(resolve(site[0], "--keep", "1", "--dry-run", "--json").stdout)["plan"]
    equal((plan["set_aside"], len(plan["may_be_lost"])), ([2, 3], 2), "the plan")
    check(not any(kept(host, "*") for host in site), "a refused command or a dry run moved files")
    online(site[0])
    all_have(site, {"old"})
    (files,) = kept(site[1], "resolved")
    shown = subprocess.run([site[1].binary, "snapshot", files, "--path", "/new"], capture_output=True, check=False)
    check(b"accidental" in shown.stdout, f"the kept files: {shown}")


@test("manual.resolve.majority")
def keep_the_majority(context: Context) -> None:
    """The operator keeps the majority's history, under a writing client; the minority's is kept in files."""
    site = conflict(context)
    writer = Writer(context, site[1:])
    online(site[1])
    writer.verify(site)
    check("old" not in children(site[0]), "the histories were merged")
    (files,) = kept(site[0], "resolved")
    check(any(b"precious" in log.read_bytes() for log in files.glob("log.*")), "the old history is gone")


@test("manual.resolve.conflict-offline", ci=False)
def conflict_offline(context: Context) -> None:
    """The offline form ends a conflict."""
    site = conflict(context)
    offline(site[0], site[1:])
    all_have(site, {"old"})


def identity(host: Host) -> str | None:
    """The identity of the host's ensemble, as its admin server reports it."""
    with urllib.request.urlopen(f"http://127.0.0.1:{host.admin_port}/commands/history", timeout=10) as response:
        return json.load(response)["ensemble_id"]


def fork(context: Context, count: int) -> list[Host]:
    """Server 1 runs standalone and writes more than a leader holds in memory, while the others write /quorum."""

    def write_alone(client: KazooClient) -> None:
        client.create("/alone")
        for result in [client.set_async("/alone", b"x") for _ in range(600)]:
            result.get()

    site = hosts(context, count)
    start(site, lines(count))
    with_client(site[0], lambda client: client.create("/common"))
    equal(site[0].stop(), None, "the stop")
    start(site[:1], lines(1))
    with_client(site[0], write_alone)
    equal(site[0].stop(), None, "the stop")
    site[0].write_config(lines(count))
    return site


@test("manual.resolve.fork")
def fork_within_an_epoch(context: Context) -> None:
    """A member that ran standalone has the longest log of its epoch. It is in conflict, and no write is lost."""
    site = fork(context, 3)
    with_client(site[1], lambda client: client.create("/quorum"))
    before = identity(site[1])
    for host in site[1:]:
        host.kill9()
    for host in site:
        host.start()
    until("the conflict", lambda: "conflicting histories" in readiness(site[0]))
    all_have(site[1:], {"common", "quorum"})
    check(not site[0].serves() and not any(kept(host, "*") for host in site), "the fork serves, or files were moved")
    online(site[1])
    all_have(site, {"common", "quorum"})
    (files,) = kept(site[0], "resolved")
    check(any(b"/alone" in log.read_bytes() for log in files.glob("log.*")), "the standalone writes are gone")
    check(before is not None, "the ensemble has no identity")
    equal([identity(host) for host in site], [before] * 3, "the identities")


@test("manual.resolve.fork-without-quorum", ci=False)
def fork_without_quorum(context: Context) -> None:
    """Two members have both run standalone, so no leader can confirm the conflict. The command finds it."""
    site = fork(context, 2)
    equal(site[1].stop(), None, "the stop")
    start(site[1:], "server.2=10.0.0.2:2888:3888;2181\n")
    with_client(site[1], lambda client: client.create("/other"))
    equal(site[1].stop(), None, "the stop")
    site[1].write_config(lines(2))
    for host in site:
        host.start()
    names_the_command(site[0])
    done = resolve(site[0], "--dry-run")
    check(done.returncode == 2 and "conflicting histories" in done.stderr, f"{done.returncode}, {done.stderr}")
    online(site[1])
    all_have(site, {"common", "other"})


def empty(host: Host, _backup):
    host.replace_disk()
    host.write_config(lines(3))


def damaged(host: Host, _backup):
    max(host.data.glob("version-2/log.*"), key=lambda log: log.stat().st_mtime).unlink()


def doubtful(host: Host, backup):
    shutil.rmtree(host.data / "version-2")
    shutil.copytree(backup, host.data / "version-2")


def outage(context, corrupt, form):
    site = hosts(context, 3)
    start(site, lines(3))
    intact, other, lost = sorted(site, key=lambda host: host.mode() != "leader")
    writer = Writer(context, [intact])
    backup = context.directory / "backup"
    other.freeze()
    shutil.copytree(other.data / "version-2", backup, ignore=shutil.ignore_patterns("log.*"))
    other.thaw()
    writer.progress()
    lost.kill9()
    writer.progress()
    equal(other.stop(), None, "the stop")
    corrupt(other, backup)
    other.start()
    names_the_command(intact)
    check(not intact.serves() and not other.serves(), "a leader was elected without an operator")
    plan = json.loads(resolve(intact, "--dry-run", "--json").stdout)["plan"]
    equal((plan["keep"], plan["set_aside"], plan["absent"]), (intact.sid, [other.sid], [lost.sid]), "the plan")
    check(f"only server {lost.sid} received" in plan["may_be_lost"][-1], f"what may be lost: {plan}")
    if form == "online":
        online(intact)
    else:
        offline(intact)
    writer.verify([intact, other])
    lost.start()
    until(f"{lost} to rejoin", lost.serves)


def register(corrupt, form):
    def body(context: Context) -> None:
        outage(context, corrupt, form)

    body.__doc__ = f"One voter is lost and another is {corrupt.__name__}: the {form} form ends the outage."
    test(f"manual.resolve.{corrupt.__name__}.{form}", ci=(corrupt, form) == (damaged, "offline"))(body)


for fault in (empty, damaged, doubtful):
    for variant in ("online", "offline"):
        register(fault, variant)


@test("manual.resolve.all-logs-deleted", ci=False)
def all_logs_deleted(context: Context) -> None:
    """Every server has lost its logs. The ensemble continues with the snapshots once the operator agrees."""
    site = hosts(context, 3)
    start(site, lines(3))
    with_client(site[0], lambda client: client.create("/gone"))
    for host in site:
        host.wait_logged("/gone")
    # The next start records how far each log reaches.
    for _ in range(2):
        for host in site:
            equal(host.stop(), None, "the stop")
        start(site, lines(3))
    for host in site:
        equal(host.stop(), None, "the stop")
        for log in host.data.glob("version-2/log.*"):
            log.unlink()
    configs = [host.directory / "zoo.cfg" for host in site]
    repair = subprocess.run([site[0].binary, "repair", *configs], capture_output=True, text=True, check=False)
    check(repair.returncode == 1 and COMMAND in repair.stdout + repair.stderr, f"{repair.stdout}{repair.stderr}")
    for host in site:
        host.start()
    until("all servers to advise a repair", lambda: all("quorate repair" in readiness(host) for host in site))
    done = resolve(site[0], "--login", SUPER, "--yes")
    check(done.returncode == 0 and "May be lost" in done.stdout, f"{done.stdout}{done.stderr}")
    all_have(site, set())

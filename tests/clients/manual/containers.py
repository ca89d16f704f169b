"""The entrypoint of the image on loopback: changes of ZOO_SERVERS, and the moves to QUORATE_JOIN and back."""

import os
import shutil

from ..ensemble import Server
from ..findings import binary
from ..harness import Context, check, equal, test, until
from ..writer import Writer
from .runbook import ROOT, settled


class Container(Server):
    """A container whose data volume outlives it, while its generated configuration does not."""

    def __init__(self, context: Context, sid: int) -> None:
        super().__init__(context, context.directory / "containers" / str(sid), sid, "quorate")
        self.conf = self.directory / "conf"
        self.variables: dict[str, str] = {}

    @property
    def command(self) -> list[str]:
        environment = {
            "PATH": os.environ["PATH"],
            "QUORATE": str(binary(self.context)),
            "ZOO_MY_ID": str(self.sid),
            "ZOO_ADMINSERVER_ENABLED": "false",
            "ZOO_CFG_clientPort": str(self.client_port),
            "ZOO_CFG_clientPortAddress": "127.0.0.1",
            **dict.fromkeys(("ZOO_DATA_DIR", "ZOO_DATA_LOG_DIR"), str(self.data)),
            **dict.fromkeys(("ZOO_CONF_DIR", "ZOOCFGDIR", "ZOO_LOG_DIR"), str(self.conf)),
        } | self.variables
        # The full path of zkServer.sh keeps the entrypoint from switching to the image's user.
        scripts = [str(ROOT / "packaging" / name) for name in ("image/entrypoint", "bin/zkServer.sh")]
        return ["env", "-i", *(f"{name}={value}" for name, value in environment.items()), *scripts, "start-foreground"]

    def create(self, **variables: str) -> None:
        """Starts a new container with these variables."""
        shutil.rmtree(self.conf, ignore_errors=True)
        self.conf.mkdir()
        self.variables = variables
        self.start()


def lines(containers: list[Container]) -> str:
    """The value of ZOO_SERVERS that lists these containers."""
    return " ".join(f"{each.member};{each.address}" for each in containers)


def three_of(context: Context, count: int, **variables: str) -> tuple[list[Container], Writer]:
    """Returns `count` containers, of which the first three serve, and a client that writes to them."""
    containers = context.ensemble(0).servers = [Container(context, sid) for sid in range(1, count + 1)]
    for each in containers[:3]:
        each.create(ZOO_SERVERS=lines(containers[:3]), **variables)
    until("three containers to serve", lambda: all(each.serves() for each in containers[:3]))
    return containers, Writer(context, containers)


@test("manual.containers.refused")
def unsafe_list_is_refused(context: Context) -> None:
    """Without reconfiguration, the entrypoint refuses two more voters at once, and accepts one."""
    containers, writer = three_of(context, 5)
    containers[2].kill9()
    until("a new quorum", lambda: {each.mode() for each in containers[:2]} == {"leader", "follower"})
    for each in containers[2:]:
        each.create(ZOO_SERVERS=lines(containers))
        equal(each.wait_exit(), 2, f"the exit code of {each}")
        check("one voter at a time" in each.log_text(), f"the log of {each} names the way out")
    for count in (3, 4):
        containers[count - 1].create(ZOO_SERVERS=lines(containers[:count]))
        until(f"container {count} to serve", containers[count - 1].serves)
    writer.verify(containers[:4])


@test("manual.containers.careless", ci=False)
def careless_growth(context: Context) -> None:
    """With reconfiguration, new containers with a longer list take the running members, and lose nothing."""
    containers, writer = three_of(context, 7, ZOO_RECONFIG_ENABLED="true")
    for each in containers[3:]:
        each.create(ZOO_SERVERS=lines(containers), ZOO_RECONFIG_ENABLED="true")
    until("all containers to serve", lambda: all(each.serves() for each in containers))
    check("quorate members add" in containers[3].log_text(), "the new container's log names the missing step")
    writer.verify(containers)


@test("manual.containers.join", limit_s=300, ci=False)
def adopt_join_and_leave_it(context: Context) -> None:
    """The containers move from ZOO_SERVERS to QUORATE_JOIN and back, one at a time, and none serves alone."""
    containers, writer = three_of(context, 3)

    def recreate(**variables: str) -> None:
        for each in containers:
            equal(each.stop(), None, "the stop")
            each.create(**variables)
            settled(writer, containers)

    entries = ",".join(f"127.0.0.1:{each.quorum_port}:{each.election_port}" for each in containers)
    recreate(ZOO_SERVERS=lines(containers), QUORATE_JOIN=entries)
    first = containers[0]
    stored = [line for line in (first.data / "quorate/members.cfg").read_text().split() if line.startswith("server.")]
    equal(len(stored), 3, "the stored members")

    equal(first.stop(), None, "the stop")
    joined = first.variables
    first.create()
    equal(first.wait_exit(), 2, "the exit code without either variable")
    check("must not serve alone" in first.log_text(), "the log gives the reason")
    first.create(**joined)
    settled(writer, containers)

    recreate(ZOO_SERVERS=" ".join(stored), ZOO_STANDALONE_ENABLED="false", ZOO_CFG_EXTRA="reconfigEnabled=true")
    writer.verify(containers)

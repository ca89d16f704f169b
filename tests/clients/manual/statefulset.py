"""The released manifest, which lists its servers, keeps working with the image's entrypoint and its scaling procedure.

The test plays Kubernetes: it creates and deletes pods in parallel, and updates them from the highest ordinal down.
"""

import os
import re
import shlex
import shutil
import textwrap
from concurrent.futures import ThreadPoolExecutor

from ..ensemble import Server, four_letter, free_port
from ..findings import binary
from ..harness import Context, check, equal, test, until
from ..writer import Writer
from .runbook import ROOT, execute, run, settled

MANIFEST = (ROOT / "tests/kubernetes/released.yaml").read_text()
SCALE_UP = """kubectl scale statefulset quorate --replicas={new}
kubectl rollout status statefulset quorate
kubectl exec quorate-0 -- quorate members add {added}
"""
SCALE_DOWN = """kubectl exec quorate-0 -- quorate members remove {removed}
kubectl scale statefulset quorate --replicas={new}
"""
LIST_SERVERS = """kubectl set env statefulset quorate ZOO_SERVERS={servers}
kubectl rollout status statefulset quorate
"""
PODS = 7


def member(sid: int) -> str:
    """The address of a server, as the manifest writes it."""
    return f"quorate-{sid - 1}.quorate-members:2888:3888;2181"


def servers(count: int) -> str:
    """ZOO_SERVERS for an ensemble of this size."""
    return " ".join(f"server.{sid}={member(sid)}" for sid in range(1, count + 1))


def manifest_variables() -> dict[str, str]:
    """The container's environment. The values from the Secret are made up."""
    section = MANIFEST.partition(" env:\n")[2].partition(" ports:\n")[0]
    found = re.findall(r'name: (\w+),?\s+value: (?:>-\n((?: +server.*\n)+)|"?([^"}\n]*))', section)
    variables = {name: " ".join((folded or plain).split()) for name, folded, plain in found}
    variables |= {name: "super:secret" for name in re.findall(r"name: (\w+)\s+valueFrom:", section)}
    equal(len(variables), section.count("- name:") + section.count("- {name:"), "variables read from the manifest")
    equal(variables["ZOO_SERVERS"], servers(3), "the manifest's members")
    return variables


class Pod(Server):
    """A pod on loopback ports. Its data volume outlives it, and its configuration directory does not."""

    def __init__(self, context: Context, sid: int, owner: StatefulSet) -> None:
        super().__init__(context, context.directory / "pods" / str(sid), sid, "quorate")
        self.owner = owner
        self.admin_port = free_port()
        self.conf = self.directory / "conf"
        # The StatefulSet's variables when this pod was created.
        self.variables: dict[str, str] = {}

    @property
    def environment(self) -> dict[str, str]:
        """The container's variables, with its directories and listeners moved to where the test has them."""
        admin_ports = ",".join(f"{pod.sid}=127.0.0.1:{pod.admin_port}" for pod in self.owner.pods)
        listeners = (
            f" quorumListenOnAllIPs=false admin.serverAddress=127.0.0.1 admin.serverPort={self.admin_port}"
            f" metricsProvider.httpHost=127.0.0.1 metricsProvider.httpPort=0 quorate.console.servers={admin_ports}"
        )
        return self.variables | {
            "PATH": f"{ROOT / 'packaging/bin'}:{os.environ['PATH']}",
            "QUORATE": str(binary(self.context)),
            "HOSTNAME": f"quorate-{self.sid - 1}",
            "ZOO_CFG_EXTRA": self.variables["ZOO_CFG_EXTRA"] + listeners,
            "ZOO_DATA_DIR": str(self.data),
            "ZOO_DATA_LOG_DIR": str(self.data),
            **dict.fromkeys(("ZOO_CONF_DIR", "ZOOCFGDIR", "ZOO_LOG_DIR"), str(self.conf)),
        }

    @property
    def command(self) -> list[str]:
        script = textwrap.dedent(re.search(r"- \|\n((?: {14}.*\n)+)", MANIFEST)[1])
        # In place of DNS, the names are replaced just before the entrypoint. The full path of zkServer.sh keeps the
        # entrypoint from switching to the image's user.
        resolve = "".join(f"ZOO_SERVERS=${{ZOO_SERVERS//'{a}'/'{b}'}}\n" for a, b in self.owner.addresses.items())
        paths = shlex.join(str(ROOT / "packaging" / name) for name in ("image/entrypoint", "bin/zkServer.sh"))
        script = script.replace("exec /docker-entrypoint.sh zkServer.sh", f"{resolve}exec {paths}")
        return ["env", "-i", *(f"{name}={value}" for name, value in self.environment.items()), "bash", "-c", script]

    def create(self) -> None:
        """Starts the pod from the current template."""
        shutil.rmtree(self.conf, ignore_errors=True)
        self.conf.mkdir()
        self.variables = dict(self.owner.variables)
        self.start()

    def delete(self) -> None:
        """Runs the preStop hook, which must not time out, and stops the server."""
        hook = re.search(r"preStop:\s+exec:\s+command: \[(.*)\]", MANIFEST)[1].replace('"', "").split(", ")
        equal(execute(self.context, hook, self.environment), 0, f"the exit code of the preStop hook of {self}")
        equal(self.stop(), None, "the stop")


class StatefulSet:
    """The manifest's StatefulSet with `replicas` ready pods, and a client that writes to them."""

    def __init__(self, context: Context, replicas: int, **variables: str) -> None:
        self.context = context
        self.variables = manifest_variables() | {"ZOO_SERVERS": servers(replicas), **variables}
        self.pods = context.ensemble(0).servers = [Pod(context, sid, self) for sid in range(1, PODS + 1)]
        self.addresses = {
            member(pod.sid): f"127.0.0.1:{pod.quorum_port}:{pod.election_port};{pod.address}" for pod in self.pods
        }
        self.replicas = 0
        self.scale(replicas)
        self.wait_ready()
        self.writer = Writer(context, self.pods)

    @property
    def current(self) -> list[Pod]:
        """The pods that exist."""
        return self.pods[: self.replicas]

    def scale(self, replicas: int) -> None:
        """Creates or deletes pods, all at once."""
        for pod in self.pods[self.replicas : replicas]:
            pod.create()
        with ThreadPoolExecutor(PODS) as pool:
            list(pool.map(Pod.delete, self.pods[replicas : self.replicas]))
        self.replicas = replicas

    def wait_ready(self) -> None:
        """Waits until all pods serve."""
        until("all pods to be ready", lambda: all(pod.serves() for pod in self.current))

    def roll_out(self) -> None:
        """Replaces each outdated pod, from the highest ordinal down."""
        self.wait_ready()
        for pod in reversed(self.current):
            if pod.variables != self.variables:
                pod.delete()
                pod.create()
                self.wait_ready()
                self.writer.progress()

    def kubectl(self, arguments: list[str]) -> int:
        """The commands that the manual uses."""
        match arguments:
            case ["scale", "statefulset", "quorate", replicas]:
                self.scale(int(replicas.removeprefix("--replicas=")))
            case ["rollout", "status", "statefulset", "quorate"]:
                self.roll_out()
            case ["set", "env", "statefulset", "quorate", assignment]:
                name, _, value = assignment.partition("=")
                self.variables[name] = value
            case ["exec", "quorate-0", "--", "quorate", *words]:
                for name, address in self.addresses.items():
                    words = [word.replace(name, address) for word in words]
                command = [str(binary(self.context)), *words, "--server", self.pods[0].address]
                return execute(self.context, command, self.pods[0].environment)
            case _:
                raise AssertionError(f"unknown: kubectl {arguments}")
        return 0

    def follow_manual(self, old: int, new: int) -> None:
        """Runs the commands of the release's manual for these sizes."""
        script = ((SCALE_UP if new > old else SCALE_DOWN) + LIST_SERVERS).format(
            new=new,
            added=shlex.join(servers(new).split()[old:]),
            removed=" ".join(map(str, range(new + 1, old + 1))),
            servers=shlex.quote(servers(new)),
        )
        run(self.context, script, {"kubectl": self.kubectl})
        equal(self.replicas, new, "replicas")
        settled(self.writer, self.current)


def register(*sizes: int) -> None:
    """Registers a test that scales through these sizes."""

    def body(context: Context) -> None:
        cluster = StatefulSet(context, sizes[0])
        for size in sizes[1:]:
            cluster.follow_manual(cluster.replicas, size)

    body.__doc__ = f"A StatefulSet is scaled from {' to '.join(map(str, sizes))} pods, reusing their volumes."
    test(f"manual.statefulset.{'-'.join(map(str, sizes))}", limit_s=600, ci=False)(body)


register(1, 3, 1, 3)
register(3, 5, 3, 5)
register(3, 7, 3)


@test("manual.statefulset.outage", limit_s=600, ci=False)
def outage_while_scaling(context: Context) -> None:
    """All three pods crash just before four new ones start, which must not elect a leader among themselves."""
    cluster = StatefulSet(context, 3)
    old = cluster.current
    for pod in old:
        pod.kill9()
    cluster.scale(7)
    for pod in cluster.current[3:]:
        until(f"{pod} to start", lambda pod=pod: four_letter(pod.client_port, "ruok"))
        listed = re.findall(r"^server\.(\d+)=", (pod.conf / "zoo.cfg").read_text(), re.MULTILINE)
        equal(listed, ["1", "2", "3", str(pod.sid)], f"the members that {pod} lists")
    for pod in old:
        pod.create()
    cluster.follow_manual(3, 7)


@test("manual.statefulset.careless", ci=False)
def careless_scaling(context: Context) -> None:
    """Changing `replicas` and ZOO_SERVERS together leaves the voters as they are, and loses nothing."""
    cluster = StatefulSet(context, 1)
    cluster.variables["ZOO_SERVERS"] = servers(3)
    cluster.scale(3)
    cluster.roll_out()
    settled(cluster.writer, cluster.pods[:1])
    cluster.writer.verify(cluster.current)
    check("quorate members add" in cluster.pods[2].log_text(), "the new pod's log names the missing step")
    cluster.follow_manual(1, 3)


@test("manual.statefulset.refused")
def unsafe_list_is_refused(context: Context) -> None:
    """Without reconfiguration, the entrypoint refuses two more voters at once, and accepts one."""
    cluster = StatefulSet(context, 3, ZOO_RECONFIG_ENABLED="false")
    cluster.variables["ZOO_SERVERS"] = servers(5)
    cluster.pods[2].kill9()
    until("a new quorum", lambda: {pod.mode() for pod in cluster.pods[:2]} == {"leader", "follower"})
    for pod in cluster.pods[2:5]:
        pod.create()
        equal(pod.wait_exit(), 2, f"the exit code of {pod}")
        check("one voter at a time" in pod.log_text(), f"the log of {pod} names the way out")
    cluster.variables["ZOO_SERVERS"] = servers(3)
    cluster.pods[2].create()
    cluster.wait_ready()
    cluster.variables["ZOO_SERVERS"] = servers(4)
    cluster.scale(4)
    cluster.wait_ready()
    cluster.writer.verify(cluster.current)

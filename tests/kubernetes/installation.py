"""One installation in a Kubernetes namespace of its own, with a client that keeps writing."""

import json
import re
import shlex
import socket
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

from clients.harness import Context, Options, until
from clients.manual.runbook import blocks
from clients.writer import Writer, check_none_lost, connect
from control_plane import sh

ROOT = Path(__file__).resolve().parents[2]
CHART = "packaging/kubernetes/chart"
# The first release with a chart.
CHART_RELEASE = "b31abe9b"
ONE_NODE = r"--set 'nodeSelector.kubernetes\.io/hostname=node-0'"
LOGIN = "kubectl create secret generic quorate --from-literal=login=super:secret"
# A bound against hanging. It is shorter than the wait of the preStop hook, so that a hook that gives up fails a test.
TIMEOUT_S = 180
# `kubectl exec` needs a real kubelet. This function takes its place, with one case for each running container.
KUBECTL = """kubectl() {{
    [[ $1 == exec ]] || {{ command kubectl "$@"; return; }}
    [[ $2 != -i ]] || shift
    case "$2 $3" in
        {cases}
        *) echo "no running container: $*" >&2; return 1 ;;
    esac
}}
"""


def word(pod, text):
    """Returns the response to a four-letter word, or nothing."""
    try:
        with socket.create_connection((pod.address, 2181), 3) as link:
            link.sendall(text.encode())
            return link.makefile().read()
    except OSError:
        return ""


def admin(pod, command):
    """Returns the response to an admin command, or an empty one."""
    try:
        return json.load(urllib.request.urlopen(f"http://{pod.address}:8080/commands/{command}", timeout=5))
    except urllib.error.HTTPError as error:
        return json.load(error)
    except OSError:
        return {}


def voters(pod):
    return sorted(map(int, re.findall(r"^server\.(\d+)=.*:participant", word(pod, "conf"), re.MULTILINE)))


class Installation:
    def __init__(self, kubelet, namespace):
        self.kubelet = kubelet
        self.directory = kubelet.directory / namespace
        self.context = Context(namespace, self.directory, Options([], "", 0, 0))
        # The name of the StatefulSet and of the Service.
        self.name = "quorate"
        self.client_options, self.writer = {}, None
        # The acknowledged writes of the writers that have stopped.
        self.earlier_writes = []
        # The number of acknowledged writes that every pod has had, and that no serving pod may ever lack again.
        self._settled_writes = 0
        self._stopped = threading.Event()
        self.directory.mkdir()
        self.create_namespace(namespace)
        threading.Thread(target=self._watch_trees, daemon=True).start()

    def create_namespace(self, namespace):
        """Creates a namespace, in which the test continues."""
        self.namespace = namespace
        sh(f"""kubectl create namespace {namespace}
            kubectl label namespace {namespace} pod-security.kubernetes.io/enforce=restricted
            kubectl config set-context --current --namespace {namespace}""")

    def close(self):
        self._stopped.set()
        self.context.close()
        sh("kubectl delete statefulsets,deployments,pods --all --force --grace-period=0 --wait=false")
        self.until("the pods to be gone", lambda: not self.kubelet.pods)
        self.kubelet.held.clear()

    def run(self, script):
        self.context.say(script.strip())
        return sh(script, ROOT)

    def follow(self, script):
        """Runs commands of the manual, which may use `kubectl exec` and the manual's shell function."""
        targets = {pod.name: pod for pod in self.pods.values()} | {f"deploy/{self.name}-backup": self.backup}
        cases = [
            f'"{target} --") {shlex.join(pod.container.enter([]))} "${{@:4}}" ;;'
            for target, pod in targets.items()
            if pod and pod.container
        ]
        self.context.say(script.strip())
        function = blocks("kubernetes-recovery.md", "Maintenance mode")[-1]
        output = sh(KUBECTL.format(cases="\n".join(cases)) + function + script, ROOT)
        self.context.say(output)
        return output

    def install(self, options=""):
        self.run(f"helm install quorate {CHART} {options}")

    def scale(self, replicas):
        self.run(f"kubectl scale statefulset {self.name} --replicas={replicas}")

    def until(self, what, probe):
        def check():
            assert not self.kubelet.incidents, self.kubelet.incidents
            return probe()

        return until(what, check, TIMEOUT_S, 0.5)

    @property
    def pods(self):
        """The pods of the StatefulSet, by their ordinals."""
        pods = [pod for pod in list(self.kubelet.pods.values()) if pod.namespace == self.namespace]
        return {int(found[1]): pod for pod in pods if (found := re.fullmatch(rf"{self.name}-(\d+)", pod.name))}

    @property
    def backup(self):
        """The pod of the backup, if it runs."""
        pods = (pod for pod in list(self.kubelet.pods.values()) if pod.container and not pod.is_deleted)
        return next((pod for pod in pods if pod.name.startswith(f"{self.name}-backup-")), None)

    def is_rolled_out(self, replicas):
        """Whether exactly this many pods exist, all of them ready and from the current template."""
        _, found = self.kubelet.api.call(f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/{self.name}")
        status, pods = found["status"], self.pods
        counts = [status.get(key, 0) for key in ("replicas", "readyReplicas", "updatedReplicas")]
        is_current = status.get("observedGeneration") == found["metadata"]["generation"] and counts == [replicas] * 3
        return (
            is_current and len(pods) == replicas and all(pod.is_ready and not pod.is_deleted for pod in pods.values())
        )

    def settle(self, replicas):
        """Waits until exactly this many pods are the voters, and checks that each has every acknowledged write."""
        ids = list(range(1, replicas + 1))
        self.until(
            f"{replicas} pods that vote",
            lambda: self.is_rolled_out(replicas) and all(voters(pod) == ids for pod in self.pods.values()),
        )
        self.verify()

    def verify(self):
        """Starts the writer if need be, and checks that writes go on and that each pod has all of them."""
        service = f"{self.name}.{self.namespace}.svc.cluster.local:2181"
        parent = f"/after-{len(self.earlier_writes)}"
        self.writer = self.writer or Writer(self.context, service, parent, **self.client_options)
        self.writer.progress()
        writes = self.earlier_writes + self.writer.acknowledged
        running = [pod for pod in self.pods.values() if pod.container]
        for pod in running:
            reader = connect(self.context, f"{pod.address}:2181", **self.client_options)
            check_none_lost(reader, writes)
            reader.stop()
        times = [write.at for write in writes[max(0, self._settled_writes - 1) :]]
        pause_s = max(later - earlier for earlier, later in zip(times, times[1:], strict=False))
        self.context.say(f"{len(running)} pods have all {len(writes)} writes; longest pause {pause_s:.1f} s")
        self._settled_writes = len(writes)

    def stop_writer(self):
        """Stops the writer until the next check, and waits until every pod has all of its writes."""
        self.writer.stop()
        self.writer.client.stop()
        self.earlier_writes += self.writer.acknowledged
        self.writer = None
        for pod in self.pods.values():
            reader = connect(self.context, f"{pod.address}:2181", **self.client_options)
            check_none_lost(reader, self.earlier_writes)
            reader.stop()

    def allow_empty_trees(self):
        """Lets pods serve without the writes, until the next check."""
        self._settled_writes = 0

    def _watch_trees(self):
        while not self._stopped.wait(0.3):
            for pod in self.pods.values():
                expected = self._settled_writes
                found = pod.container and re.search(r"Node count: (\d+)", word(pod, "srvr"))
                if found and int(found[1]) < expected:
                    self.kubelet.incidents.append(f"{pod.name} serves {found[1]} znodes after {expected} writes")

    def lose_volumes(self, *ordinals):
        """Deletes the claims, which disappear with their pods."""
        claims = " ".join(f"data-{self.name}-{ordinal}" for ordinal in ordinals)
        self.run(f"kubectl delete pvc {claims} --wait=false")

    def crash(self, *ordinals):
        """Kills the pods, and waits until the StatefulSet has replaced them."""
        old = [self.pods[ordinal] for ordinal in ordinals]
        self.run(f"kubectl delete pod {' '.join(pod.name for pod in old)} --grace-period=1 --wait=false")
        self.await_replacement(*old)

    def await_replacement(self, *old):
        names = {pod.name for pod in old}
        self.until("new pods", lambda: names <= {pod.name for pod in self.pods.values() if pod not in old})

    def await_backup(self):
        self.until("a backup", lambda: self.backup and "following" in self.backup.log.read_text())

    def await_cause(self, ordinal, text):
        """Waits until a pod is not ready, and both its readiness and its log give this cause."""

        def names_it():
            pod = self.pods.get(ordinal)
            ready = admin(pod, "ready") if pod else {}
            return ready.get("error") and text in str(ready) and text in pod.log.read_text()

        self.until(f"pod {ordinal} to report {text!r}", names_it)
        self.context.say(f"pod {ordinal} is not ready: {admin(self.pods[ordinal], 'ready')}")

    def holds(self, what, probe, seconds=15):
        """Checks that something stays true for several ticks, in which the servers could act."""
        end = time.monotonic() + seconds

        def is_over():
            assert probe(), what
            return time.monotonic() > end

        self.until(what, is_over)

    def quorate(self, ordinal, line, code=0):
        """Runs a command in a pod until it exits with this code, and returns its output."""

        def attempt():
            found, output = self.pods[ordinal].execute(["quorate", *line.split()])
            self.context.say(f"quorate {line}: exit code {found}\n{output}")
            return found == code and [output]

        return until(f"quorate {line}", attempt, interval_s=3)[0]

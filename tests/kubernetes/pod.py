"""The life of one pod under the stand-in kubelet: volumes, variables, probes, restarts and termination."""

import base64
import itertools
import os
import re
import signal
import subprocess
import time
import urllib.request

from container import Container, Specification
from control_plane import API_HOST, API_PORT, sh

POLL_S = 0.2
RESTART_DELAY_S = 10


class Missing(Exception):
    """A Secret or ConfigMap does not exist yet."""


class Probe:
    """A readiness or liveness probe, with its delay, period and thresholds."""

    def __init__(self, pod, spec, passes):
        self.pod, self.spec, self.passes, self.failures = pod, spec, passes or not spec, 0
        self.due = time.monotonic() + max(1, spec.get("initialDelaySeconds", 0))

    def poll(self):
        if self.spec and time.monotonic() >= self.due:
            self.due = time.monotonic() + self.spec["periodSeconds"]
            self.failures = 0 if self._succeeds() else self.failures + 1
            self.passes = self.failures == 0 or self.passes and self.failures < self.spec["failureThreshold"]
        return self.passes

    def _succeeds(self):
        timeout_s = self.spec["timeoutSeconds"]
        try:
            if "exec" in self.spec:
                return self.pod.execute(self.spec["exec"]["command"], timeout_s)[0] == 0
            request, ports = self.spec["httpGet"], self.pod.spec["containers"][0]["ports"]
            (port,) = (port["containerPort"] for port in ports if port["name"] == request["port"])
            return bool(
                urllib.request.urlopen(f"http://{self.pod.address}:{port}{request['path']}", None, timeout_s).read()
            )
        except (OSError, subprocess.TimeoutExpired):
            return False


class Pod:
    """A pod with one container. Each has a new address, even if it replaces a pod of the same name."""

    def __init__(self, kubelet, manifest, number):
        self.kubelet, self.spec, self.metadata = kubelet, manifest["spec"], manifest["metadata"]
        self.name, self.namespace, self.uid = (self.metadata[key] for key in ("name", "namespace", "uid"))
        self.address, self.network = f"10.99.{1 + number // 250}.{1 + number % 250}", f"pod{number}"
        self.directory = kubelet.directory / self.namespace / f"{self.name}.{number}"
        self.log, self.hosts = self.directory / "log", self.directory / "hosts"
        self.path = f"/api/v1/namespaces/{self.namespace}/pods/{self.name}"
        self.container, self.is_ready, self.token, self.runs = None, None, None, itertools.count()
        self.directory.mkdir(parents=True)
        self.log.touch()
        self.hosts.touch()

    def run(self):
        net = self.network
        sh(f"""ip netns add {net}
            ip link add {net} master pods up type veth peer name eth0 netns {net}
            ip -n {net} address add {self.address}/16 dev eth0
            ip -n {net} link set eth0 up
            ip -n {net} link set lo up""")
        while not self.is_deleted and not self._initialise():
            time.sleep(1)
        while not self.is_deleted:
            self._serve()
        # A client that has resolved the Service earlier still knows this address, and would wait for a timeout.
        sh(f"ip link delete {net}; ip netns delete {net}; ip route add unreachable {self.address}")
        self.kubelet.api.call(self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}}, "DELETE")

    @property
    def is_deleted(self):
        return self._grace_s() is not None

    def execute(self, command, timeout_s=60):
        """Returns the exit code and the output of a command in the container, like `kubectl exec`."""
        process = self.container.spawn(command)
        output = process.communicate(timeout=timeout_s)[0]
        return process.returncode, output

    def renew_token(self):
        account = f"/api/v1/namespaces/{self.namespace}/serviceaccounts/{self.spec['serviceAccountName']}"
        request = {"spec": {"boundObjectRef": {"kind": "Pod", "name": self.name, "uid": self.uid}}}
        status, body = self.kubelet.api.call(f"{account}/token", request)
        if status != 201:
            raise Missing(body["message"])
        self.token = body["status"]["token"]

    def _grace_s(self):
        """The time that the pod has to terminate, or None if it has not been deleted."""
        current = self.kubelet.manifests.get(self.uid)
        return current["metadata"].get("deletionGracePeriodSeconds") if current else 0

    def _report(self, is_ready):
        if is_ready != self.is_ready:
            since = time.strftime("%FT%TZ", time.gmtime())
            conditions = [{"type": "Ready", "status": str(bool(is_ready)), "lastTransitionTime": since}]
            addresses = {"podIP": self.address, "podIPs": [{"ip": self.address}]}
            status = {"phase": "Running", "conditions": conditions, **addresses}
            self.kubelet.api.call(f"{self.path}/status", {"metadata": {"uid": self.uid}, "status": status}, "PATCH")
            self.is_ready = is_ready

    def _initialise(self):
        if self.name in self.kubelet.held:
            return False
        try:
            self._resolve(self.spec["containers"][0])
            for spec in self.spec.get("initContainers", []):
                container = self._start(spec)
                container.process.wait()
                if code := container.remove():
                    self.kubelet.incidents.append(f"{spec['name']} of {self.name} exited with {code}")
        except Missing:
            return False
        return True

    def _start(self, spec):
        return Container(self._resolve(spec), self.directory / f"run{next(self.runs)}", self.log)

    def _serve(self):
        (spec,) = self.spec["containers"]
        self.container = self._start(spec)
        readiness = Probe(self, spec.get("readinessProbe", {}), False)
        liveness = Probe(self, spec.get("livenessProbe", {}), True)
        refreshed = time.monotonic()
        while not self.is_deleted and self.container.is_running() and liveness.poll():
            self._report(readiness.poll())
            time.sleep(POLL_S)
            if time.monotonic() > refreshed + 1:
                refreshed = time.monotonic()
                self._refresh()
        if self.is_deleted:
            self._terminate(spec)
            self.container.remove()
            return
        what = "failed its liveness probe" if self.container.is_running() else "exited"
        self.kubelet.incidents.append(f"{self.name} {what}, with code {self.container.remove()}")
        self._report(False)
        restart = time.monotonic() + RESTART_DELAY_S
        while not self.is_deleted and time.monotonic() < restart:
            time.sleep(POLL_S)

    def _terminate(self, spec):
        began = time.monotonic()

        def ends(process, what):
            while process.poll() is None and time.monotonic() < began + self._grace_s():
                time.sleep(POLL_S)
                self._refresh()
            # A forced deletion leaves no time.
            if process.poll() != 0 and self._grace_s() > 1:
                self.kubelet.incidents.append(f"{what} of {self.name} did not end cleanly: {process.poll()}")
            return process.poll() is not None

        if command := spec.get("lifecycle", {}).get("preStop", {}).get("exec", {}).get("command"):
            hook = self.container.spawn(command)
            if ends(hook, "the preStop hook"):
                with self.log.open("a") as log:
                    log.write(f"preStop, after {time.monotonic() - began:.0f} s: {hook.stdout.read()}")
        if self._grace_s():
            self.container.send(signal.SIGTERM)
            ends(self.container.process, "the container")

    def _refresh(self):
        """Updates the files that come from Secrets, ConfigMaps and the token. Those of a deleted object stay."""
        for volume in self.spec["volumes"]:
            try:
                self._volume(volume)
            except Missing:
                pass

    def _resolve(self, spec):
        security = self.spec["securityContext"] | spec.get("securityContext", {})
        image = self.kubelet.image_config
        environment = dict(variable.split("=", 1) for variable in image["Env"]) | self._environment(spec)
        command = spec.get("command", image["Entrypoint"]) + spec.get("args", [] if "command" in spec else image["Cmd"])
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        mounts = [(self.hosts, "/etc/hosts", True), (self.kubelet.name_service, "/etc/nsswitch.conf", True)]
        for mount in spec["volumeMounts"]:
            source = self._shared(self._volume(volumes[mount["name"]]) / mount.get("subPath", ""))
            mounts.append((source, mount["mountPath"], mount.get("readOnly", False)))
        return Specification(
            layers=self.kubelet.layers(spec["image"]),
            command=[expand(word, environment) for word in command],
            environment=environment,
            mounts=mounts,
            network=self.network,
            host_name=self.name,
            user=security["runAsUser"],
            group=security["runAsGroup"],
            read_only=security.get("readOnlyRootFilesystem", False),
        )

    def _environment(self, spec):
        found = {"HOSTNAME": self.name, "KUBERNETES_SERVICE_HOST": API_HOST, "KUBERNETES_SERVICE_PORT": str(API_PORT)}
        for source in spec.get("envFrom", []):
            found |= {key: value.decode() for key, value in self._data("secret", source["secretRef"]).items()}
        for variable in spec.get("env", []):
            name, source = variable["name"], variable.get("valueFrom")
            if not source:
                found[name] = expand(variable.get("value", ""), found)
            elif "fieldRef" in source:
                found[name] = self._field(source)
            elif data := self._data("secret", source["secretKeyRef"]):
                found[name] = data[source["secretKeyRef"]["key"]].decode()
        return found

    def _field(self, source):
        return self.metadata[source["fieldRef"]["fieldPath"].removeprefix("metadata.")]

    def _data(self, kind, reference):
        found = self.kubelet.find(kind, self.namespace, reference.get("name") or reference["secretName"])
        if not found and not reference.get("optional"):
            raise Missing(reference)
        decode = base64.b64decode if kind == "secret" else str.encode
        return {key: decode(value) for key, value in (found or {}).get("data", {}).items()}

    def _files(self, source):
        """The files of a volume, or of one source of a projected volume."""
        if "projected" in source:
            return {name: data for part in source["projected"]["sources"] for name, data in self._files(part).items()}
        if "serviceAccountToken" in source:
            if not self.token:
                self.renew_token()
            return {source["serviceAccountToken"]["path"]: self.token.encode()}
        if "downwardAPI" in source:
            return {item["path"]: self._field(item).encode() for item in source["downwardAPI"]["items"]}
        for kind in source.keys() & {"secret", "configMap"}:
            return self._data(kind, source[kind])
        return {}

    def _volume(self, volume):
        if claim := volume.get("persistentVolumeClaim"):
            found = self.kubelet.find("claim", self.namespace, claim["claimName"])
            if not found or "volumeName" not in found["spec"]:
                raise Missing(claim)
            return self._shared(self.kubelet.directory / "volumes" / found["spec"]["volumeName"])
        path = self._shared(self.directory / "volumes" / volume["name"])
        (source,) = (value for key, value in volume.items() if key != "name")
        for name, data in self._files(volume).items():
            if not (path / name).exists() or (path / name).read_bytes() != data:
                (path / ".new").write_bytes(data)
                (path / ".new").chmod(source["defaultMode"] | 0o440)
                (path / ".new").rename(path / name)
        return path

    def _shared(self, path):
        """Creates a directory of root that the pod's `fsGroup` may write to, unless the path exists."""
        if not path.exists():
            path.mkdir(parents=True)
            os.chown(path, 0, self.spec["securityContext"]["fsGroup"])
            path.chmod(0o2775)
        return path


def expand(text, environment):
    """Replaces each `$(NAME)` that names a variable, and `$$` with `$`."""
    return re.sub(r"\$(?:\$|\((\w+)\))", lambda match: environment.get(match[1], match[0]) if match[1] else "$", text)

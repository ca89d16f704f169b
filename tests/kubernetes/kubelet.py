"""Stands in for the kubelet, the volume provisioner and DNS. A real kubelet would change settings of the machine."""

import itertools
import json
import os
import threading
import time
import traceback
from pathlib import Path

from control_plane import ControlPlane, sh
from pod import POLL_S, Pod

# The size of a hosts file. Each is padded to it and written in place, so that a reader never finds it truncated.
HOSTS_BYTES = 8192


class Kubelet:
    def __init__(self, api: ControlPlane, image: Path, directory: Path):
        self.api, self.image, self.directory = api, image, directory
        self.image_config = json.loads((image / "config.json").read_text())
        # The running pods by their uids.
        self.pods: dict[str, Pod] = {}
        # The names of pods that must not start yet.
        self.held: set[str] = set()
        # Crashes, failed liveness probes, and hooks or containers that have not ended cleanly.
        self.incidents: list[str] = []
        # For the name of an image, a directory with the files that it has instead of the built image's.
        self.variants: dict[str, Path] = {}
        self.manifests = api.watch("/api/v1/pods")
        self._objects = {
            "secret": api.watch("/api/v1/secrets"),
            "configMap": api.watch("/api/v1/configmaps"),
            "claim": api.watch("/api/v1/persistentvolumeclaims"),
        }
        self._slices = api.watch("/apis/discovery.k8s.io/v1/endpointslices")
        self._hosts, self.name_service = directory / "hosts", directory / "nsswitch.conf"
        self._written = {}
        (directory / "volumes").mkdir(parents=True)
        # The servers report a disk that is slow or nearly full, which the machine's may be.
        sh(f"mount -t tmpfs none {directory}/volumes")
        self._write_hosts(self._hosts, [])
        self.name_service.write_text("passwd: files\ngroup: files\nhosts: files\n")
        sh(f"mount --bind {self._hosts} /etc/hosts; mount --bind {self.name_service} /etc/nsswitch.conf")
        threading.Thread(target=self._run, daemon=True).start()

    def layers(self, image):
        return [*filter(None, [self.variants.get(image)]), self.image / "root"]

    def find(self, kind, namespace, name):
        for found in list(self._objects[kind].values()):
            if (found["metadata"]["namespace"], found["metadata"]["name"]) == (namespace, name):
                return found
        return None

    def _run(self):
        seen, numbers = set(), itertools.count()
        while True:
            time.sleep(POLL_S)
            for uid, claim in list(self._objects["claim"].items()):
                if uid not in seen:
                    seen.add(uid)
                    self._provision(claim)
            for uid, manifest in list(self.manifests.items()):
                if uid not in seen and manifest["spec"].get("nodeName"):
                    seen.add(uid)
                    self.pods[uid] = Pod(self, manifest, next(numbers))
                    threading.Thread(target=self._run_pod, args=[self.pods[uid]], daemon=True).start()
            self._publish_names()

    def _run_pod(self, pod):
        try:
            pod.run()
        except Exception:
            self.incidents.append(traceback.format_exc())
        finally:
            del self.pods[pod.uid]

    def _provision(self, claim):
        """Creates a volume for the claim, unless one is reserved for it."""
        reserved = {key: claim["metadata"][key] for key in ("namespace", "name")}
        for volume in self.api.call("/api/v1/persistentvolumes")[1]["items"]:
            reference = volume["spec"]["claimRef"]
            if reserved.items() <= reference.items() and reference.get("uid") in (None, claim["metadata"]["uid"]):
                return
        spec = {
            "storageClassName": claim["spec"]["storageClassName"],
            "capacity": claim["spec"]["resources"]["requests"],
            "accessModes": claim["spec"]["accessModes"],
            "hostPath": {"path": "/unused"},
            "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")},
        }
        self.api.call("/api/v1/persistentvolumes", {"metadata": {"name": claim["metadata"]["uid"]}, "spec": spec})

    def _publish_names(self):
        """A Service's name resolves to its ready endpoints, and each endpoint of a headless one has a name too."""
        records = []
        for part in list(self._slices.values()):
            namespace, service = part["metadata"]["namespace"], part["metadata"]["labels"]["kubernetes.io/service-name"]
            for endpoint in part.get("endpoints") or []:
                names = [service, *([f"{endpoint['hostname']}.{service}"] if "hostname" in endpoint else [])]
                if endpoint["conditions"]["ready"]:
                    records += [(endpoint["addresses"][0], name, namespace) for name in names]
        qualified = [f"{address} {name}.{namespace}.svc.cluster.local" for address, name, namespace in records]
        self._write_hosts(self._hosts, qualified)
        for pod in list(self.pods.values()):
            own = f"{pod.address} {pod.name}.{pod.spec.get('subdomain')}.{pod.namespace}.svc.cluster.local {pod.name}"
            short = [f"{address} {name}" for address, name, namespace in records if namespace == pod.namespace]
            self._write_hosts(pod.hosts, [own, *qualified, *short])

    def _write_hosts(self, path, lines):
        if self._written.get(path) != lines:
            self._written[path] = lines
            file = os.open(path, os.O_WRONLY | os.O_CREAT, 0o644)
            os.write(file, "\n".join(["127.0.0.1 localhost", *lines, ""]).ljust(HOSTS_BYTES, "\n").encode())
            os.close(file)

"""etcd, the API server, the controllers and the scheduler of a cluster whose nodes are all this machine."""

import base64
import json
import os
import secrets
import socket
import ssl
import subprocess
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

from clients.harness import until

# The address of the nodes, from which the tests and the probes connect.
NODE = "10.99.0.1"
API_HOST, API_PORT = "10.99.0.2", 6443
NODES = 5
CONTROLLERS = (
    "statefulset,deployment,replicaset,garbagecollector,persistentvolume-binder,pvc-protection,serviceaccount,"
    "disruption,endpointslice,root-ca-cert-publisher"
)


def sh(script, directory=None):
    """Runs shell commands, which must succeed, and returns their output."""
    done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=directory, capture_output=True, text=True)
    assert done.returncode == 0, f"exit code {done.returncode} from: {script}\n{done.stdout}{done.stderr}"
    return done.stdout


def issue_certificate(directory, name, alternative_names):
    """Writes NAME.key and NAME.crt. The CA in `directory` signs it, and is created on first use."""
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    sh(
        f"""[[ -e ca.crt ]] || {new} -subj /CN=CA -addext keyUsage=keyCertSign -keyout ca.key -out ca.crt
        {new} -subj /CN={name} -keyout {name}.key -out {name}.crt -CA ca.crt -CAkey ca.key \\
            -addext basicConstraints=CA:FALSE -addext subjectAltName={alternative_names}""",
        directory,
    )


class ControlPlane:
    """Its processes end with the process namespace that `run` has made."""

    def __init__(self, directory: Path):
        assert [name for _, name in socket.if_nameindex()] == ["lo"], "start the tests with tests/kubernetes/run"
        self.directory, self.token, self.processes = directory, secrets.token_hex(), []
        directory.mkdir()
        for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
            del os.environ[name]
        os.environ |= {"KUBECONFIG": str(directory / "kubeconfig"), "HOME": str(directory)}
        issue_certificate(directory, "api", f"IP:{API_HOST}")
        sh(
            f"""mount -t tmpfs none /run
            ip link set lo up
            ip link add pods address 02:00:00:00:00:01 up type bridge
            ip address add {NODE}/16 dev pods
            ip address add {API_HOST}/16 dev pods
            openssl genrsa -out accounts.key
            echo {self.token},admin,admin,system:masters >tokens
            kubectl config set-cluster test --server https://{API_HOST}:{API_PORT} --certificate-authority ca.crt
            kubectl config set-credentials admin --token {self.token}
            kubectl config set-context test --cluster test --user admin
            kubectl config use-context test""",
            directory,
        )
        self.tls = ssl.create_default_context(cafile=directory / "ca.crt")
        self._start(
            "etcd --data-dir etcd --unsafe-no-fsync --listen-client-urls http://127.0.0.1:2379"
            " --advertise-client-urls http://127.0.0.1:2379 --listen-peer-urls http://127.0.0.1:2380"
        )
        self._start(
            f"kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address {API_HOST}"
            f" --advertise-address {API_HOST} --tls-cert-file api.crt --tls-private-key-file api.key"
            " --token-auth-file tokens --authorization-mode RBAC --service-account-issuer test"
            " --service-account-key-file accounts.key --service-account-signing-key-file accounts.key"
            " --service-cluster-ip-range 10.98.0.0/24 --disable-admission-plugins TaintNodesByCondition"
        )
        until("the API server", self._is_ready, 300, 1)
        common = "--kubeconfig kubeconfig --leader-elect=false --secure-port 0"
        self._start(f"kube-scheduler {common}")
        self._start(
            f"kube-controller-manager {common} --controllers {CONTROLLERS} --root-ca-file ca.crt"
            " --pvclaimbinder-sync-period 2s"
        )
        capacity = {"cpu": "8", "memory": "16Gi", "ephemeral-storage": "100Gi", "pods": "30"}
        ready = {"type": "Ready", "status": "True"}
        for name in (f"node-{number}" for number in range(NODES)):
            metadata = {"name": name, "labels": {"kubernetes.io/hostname": name}}
            node = {"metadata": metadata, "status": {"capacity": capacity, "conditions": [ready]}}
            assert self.call("/api/v1/nodes", node)[0] == 201
        metadata = {"name": "standard", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        storage = {"metadata": metadata, "provisioner": "stand-in", "allowVolumeExpansion": True}
        assert self.call("/apis/storage.k8s.io/v1/storageclasses", storage)[0] == 201

    def _start(self, line):
        words = line.split()
        with (self.directory / f"{words[0]}.log").open("w") as log:
            self.processes.append(subprocess.Popen(words, cwd=self.directory, stdout=log, stderr=log))

    def _is_ready(self):
        assert all(process.poll() is None for process in self.processes), f"see the logs in {self.directory}"
        try:
            return self._open("/readyz").status == 200
        except OSError:
            return False

    def _open(self, path, body=None, method=None, timeout_s=60):
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"https://{API_HOST}:{API_PORT}{path}", data, headers, method=method)
        return urllib.request.urlopen(request, timeout=timeout_s, context=self.tls)

    def call(self, path, body=None, method=None):
        """Returns the status and the body of the response."""
        try:
            response = self._open(path, body, method)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, json.load(response)

    def watch(self, path):
        """Returns a dictionary of all objects of one kind by their uids, which a thread keeps up to date."""
        objects = {}

        def follow():
            with self._open(f"{path}?watch=true&resourceVersion=0&timeoutSeconds=86400", timeout_s=None) as events:
                for event in map(json.loads, events):
                    uid = event["object"]["metadata"]["uid"]
                    if event["type"] == "DELETED":
                        objects.pop(uid, None)
                    else:
                        objects[uid] = event["object"]

        threading.Thread(target=follow, daemon=True).start()
        return objects

    def expired(self, token):
        """Returns a service account's token as it would be if it had been issued a day ago."""

        def encode(data):
            return base64.urlsafe_b64encode(data).decode().rstrip("=")

        header, claims, _ = token.split(".")
        issued = int(time.time()) - 86400
        claims = json.loads(base64.urlsafe_b64decode(claims + "==")) | {
            "iat": issued,
            "nbf": issued,
            "exp": issued + 600,
        }
        text = f"{header}.{encode(json.dumps(claims).encode())}"
        sign = ["openssl", "dgst", "-sha256", "-sign", self.directory / "accounts.key"]
        return f"{text}.{encode(subprocess.check_output(sign, input=text.encode()))}"

"""The chart under a writing client. No step may lose an acknowledged write, crash a pod or need an operator."""

import base64
import json
import ssl
import urllib.request

from clients.manual.runbook import blocks
from clients.writer import connect
from control_plane import issue_certificate
from installation import CHART, LOGIN, admin, voters, word
from procedures import restore_online


def test_scaling(site):
    site.install("--set replicaCount=1")
    site.settle(1)
    first = site.pods[0]
    for replicas in (3, 5, 3, 5, 1, 3):
        site.scale(replicas)
        site.settle(replicas)
    assert site.pods[0] is first, "scaling restarts no pod"
    site.scale(0)
    site.until("no pods", lambda: not site.pods)
    site.scale(3)
    site.settle(3)


def test_restarts_and_evictions(site):
    site.install()
    site.settle(3)
    assert "Voters: 3. Desired: 3" in site.quorate(1, "status")
    assert "3 servers" in site.quorate(1, "top --once")
    assert "3/3 voters in sync" in site.quorate(1, "members")
    assert "kubectl scale" in site.quorate(1, "members resize 5", code=1)

    old = list(site.pods.values())
    site.run(f"helm upgrade quorate {CHART} --set config.maxSessionTimeout=3000000 --set replicaCount=3")
    site.await_replacement(*old)
    site.settle(3)
    assert "maxSessionTimeout=3000000\n" in word(site.pods[0], "conf")

    leader, *followers = sorted(site.pods.values(), key=lambda pod: "Mode: leader" not in word(pod, "srvr"))

    def evict(pod):
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}}
        return site.kubelet.api.call(f"{pod.path}/eviction", eviction)[0]

    site.until("the eviction of the leader", lambda: evict(leader) == 201)
    assert evict(followers[0]) == 429, "the disruption budget refuses a second eviction"
    site.await_replacement(leader)
    site.settle(3)

    site.lose_volumes(0)
    site.crash(0)
    site.settle(3)

    site.run(f"helm upgrade quorate {CHART} --reuse-values --set replicaCount=5")
    site.settle(5)


def test_two_lost_volumes_and_a_late_pod(site):
    site.install()
    site.settle(3)
    site.kubelet.held |= {"quorate-0", "quorate-1", "quorate-2"}
    site.lose_volumes(0, 1)
    # A write that only the two lost volumes had is beyond any recovery. Every acknowledged one must reach the third
    # pod, so the second pod stops first.
    site.crash(1)
    site.verify()
    site.crash(0, 2)
    site.kubelet.held -= {"quorate-0", "quorate-1"}
    for ordinal in (0, 1):
        site.await_cause(ordinal, "server 3")
    site.holds("no pod serves", lambda: not any("Mode:" in word(pod, "srvr") for pod in site.pods.values()), 30)
    assert "server 3" in site.quorate(0, "status", code=3)
    site.kubelet.held.clear()
    site.await_cause(2, "members resolve /conf/zoo.cfg --keep 3")
    site.follow("kubectl exec quorate-2 -- quorate members resolve /conf/zoo.cfg --keep 3 --yes")
    site.settle(3)


def test_forced_shrinking_names_the_way_back(site):
    site.install()
    site.settle(3)
    site.scale(0)
    site.until("no pods", lambda: not site.pods)
    site.scale(1)
    site.await_cause(0, "Scale back up to 3")
    site.scale(3)
    site.settle(3)


def test_tls_authentication_and_backup(site):
    def store_certificate(name):
        issue_certificate(site.directory, "tls", f"DNS:{name},DNS:*.quorate-members")
        files = " ".join(f"--from-file={site.directory / file}" for file in ("tls.crt", "tls.key", "ca.crt"))
        site.run(f"kubectl create secret generic tls {files} --dry-run=client -o json | kubectl apply -f -")
        return ssl.PEM_cert_to_DER_cert((site.directory / "tls.crt").read_text())

    def presents(certificate, port):
        found = (ssl.get_server_certificate((pod.address, port)) for pod in site.pods.values())
        return all(ssl.PEM_cert_to_DER_cert(text) == certificate for text in found)

    first = store_certificate("first")
    site.run(f"""{LOGIN}
        kubectl create secret generic passwords --from-literal=server-password='other,se$(cret)' \\
            --from-literal=client-password='se$(cret)' --from-literal=quorum-password=third""")
    secret = {"enabled": True, "existingSecret": "passwords"}
    values = {
        "replicaCount": 1,
        "auth": {"client": secret | {"serverUsers": "alice,bob", "clientUser": "bob"}, "quorum": secret},
        "tls": {kind: {"enabled": True, "existingSecret": "tls"} for kind in ("client", "quorum")},
    }
    (site.directory / "values.json").write_text(json.dumps(values))
    site.client_options = {"sasl_options": {"mechanism": "DIGEST-MD5", "username": "alice", "password": "other"}}
    site.install(f"--values {site.directory}/values.json --set tls.client.auth=none")
    site.settle(1)
    site.run(f"helm upgrade quorate {CHART} --reuse-values --set replicaCount=3,backup.enabled=true")
    site.settle(3)
    site.quorate(2, "status")
    site.quorate(2, "members")
    site.quorate(2, "top --once")
    assert site.pods[0].execute("env -u CLIENT_JVMFLAGS -u QUORATE_LOGIN quorate cli ls /".split())[0] == 1
    assert presents(first, 3181)
    assert b"quorate_desired_voters 3" in urllib.request.urlopen(f"http://{site.pods[0].address}:7000/metrics").read()

    renewed = store_certificate("renewed")
    site.until("the renewed certificate", lambda: presents(renewed, 3181))

    site.await_backup()
    code, output = site.backup.execute("quorate backup verify /backup/quorate".split())
    assert code == 0, output
    restore_online(site, '--sasl-users <(echo "$ZOO_CLIENT_USER=$ZOO_CLIENT_PASSWORD")')

    # A pod with another password is not admitted.
    site.run("""kubectl patch secret passwords -p '{"stringData": {"quorum-password": "wrong"}}'""")
    site.scale(4)
    site.until("the pod to wait", lambda: 3 in site.pods and admin(site.pods[3], "membership").get("waiting_for"))
    site.holds("three voters", lambda: voters(site.pods[0]) == [1, 2, 3] and not site.pods[3].is_ready)
    site.await_cause(3, "password")
    site.run("""kubectl patch secret passwords -p '{"stringData": {"quorum-password": "third"}}'""")
    site.crash(3)
    site.settle(4)


def test_secure_from_one_value(site):
    def secret(name):
        data = json.loads(site.run(f"kubectl get secret quorate-secure-{name} -o json"))["data"]
        return {key: base64.b64decode(value) for key, value in data.items()}

    def settle(replicas):
        site.until("the pods", lambda: site.is_rolled_out(replicas))
        site.until("a healthy ensemble", lambda: site.pods[0].execute(["quorate", "status"])[0] == 0)

    install, renew = blocks("kubernetes.md", "Security")
    site.run(install.replace("image.repository=REGISTRY/quorate,", ""))
    settle(3)
    for name, content in secret("client-app").items():
        (site.directory / name).write_bytes(content)
    files = {"ca": "ca.crt", "certfile": "tls.crt", "keyfile": "tls.key"}
    options = {key: str(site.directory / name) for key, name in files.items()} | {"use_ssl": True}
    client = connect(site.context, f"quorate.{site.namespace}.svc.cluster.local:3181", check_hostname=True, **options)
    _, stat = client.create("/app", b"kept", include_data=True)
    assert not word(site.pods[0], "srvr") and "certificate is required" in admin(site.pods[0], "monitor")["error"]

    before = [secret(name) for name in ("ca", "server", "client-app")]
    site.run(f"helm upgrade quorate {CHART} --reuse-values --set replicaCount=4,backup.enabled=true")
    settle(4)
    assert before == [secret(name) for name in ("ca", "server", "client-app")]
    for command in ("members", "top --once", "cli get /app", "may-stop --config /conf/zoo.cfg --wait 30"):
        site.quorate(3, command)
    site.await_backup()
    client.delete("/app")
    site.follow(blocks("kubernetes-recovery.md", "Restore online")[0].replace("14:01", f"{stat.czxid:#x}"))
    client.sync("/app")
    assert client.get("/app")[0] == b"kept"

    site.run(renew)
    renewed = secret("server")["tls.crt"].decode()
    assert secret("ca") == before[0] and renewed != before[1]["tls.crt"].decode()
    site.until("the renewal", lambda: ssl.get_server_certificate((site.pods[0].address, 3888)) == renewed)
    site.crash(1)
    settle(4)
    site.run("kubectl delete secret quorate-secure-ca")
    assert "replicaCount=0" in site.run(f"! helm upgrade quorate {CHART} --reuse-values 2>&1")

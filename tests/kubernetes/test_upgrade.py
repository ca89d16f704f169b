"""Installations of the released chart and of its manifests upgrade, although parts of their objects cannot change."""

from clients.manual.runbook import blocks
from installation import CHART, CHART_RELEASE, LOGIN, ONE_NODE


def test_a_release_upgrades_and_grows_its_volumes(site):
    site.run(f"{LOGIN}; git archive {CHART_RELEASE} packaging | tar -xC {site.directory}")
    values = f"{ONE_NODE} --set backup.enabled=true"
    site.run(f"helm install quorate {site.directory / CHART} {values} --set podAntiAffinityPreset=soft")
    site.settle(3)
    site.await_backup()
    old = list(site.pods.values())
    site.run(f"helm upgrade quorate {CHART} --reuse-values --dry-run=server")
    # The upgrade keeps the storage class and the sharing of nodes. The annotation makes it replace the pods.
    changes = "--set global.storageClass=other,podAnnotations.upgraded=yes"
    assert "may share a node" in site.run(f"helm upgrade quorate {CHART} {values} {changes}")
    site.await_replacement(*old)
    site.settle(3)
    site.await_backup()

    upgraded = site.pods
    site.follow(*blocks("kubernetes.md", "Growing volumes"))
    site.settle(3)
    assert site.pods == upgraded, "no pod restarts"
    sizes = "kubectl get pvc --selector app=quorate -o jsonpath='{.items[*].spec.resources.requests.storage}'"
    assert site.run(sizes).split() == ["20Gi"] * 3


def test_the_manifests_upgrade(site):
    site.run(f"{LOGIN}; git show {CHART_RELEASE}:packaging/kubernetes/{{quorate,backup}}.yaml | kubectl apply -f -")
    site.settle(3)
    old = list(site.pods.values())
    site.run("cat packaging/kubernetes/{quorate,backup}.yaml | kubectl apply -f -")
    # A release changes the image's tag; between releases, the manifests may be equal.
    site.run("kubectl rollout restart statefulset quorate")
    site.await_replacement(*old)
    site.settle(3)
    site.await_backup()
    assert len({pod.spec["nodeName"] for pod in site.pods.values()}) == 3


def test_helm_adopts_the_manifest(site):
    site.run("kubectl apply -f packaging/kubernetes/quorate.yaml")
    site.settle(3)
    values = site.directory / "values.yaml"
    values.write_text("replicaCount: 3\n")
    (commands,) = blocks("kubernetes.md", "Adopting the chart")
    site.run(commands.replace("values.yaml", str(values)))
    site.scale(5)
    site.settle(5)

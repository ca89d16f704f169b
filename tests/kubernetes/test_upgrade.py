"""Installations of the released chart and of its manifests upgrade, although parts of their objects cannot change."""

from clients.manual.runbook import blocks
from installation import CHART, CHART_RELEASE, LOGIN, ONE_NODE


def test_a_release_upgrades_and_grows_its_volumes(site):
    site.run(f"{LOGIN}; git archive {CHART_RELEASE} packaging | tar -xC {site.directory}")
    # The released chart let servers share a node, and ignored the global storage class.
    values = f"{ONE_NODE} --set global.storageClass=other,backup.enabled=true"
    site.run(f"helm install quorate {site.directory / CHART} {values}")
    site.settle(3)
    site.await_backup()
    old = list(site.pods.values())
    site.run(f"helm upgrade quorate {CHART} --reuse-values --dry-run=server")
    assert "may share a node" in site.run(f"helm upgrade quorate {CHART} {values}")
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
    site.await_replacement(*old)
    site.settle(3)
    site.await_backup()
    assert len({pod.spec["nodeName"] for pod in site.pods.values()}) == 3

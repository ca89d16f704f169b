"""Each procedure of docs/kubernetes-recovery.md, with the page's commands, ends in an ensemble that serves."""

import re

from clients.manual.runbook import blocks
from installation import CHART, LOGIN, admin, voters, word
from procedures import PAGE, continue_from, enter_maintenance, leave_maintenance, restore_online


def test_replaced_volume_and_restores(site):
    site.run(LOGIN)
    site.install("--set backup.enabled=true,persistentVolumeClaimRetentionPolicy.whenScaled=Delete")
    site.settle(3)
    site.await_backup()

    claim = "kubectl get pvc data-quorate-1 -o jsonpath='{.spec.volumeName}'"
    pod, volume = site.pods[1], site.run(claim)
    site.follow(*blocks(PAGE, "Replace a volume"))
    site.await_replacement(pod)
    site.settle(3)
    assert site.run(claim) != volume

    restore_online(site)
    site.settle(3)

    site.stop_writer()
    last = site.earlier_writes[-1]
    show = f"quorate restore --from /backup/quorate --path {last.path} --show".split()
    site.until("the backup to have every write", lambda: site.backup.execute(show)[0] == 0)
    enter_maintenance(site)
    assert not any(word(pod, "ruok") for pod in site.pods.values())
    # Pod 2 keeps its volume, with the history that the restore replaces.
    lost = [site.pods[0], site.pods[1]]
    site.lose_volumes(0, 1)
    site.run("kubectl delete pod quorate-0 quorate-1")
    site.await_replacement(*lost)
    site.until("the new pods", lambda: site.is_rolled_out(3))
    extract, restore, redirect = blocks(PAGE, "Restore offline")
    site.follow(extract)
    digests = re.findall(r"digest\W+(\w+)", site.follow(restore))
    assert len(digests) >= 3 and len(set(digests)) == 1, digests
    site.follow(redirect)
    leave_maintenance(site)
    assert site.writer.acknowledged[0].zxid >> 32 > 65536
    site.await_backup()


def test_one_surviving_volume(site):
    site.install("--set replicaCount=1")
    site.settle(1)
    site.run(f"helm upgrade quorate {CHART} --set replicaCount=3")
    site.settle(3)
    site.stop_writer()
    enter_maintenance(site)
    # Pod 1 keeps its copy, which must not become a second ensemble.
    site.follow("kubectl exec quorate-0 -- rm -r /data/version-2 /data/quorate /data/myid")
    continue_from(site, 2)


def test_resolve_without_an_absent_voter(site):
    site.install()
    site.settle(3)
    site.stop_writer()
    site.kubelet.held |= {"quorate-0", "quorate-2"}
    site.lose_volumes(0)
    site.crash(0, 2)
    site.kubelet.held.remove("quorate-0")
    site.await_cause(0, "server 3")
    site.follow(*blocks(PAGE, "Resolve"))
    site.until("a quorum", lambda: site.pods[0].is_ready and site.pods[1].is_ready)
    site.verify()
    site.kubelet.held.clear()
    site.settle(3)


def test_resolve_keeps_a_former_member(site):
    site.run(LOGIN)
    site.install()
    site.settle(3)
    site.stop_writer()
    site.scale(1)
    site.until("one voter", lambda: site.is_rolled_out(1) and voters(site.pods[0]) == [1])
    site.allow_empty_trees()
    site.lose_volumes(0)
    site.crash(0)
    site.until("an empty ensemble", lambda: site.is_rolled_out(1))
    site.scale(3)
    site.until("the advice", lambda: sum("members resolve" in str(admin(p, "ready")) for p in site.pods.values()) == 2)
    compare, resolve = blocks(PAGE, "Resolve")[0].splitlines()
    assert "conflicting histories" in site.follow(f"! {compare} 2>&1")
    site.follow(resolve.replace(" /conf/zoo.cfg", ""))
    site.settle(3)


def move_volumes(site, namespace):
    """Uninstalls the release, and reserves its volumes for the StatefulSet `quorate` in this namespace."""
    site.stop_writer()
    (uninstall,) = blocks("kubernetes.md", "Uninstalling")
    site.follow(re.sub(r"(?<=[ =])quorate\b", site.name, uninstall))
    (reserve,) = blocks(PAGE, "Move to another name or namespace")
    site.follow(reserve.replace("old-quorate", site.name).replace('"default"', f'"{namespace}"'))
    site.name = "quorate"


def test_another_name_and_another_namespace(site):
    site.name = "old-quorate"
    site.run(f"helm install old-quorate {CHART}")
    site.settle(3)

    move_volumes(site, site.namespace)
    site.install("--set maintenance.enabled=true --wait")
    continue_from(site, 1)
    site.run("kubectl delete pvc data-old-quorate-{0,1,2}")

    move_volumes(site, f"{site.namespace}-2")
    site.create_namespace(f"{site.namespace}-2")
    site.install()
    site.settle(3)

"""Between 0.1.0's manifest, released.yaml, and the chart, and between the image's ZOO_SERVERS and QUORATE_JOIN."""

import json
import os
import re

import pytest
from clients.manual.runbook import blocks
from control_plane import sh
from installation import ROOT, admin

RELEASE = "e6cf843c"


@pytest.fixture(scope="module")
def old_image(kubelet):
    """The release's binary and scripts if QUORATE_LATEST_RELEASE names that binary, and otherwise the built image."""
    if binary := os.environ.get("QUORATE_LATEST_RELEASE"):
        layer = kubelet.variants["quorate:old"] = kubelet.directory / "old-image"
        sh(
            f"""install -D {binary} {layer}/usr/local/bin/quorate
            mkdir -p {layer}/usr/local/lib/quorate
            git archive {RELEASE}:packaging/image | tar -xC {layer}/usr/local/lib/quorate""",
            ROOT,
        )
    return "quorate:old"


# Earlier manifests did not enable reconfiguration.
@pytest.mark.parametrize("reconfig", ["true", "false"])
def test_adoption(site, old_image, reconfig):
    edits = f"s/image: quorate/image: {old_image}/; /ZOO_RECONFIG_ENABLED/s/true/{reconfig}/"
    site.run(f"sed '{edits}' tests/kubernetes/released.yaml | kubectl apply -f -")
    site.settle(3)
    old = list(site.pods.values())
    values = site.directory / "values.yaml"
    values.write_text(json.dumps({"replicaCount": 3}))
    apply, own = (block.replace("values.yaml", str(values)) for block in blocks("kubernetes.md", "Adopting the chart"))
    site.run(apply.replace("rollout status", "rollout status --timeout=4m"))
    site.await_replacement(*old)
    site.settle(3)
    adopted = site.pods
    site.run(own)
    site.scale(5)
    site.settle(5)
    assert adopted.items() <= site.pods.items(), "Helm takes over without a restart"


def test_rolling_back_to_the_manifest(site, old_image):
    site.install("--set replicaCount=1")
    site.settle(1)
    site.scale(3)
    site.settle(3)
    joined, manifest = list(site.pods.values()), site.directory / "quorate.yaml"
    site.run(f"sed 's/image: quorate/image: {old_image}/' tests/kubernetes/released.yaml >{manifest}")
    (commands,) = blocks("kubernetes.md", "Rolling back")
    site.run(commands.replace("quorate.yaml", str(manifest)).replace("rollout status", "rollout status --timeout=4m"))
    site.await_replacement(*joined)
    site.settle(3)
    assert not any(admin(pod, "membership").get("desired_voters") for pod in site.pods.values())
    assert site.run("helm list --short") == ""


def test_the_image_adopts_join_and_leaves_it(site):
    def change(variables, joins):
        old = list(site.pods.values())
        site.run(f"kubectl set env statefulset quorate {variables}")
        site.await_replacement(*old)
        site.settle(3)
        assert all(bool(admin(pod, "membership").get("desired_voters")) == joins for pod in site.pods.values())

    # As is usual for the official image, each server calls itself 0.0.0.0, and the members are fixed.
    wildcard = "[[ $ZOO_SERVERS == *participant* ]] || ZOO_SERVERS=${ZOO_SERVERS/$HOSTNAME.quorate-members/0.0.0.0}"
    manifest = (
        (ROOT / "tests/kubernetes/released.yaml").read_text().replace("exec /docker", f"{wildcard}; exec /docker")
    )
    manifest = re.sub(r".*ZOO_(RECONFIG|STANDALONE)_ENABLED.*\n|quorumListenOnAllIPs=true ", "", manifest)
    (site.directory / "quorate.yaml").write_text(manifest)
    site.run(f"kubectl apply -f {site.directory}/quorate.yaml")
    site.settle(3)
    assert "server.1=0.0.0.0:" in site.pods[0].execute(["cat", "/conf/zoo.cfg"])[1]
    change("QUORATE_JOIN=" + ",".join(f"quorate-{n}.quorate-members" for n in range(3)), joins=True)

    bare = "env -u QUORATE_JOIN -u ZOO_SERVERS ZOO_CONF_DIR=/tmp /docker-entrypoint.sh true"
    code, output = site.pods[0].execute(bare.split())
    assert code == 2 and "must not serve alone" in output, output

    lines = site.follow("kubectl exec quorate-0 -- grep ^server /data/quorate/members.cfg")
    settings = "ZOO_STANDALONE_ENABLED=false ZOO_CFG_EXTRA=reconfigEnabled=true"
    change(f"QUORATE_JOIN- ZOO_SERVERS='{lines}' {settings}", joins=False)

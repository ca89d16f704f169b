"""What the chart renders and refuses."""

import json
import re
import subprocess

import pytest
from control_plane import sh
from installation import CHART, CHART_RELEASE, ONE_NODE, ROOT

EVERYTHING = (
    "--set backup.enabled=true,backup.destination=s3://bucket/a,backup.serviceAccountName=b,image.pullSecrets={c}"
    " --set tls.client.enabled=true,tls.client.existingSecret=d,service.disableBaseClientPort=true"
    " --set networkPolicy.allowExternal=false,networkPolicy.extraIngress[0].ports[0].port=8080"
    " --set podAntiAffinityPreset=hard,priorityClassName=e,nodeSelector.f=g,tolerations[0].operator=Exists"
    " --set podLabels.h=i,podAnnotations.j=k,service.annotations.l=m,extraEnvVars[0].name=N,extraVolumes[0].name=o"
    " --set extraVolumeMounts[0].name=o,extraVolumeMounts[0].mountPath=/o,metrics.enabled=false"
    " --set podSecurityContext.runAsUser=null,persistence.enabled=false"
)
# As a user of Bitnami's chart would write them.
BITNAMI = {
    "global": {"imageRegistry": "mirror.example", "imagePullSecrets": ["a"], "defaultStorageClass": "fast"},
    "nameOverride": "zookeeper",
    "image": {"registry": "docker.io", "repository": "team/quorate", "pullSecrets": [{"name": "b"}]},
    "commonLabels": {"team": "data"},
    "commonAnnotations": {"owner": "data"},
    "podLabels": {"app.kubernetes.io/component": "zookeeper"},
    "tickTime": 3000,
    "maxClientCnxns": 0,
    "maxSessionTimeout": 3000000,
    "autopurge": {"purgeInterval": 0, "snapRetainCount": 5},
    "extraEnvVars": [{"name": "ZOO_RECONFIG_ENABLED", "value": "yes"}],
    "extraEnvVarsCM": "c",
    "serviceAccount": {"name": "d", "annotations": {"role": "e"}, "automountServiceAccountToken": False},
    "livenessProbe": {"enabled": False},
    "readinessProbe": {"enabled": True, "initialDelaySeconds": 5, "periodSeconds": 10},
    "startupProbe": {"enabled": True, "failureThreshold": 15},
    "podSecurityContext": {"enabled": True, "fsGroup": 1001},
    "containerSecurityContext": {"enabled": True, "readOnlyRootFilesystem": False},
    "affinity": {"podAffinity": {}},
    "hostAliases": [{"ip": "10.0.0.1", "hostnames": ["f"]}],
    "updateStrategy": {"type": "OnDelete"},
    "initContainers": [{"name": "g", "image": "{{ .Release.Name }}"}],
    "sidecars": [{"name": "h", "image": "h"}],
    "extraDeploy": [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "{{ .Release.Name }}-i"}}],
    "persistence": {"annotations": {"j": "k"}, "selector": {"matchLabels": {"l": "m"}}},
    "persistentVolumeClaimRetentionPolicy": {"enabled": True, "whenScaled": "Delete"},
    "pdb": {"minAvailable": "60%"},
    "service": {"type": "NodePort", "ports": {"client": 2182}, "nodePorts": {"client": "30181"}},
    "backup": {"enabled": True, "podLabels": {"n": "o"}, "persistence": {"storageClass": "-"}},
}


def render(options, chart=CHART):
    """Returns the chart's objects by their kinds and names."""
    as_json = """kubectl patch --local -f - --type merge -p '{}' -o jsonpath='{@}{"\\n"}'"""
    objects = map(json.loads, sh(f"helm template zk {chart} {options} | {as_json}", ROOT).splitlines())
    return {(found["kind"], found["metadata"]["name"]): found for found in objects}


def stateful_set(options):
    return render(options)["StatefulSet", "zk-quorate"]["spec"]


def test_the_plain_manifests_are_generated(tmp_path):
    sh(
        f"./generate {tmp_path}; find {tmp_path} -type f -printf '%P\\n' | xargs -I% diff {tmp_path}/% %",
        ROOT / CHART / "..",
    )


def test_a_copy_renders_with_the_values_of_the_released_chart(tmp_path):
    """`helm upgrade --reuse-values` gives the templates no newer defaults."""
    sh(f"cp -a {CHART} {tmp_path}; git show {CHART_RELEASE}:{CHART}/values.yaml >{tmp_path}/chart/values.yaml", ROOT)
    monitoring = "--set metrics.serviceMonitor.enabled=true,metrics.prometheusRule.enabled=true"
    for options in (f"--set backup.enabled=true {monitoring}", EVERYTHING):
        assert render(options, tmp_path / "chart") == render(options)


def test_values_of_bitnami_take_effect(site):
    values = site.directory / "values.json"
    values.write_text(json.dumps(BITNAMI))
    site.run(f"helm template zk {CHART} -f {values} | kubectl apply --dry-run=server --validate=strict -f -")
    objects = render(f"-f {values}")
    assert objects.pop(("ConfigMap", "zk-i"))
    servers, backup = (
        objects["StatefulSet", "zk-zookeeper"]["spec"],
        objects["Deployment", "zk-zookeeper-backup"]["spec"],
    )
    for metadata in (found["metadata"] for found in [*objects.values(), servers["template"], backup["template"]]):
        assert metadata["labels"].items() >= {"team": "data", "app.kubernetes.io/instance": "zk"}.items()
        assert metadata["annotations"]["owner"] == "data"
    assert servers["template"]["metadata"]["labels"]["app.kubernetes.io/component"] == "zookeeper"
    assert backup["template"]["metadata"]["labels"]["n"] == "o"

    pod = servers["template"]["spec"]
    server, sidecar = pod["containers"]
    assert re.fullmatch(r"mirror.example/team/quorate:[\d.]+", server["image"])
    assert (pod["imagePullSecrets"], pod["initContainers"][0]["image"]) == ([{"name": "a"}, {"name": "b"}], "zk")
    assert (sidecar["name"], server["envFrom"]) == ("h", [{"configMapRef": {"name": "c"}}])
    variables = {variable["name"]: variable.get("value") for variable in server["env"]}
    assert len(variables) == len(server["env"]), "server-side apply refuses a variable that is listed twice"
    names = "TICK_TIME MAX_CLIENT_CNXNS MAX_SESSION_TIMEOUT AUTOPURGE_PURGEINTERVAL AUTOPURGE_SNAPRETAINCOUNT".split()
    assert [variables[f"ZOO_{name}"] for name in names] == ["3000", "0", "3000000", "0", "5"]
    assert "livenessProbe" not in server and server["startupProbe"]["failureThreshold"] == 15
    assert server["readinessProbe"].items() >= {"periodSeconds": 10, "failureThreshold": 2}.items()
    assert server["securityContext"]["readOnlyRootFilesystem"] is False
    assert pod["serviceAccountName"] == objects["RoleBinding", "zk-zookeeper"]["subjects"][0]["name"] == "d"
    assert objects["ServiceAccount", "d"]["metadata"]["annotations"]["role"] == "e"
    assert "requiredDuringSchedulingIgnoredDuringExecution" in pod["affinity"]["podAntiAffinity"]

    (claim,) = servers["volumeClaimTemplates"]
    assert (claim["metadata"], claim["spec"]["storageClassName"]) == (
        {"name": "data", "annotations": {"j": "k"}},
        "fast",
    )
    assert objects["PersistentVolumeClaim", "zk-zookeeper-backup"]["spec"]["storageClassName"] == ""
    assert servers["persistentVolumeClaimRetentionPolicy"] == {"whenDeleted": "Retain", "whenScaled": "Delete"}
    assert objects["PodDisruptionBudget", "zk-zookeeper"]["spec"]["minAvailable"] == "60%"
    assert objects["Service", "zk-zookeeper"]["spec"]["ports"][0].items() >= {"port": 2182, "nodePort": 30181}.items()


def test_size_zero_keeps_the_claims():
    spec = stateful_set("--set replicaCount=0,persistentVolumeClaimRetentionPolicy.whenScaled=Delete")
    assert spec["persistentVolumeClaimRetentionPolicy"]["whenScaled"] == "Retain"


def test_one_server_takes_an_existing_claim():
    spec = stateful_set("--set replicaCount=1,persistence.existingClaim=a")
    assert {"name": "data", "persistentVolumeClaim": {"claimName": "a"}} in spec["template"]["spec"]["volumes"]
    assert "volumeClaimTemplates" not in spec


def test_a_global_registry_replaces_that_of_the_repository():
    spec = stateful_set("--set global.imageRegistry=mirror.example,image.repository=own.example:5000/a/b,image.tag=c")
    assert spec["template"]["spec"]["containers"][0]["image"] == "mirror.example/a/b:c"


def test_servers_share_a_node_only_if_that_is_accepted(site):
    site.install(f"--set replicaCount=2 {ONE_NODE}")
    reasons = "kubectl get pods -o jsonpath='{.items[*].status.conditions[*].message}'"
    site.until("a pod without a node", lambda: "anti-affinity" in site.run(reasons))
    assert site.run("kubectl get pods -o jsonpath='{.items[*].spec.nodeName}'").split() == ["node-0"]
    site.run(f"helm upgrade quorate {CHART} --reuse-values --set podAntiAffinityPreset=soft,replicaCount=0")
    site.run("kubectl wait --for=delete pod --all --timeout=3m")
    site.run(f"helm upgrade quorate {CHART} --reuse-values --set replicaCount=2")
    site.settle(2)


def test_the_chart_has_the_version_of_the_binary():
    version = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]
    assert f"\nappVersion: {version}\n" in sh(f"helm lint --strict {CHART} >&2; helm show chart {CHART}", ROOT)


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("replicas=3", "replicas"),
        ("replicaCount=16", "replicaCount"),
        ("persistence.size=10", "size"),
        ("tls.quorum.enabled=true", "existingSecret"),
        ("secure.enabled=true,tls.quorum.enabled=true,tls.quorum.existingSecret=a", "its own certificates"),
        ("secure.clients={A_b}", "clients"),
        ("auth.client.enabled=true", "serverUsers"),
        ("config.dataDir=/tmp", "dataDir"),
        ("podLabels.app=other", "app"),
        ("commonLabels.app=other", "app"),
        ("heapSize=1024", "heapSize"),
        ("persistence.existingClaim=a", "at most one replica"),
        ("maintenance.enabled=true,persistence.enabled=false", "needs persistence.enabled"),
        ("backup.destination=/data", "destination"),
        ("service.disableBaseClientPort=true", "tls.client.enabled"),
        ("metrics.enabled=false,metrics.serviceMonitor.enabled=true", "needs metrics.enabled"),
        (f"fullnameOverride={'a' * 53}", "at most 52"),
    ],
)
def test_a_bad_value_is_named(value, message):
    done = subprocess.run(["helm", "template", CHART, "--set", value], cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 1 and message in done.stderr.partition("Error")[2], done.stderr


def test_the_api_server_accepts_the_options(site):
    site.run(f"helm template zk {CHART} {EVERYTHING} | kubectl apply --dry-run=server --validate=strict -f -")


def test_monitoring_has_the_alerts(site):
    options = (
        "--set metrics.serviceMonitor.enabled=true,metrics.prometheusRule.enabled=true -s templates/monitoring.yaml"
    )
    output = site.run(
        f"helm template quorate {CHART} {options} | kubectl label --local -f - -o jsonpath='{{@}}{{\"\\n\"}}' a=b"
    )
    rules, monitor = sorted(map(json.loads, output.splitlines()), key=lambda found: found["kind"])
    assert monitor["spec"]["endpoints"][0]["port"] == "metrics"
    alerts = [rule["alert"] for group in rules["spec"]["groups"] for rule in group["rules"]]
    assert alerts == re.findall(r"- alert: (\w+)", (ROOT / "packaging/monitoring/alerts.yml").read_text())


def test_settings_arrive_as_text(site):
    text = r"a $(HOSTNAME) \n $$ 'b' {{c}}"
    config = {"connection_throttle_drop_increase": 0.02, "ensembleAuthName": text, "snapCount": 2000000}
    (site.directory / "values.json").write_text(json.dumps({"config": config}))
    site.install(f"--set replicaCount=1 --values {site.directory}/values.json")
    site.settle(1)
    lines = site.pods[0].execute(["cat", "/conf/zoo.cfg"])[1].splitlines()
    assert lines[-2:] == ["ensembleAuthName=" + text.replace("\\", "\\\\"), "snapCount=2000000"]
    assert {"connection_throttle_drop_increase=0.02", "standaloneEnabled=false", "reconfigEnabled=true"} <= set(lines)

"""SolrCloud with two nodes, which keep their configuration, their leaders and the overseer's queues in the ensemble."""

import json
import urllib.parse
import urllib.request
from typing import Any

from kazoo.client import KazooClient

from ..ensemble import Ensemble, free_port
from ..harness import Context, check, equal, test
from . import faults
from .jvm import PATIENCE_S, Driver, Jvm, wait
from .process import Process
from .records import Records

ARTIFACTS = ("org.apache.solr:solr-core:9.10.1", "org.apache.solr:solr-test-framework:9.10.1")
LIMIT_S = 3000

# Solr has two ways to store the states of replicas: in one znode, or as the names of its children.
COLLECTIONS = {"plain": {"numShards": 2}, "perreplica": {"numShards": 1, "perReplicaState": "true"}}

SOLR_XML = """<solr>
  <solrcloud>
    <str name="host">127.0.0.1</str>
    <int name="hostPort">${hostPort}</int>
    <str name="hostContext">solr</str>
    <str name="zkHost">${zkHost}</str>
    <int name="zkClientTimeout">30000</int>
  </solrcloud>
  <metrics enabled="false"/>
</solr>
"""
CONFIG_SET = {
    "solrconfig.xml": """<config>
  <luceneMatchVersion>9.12</luceneMatchVersion>
  <schemaFactory class="ClassicIndexSchemaFactory"/>
  <updateHandler class="solr.DirectUpdateHandler2"><updateLog/></updateHandler>
  <requestHandler name="/select" class="solr.SearchHandler"/>
</config>
""",
    "schema.xml": """<schema name="records" version="1.7">
  <fieldType name="string" class="solr.StrField"/>
  <fieldType name="long" class="solr.LongPointField"/>
  <field name="id" type="string" required="true"/>
  <field name="_version_" type="long" indexed="false" stored="false"/>
  <uniqueKey>id</uniqueKey>
</schema>
""",
}


def get(node: str, path: str, **parameters: object) -> dict[str, Any]:
    """Sends a request to a node, which is named as in the cluster's state: `127.0.0.1:PORT_solr`."""
    url = f"http://{node.replace('_', '/')}/{path}?{urllib.parse.urlencode(parameters)}"
    with urllib.request.urlopen(url, timeout=PATIENCE_S) as response:
        return json.load(response)


def upload_config_set(servers: Ensemble) -> None:
    """Creates the chroot and the configuration of the collections."""
    zk = KazooClient(servers.hosts, timeout=60.0)
    zk.start(PATIENCE_S)
    try:
        for name, text in CONFIG_SET.items():
            zk.create(f"/solr/configs/records/{name}", text.encode(), makepath=True)
    finally:
        zk.stop()
        zk.close()


class Cloud:
    """Two nodes with one replica of every shard each, under a load of new documents."""

    def __init__(self, context: Context) -> None:
        self.context = context
        jvm = Jvm.from_maven(context, "solr", *ARTIFACTS, options=["-Dlog4j2.level=INFO"])
        jvm.compile("Records.java", "SolrDriver.java", "SolrNode.java")
        self.servers = faults.start_ensemble(context)
        upload_config_set(self.servers)
        self.nodes = dict(self._start(jvm, number) for number in (1, 2))
        driver = Driver(jvm, "SolrDriver", self.servers.hosts, *COLLECTIONS, options=["-Dlog4j2.level=WARN"])
        wait("both nodes to be live", self._shards_ready, self.nodes.values())
        for name, layout in COLLECTIONS.items():
            common = {"collection.configName": "records", "replicationFactor": 2}
            self._admin("CREATE", name=name, **common, **layout)
        self._records = Records(context, driver)
        self.healthy("the start")

    def _start(self, jvm: Jvm, number: int) -> tuple[str, Process]:
        home, port = self.context.directory / f"node{number}", free_port()
        home.mkdir()
        (home / "solr.xml").write_text(SOLR_XML)
        options = [f"-DzkHost={self.servers.hosts}/solr", f"-Dsolr.install.dir={home}", f"-Dsolr.log.dir={home}"]
        process = jvm.start(f"node {number}", "SolrNode", home, port, heap_mb=384, options=options)
        return f"127.0.0.1:{port}_solr", process

    def _admin(self, action: str, **parameters: object) -> dict[str, Any]:
        return get(next(iter(self.nodes)), "admin/collections", action=action, **parameters)

    def _shards_ready(self) -> bool:
        """Whether exactly the running nodes are live, and every shard has one leader and an active replica on each."""
        try:
            cluster = self._admin("CLUSTERSTATUS")["cluster"]
        except OSError:
            return False
        for collection in cluster["collections"].values():
            for shard in collection["shards"].values():
                replicas = [replica for replica in shard["replicas"].values() if replica["state"] == "active"]
                leaders = [replica for replica in replicas if replica.get("leader") == "true"]
                if sorted(replica["node_name"] for replica in replicas) != sorted(self.nodes) or len(leaders) != 1:
                    return False
        return sorted(cluster["live_nodes"]) == sorted(self.nodes)

    def overseer(self) -> str:
        """Returns the overseer, which answers this request through its queue in the ensemble."""

        def probe() -> str | None:
            try:
                return self._admin("OVERSEERSTATUS")["leader"]
            except OSError:
                return None

        return wait("the overseer to answer", probe, self.nodes.values())

    def _check_leaders(self, step: str) -> None:
        """Asks the cores themselves, because the cluster's state cannot show two leaders of a shard."""
        leaders: dict[tuple[str, str], int] = {}
        for node in self.nodes:
            for name, core in get(node, "admin/cores", indexInfo="false")["status"].items():
                shard = core["cloud"]["collection"], core["cloud"]["shard"]
                leaders[shard] = leaders.get(shard, 0) + (get(node, "leads", core=name)["leader"] is True)
        shards = sum(int(layout["numShards"]) for layout in COLLECTIONS.values())
        equal(list(leaders.values()), [1] * shards, f"the number of leaders of {list(leaders)} ({step})")

    def healthy(self, step: str) -> None:
        """Checks the overseer and the shards' leaders, and that every replica has every document."""
        self._records.progress(step, self.nodes.values())
        wait(f"all replicas to be active ({step})", self._shards_ready, self.nodes.values())
        self._records.verify(step, self.nodes.values())
        self._check_leaders(step)
        check(self.overseer() in self.nodes, f"the overseer is not a running node ({step})")

    def lose_overseer(self) -> None:
        """Kills the overseer's node, and starts it again once the other one has taken over."""
        name = self.overseer()
        victim = self.nodes.pop(name)
        victim.kill9()
        self.context.say(f"killed {victim}, the overseer")
        self.healthy(f"killed {victim}")
        victim.start()
        self.nodes[name] = victim
        self.context.say(f"started {victim}")
        self.healthy(f"started {victim}")


@test("products.solr", LIMIT_S, on_request=True)
def failures(context: Context) -> None:
    """each shard has one leader and no document is lost through ensemble failures and the death of each node"""
    cloud = Cloud(context)
    overseer = cloud.overseer()
    faults.ensemble_faults(cloud.servers, cloud.healthy)
    equal(cloud.overseer(), overseer, "the overseer after the failures of the ensemble")
    cloud.lose_overseer()
    # By now the other node is the overseer and the leader of every shard.
    cloud.lose_overseer()
    # The page of Solr's console about the ensemble parses `ruok`, `mntr`, `conf` and /zookeeper/config.
    status = get(cloud.overseer(), "admin/zookeeper/status")["zkStatus"]
    summary = status["status"], status["mode"], status["ensembleSize"], status.get("errors", [])
    equal(summary, ("green", "ensemble", 3, []), "the ensemble's status in Solr")

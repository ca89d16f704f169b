package quorate.test;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.lang.reflect.Constructor;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.test.FailedServerStartException;
import org.apache.curator.test.InstanceSpec;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.client.FourLetterWordMain;
import org.junit.jupiter.api.Test;

class CuratorReplacementsTest extends Harness {
    private static String send(int port, String word) throws Exception {
        return FourLetterWordMain.send4LetterWord("127.0.0.1", port, word);
    }

    @Test
    void everyConstructorOfCuratorExists() throws Exception {
        for (Class<?> replacement : new Class<?>[] {TestingServer.class, TestingCluster.class}) {
            for (Constructor<?> original : replacement.getSuperclass().getConstructors()) {
                assertNotNull(replacement.getConstructor(original.getParameterTypes()));
            }
        }
    }

    @Test
    void aServerKeepsItsPortAndDataUntilItIsClosed() throws Exception {
        org.apache.curator.test.TestingServer server = new TestingServer();
        try (server; CuratorFramework client = connect(server.getConnectString())) {
            assertContains(send(server.getPort(), "envi"), "quorate.version=");
            client.create().forPath("/kept");
            server.stop();
            assertThrows(IOException.class, () -> send(server.getPort(), "ruok"));
            server.restart();
            assertNotNull(client.checkExists().forPath("/kept"));
        }
        assertFalse(server.getTempDirectory().exists());
        assertThrows(IllegalStateException.class, server::restart);
    }

    @Test
    void specsAndSystemPropertiesConfigureTheServer() throws Exception {
        InstanceSpec spec = new InstanceSpec(null, 0, -1, -1, true, -1, 700, -1, Map.of("maxSessionTimeout", 9000));
        try (TestingServer server = withProperty("zookeeper.extendedTypesEnabled", true,
                () -> new TestingServer(spec, true)); CuratorFramework client = connect(server.getConnectString())) {
            assertContains(send(server.getPort(), "conf"), "tickTime=700", "maxSessionTimeout=9000");
            client.create().withTtl(60_000).withMode(CreateMode.PERSISTENT_WITH_TTL).forPath("/ttl");
        }
    }

    @Test
    void anotherServerOnThePortIsNotTakenForTheNewOne() throws Exception {
        try (TestingServer first = new TestingServer();
                TestingServer second = new TestingServer(first.getPort(), false)) {
            String message = assertThrows(FailedServerStartException.class, second::start).getMessage();
            assertContains(message, "no server started on port " + first.getPort(), "in use");
        }
    }

    @Test
    void noPortIsChosenTwice() throws Exception {
        Set<Integer> ports = new HashSet<>();
        try (TestingCluster cluster = new TestingCluster(100)) {
            for (InstanceSpec spec : cluster.getInstances()) {
                ports.addAll(List.of(spec.getPort(), spec.getQuorumPort(), spec.getElectionPort()));
                assertTrue(spec.getDataDirectory().delete());
            }
        }
        assertEquals(300, ports.size());
    }

    @Test
    void allMembersServeAfterTheStart() throws Exception {
        try (TestingCluster cluster = new TestingCluster(3)) {
            cluster.start();
            for (InstanceSpec member : cluster.getInstances()) {
                assertContains(send(member.getPort(), "srvr"), "Mode: ");
            }
        }
    }

    @Test
    void aClientFailsOverWhenItsServerIsKilled() throws Exception {
        try (TestingCluster cluster = new TestingCluster(3);
                CuratorFramework client = connect(cluster.getConnectString())) {
            cluster.start();
            client.create().orSetData().forPath("/kept");
            InstanceSpec killed = cluster.findConnectionInstance(client.getZookeeperClient().getZooKeeper());
            assertTrue(cluster.killServer(killed));
            client.setData().forPath("/kept");
            assertNotEquals(killed, cluster.findConnectionInstance(client.getZookeeperClient().getZooKeeper()));

            assertTrue(cluster.restartServer(killed));
            await("the server to serve", () -> send(killed.getPort(), "srvr").contains("Mode: "));
            assertEquals(3, cluster.getServers().size());
            assertFalse(cluster.killServer(new InstanceSpec(killed.getDataDirectory(), 1, 1, 1, false, 9)));
        }
    }
}

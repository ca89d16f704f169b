package quorate.test;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.platform.engine.discovery.DiscoverySelectors.selectMethod;

import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.test.InstanceSpec;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestMethodOrder;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.TestInstancePostProcessor;

/** Tests in Curator's usual style get the faults through the kit's servers. */
class ExistingTestsTest extends Harness {
    private static void countOnce(CuratorFramework client) throws Exception {
        DistributedAtomicLong counter = new DistributedAtomicLong(client, "/n", new RetryForever(100));
        counter.increment();
        assertEquals(1, counter.get().postValue());
    }

    static class ServerOfEachTest {
        private TestingServer server;

        @BeforeEach
        void start() throws Exception {
            server = new TestingServer();
        }

        @AfterEach
        void stop() throws Exception {
            if (server != null) {
                server.close();
            }
        }

        @FaultSearch
        void counts() throws Exception {
            try (CuratorFramework client = connect(server.getConnectString())) {
                countOnce(client);
            }
        }
    }

    @Test
    void aServerOfTheTestGetsTheFaults() {
        run(ServerOfEachTest.class).assertFailed("fails under 1 fault");
    }

    @FaultSearch
    @TestMethodOrder(MethodOrderer.MethodName.class)
    static class StaticServer {
        private static TestingServer server;
        private static CuratorFramework client;

        @BeforeAll
        static void start() throws Exception {
            server = new TestingServer();
            client = connect(server.getConnectString());
        }

        @Test
        void counts() throws Exception {
            countOnce(client);
        }

        @Test
        void reads() throws Exception {
            assertNotNull(client.checkExists().forPath("/"));
        }

        @Test
        void sets() throws Exception {
            client.setData().forPath("/");
        }
    }

    @Test
    void aClassIsSearchedAsItIs() throws Exception {
        Results results = run(StaticServer.class);
        assertEquals(List.of("counts() FAILED", "reads() ABORTED", "sets() SUCCESSFUL"), results.lines);
        assertContains(results.errors.get(0).getMessage(), "fails under 1 fault (lost reply to write 1)");
        assertContains(results.errors.get(0).getCause().getMessage(), "expected: <1> but was: <2>", "countOnce");

        Path file = Path.of("quorate-failures", StaticServer.class.getCanonicalName() + ".counts.json");
        withProperty("quorate.replay", file, () -> run(selectMethod(StaticServer.class, "counts")))
                .assertFailed("expected: <1> but was: <2>");
    }

    @FaultSearch
    static class WithoutTheImport {
        @Test
        void test() {}
    }

    @Test
    void aClassThatNoFaultMeetsDoesNotPass() {
        run(WithoutTheImport.class).assertFailed("no fault met any test of the class");
    }

    @FaultSearch
    @ExtendWith(Assumption.Injector.class)
    static class Assumption {
        private static boolean isSetUp;

        /** Like Spring's extension, it needs the class to be set up. */
        static class Injector implements TestInstancePostProcessor {
            @Override
            public void postProcessTestInstance(Object instance, ExtensionContext context) {
                assertEquals(true, isSetUp);
            }
        }

        @BeforeAll
        static void setUp() {
            isSetUp = true;
        }

        @Test
        void assumes() throws Exception {
            try (TestingServer server = new TestingServer();
                    CuratorFramework client = connect(server.getConnectString())) {
                client.setData().forPath("/");
                Assumptions.assumeTrue(false);
            }
        }
    }

    @Test
    void aFailedAssumptionSkipsTheTest() {
        assertEquals(List.of("assumes() ABORTED"), run(Assumption.class).lines);
    }

    @WithQuorate(servers = 1)
    static class TwoServers {
        @Test
        void test() throws Exception {
            for (int i = 0; i < 2; i++) {
                try (TestingServer server = new TestingServer();
                        CuratorFramework client = connect(server.getConnectString())) {
                    client.create().forPath("/a");
                }
            }
        }
    }

    @Test
    void aNewServerStartsEmpty() {
        run(TwoServers.class).assertPassed();
    }

    @WithQuorate
    static class Stopped {
        @Test
        void test(Ensemble ensemble) throws Exception {
            try (TestingServer server = new TestingServer();
                    CuratorFramework client = connect(server.getConnectString())) {
                client.create().forPath("/a");
                server.stop();
                assertFalse(ensemble.fault("status").contains("follower"));
                server.restart();
                assertNotNull(client.checkExists().forPath("/a"));
            }
        }
    }

    @Test
    void aStoppedServerLeavesNoOtherToConnectTo() {
        run(Stopped.class).assertPassed();
    }

    @WithQuorate(perClass = true)
    @TestMethodOrder(MethodOrderer.MethodName.class)
    static class OneEnsemble {
        private static TestingCluster cluster;
        private static CuratorFramework client;

        @BeforeAll
        static void start() throws Exception {
            cluster = new TestingCluster(3);
            cluster.start();
            client = connect(cluster.getConnectString());
        }

        @AfterAll
        static void stop() throws Exception {
            client.close();
            cluster.close();
        }

        @Test
        void first(Ensemble ensemble) throws Exception {
            ensemble.fault("drop-reply op=create");
            assertThrows(Exception.class, () -> client.create().forPath("/a"));
        }

        @Test
        void second(Ensemble ensemble) throws Exception {
            InstanceSpec last = List.copyOf(cluster.getInstances()).get(2);
            cluster.killServer(last);
            assertThrows(IllegalStateException.class, () -> ensemble.fault("pause 3"));
            cluster.restartServer(last);
            assertFalse(ensemble.fault("wait").isEmpty());
            assertNotNull(client.checkExists().forPath("/a"));
        }
    }

    @Test
    void anEnsembleCanLiveForAClass() {
        run(OneEnsemble.class).assertPassed();
    }

    @WithQuorate(servers = 1)
    static class OtherServers {
        @Test
        void size() throws Exception {
            try (TestingCluster cluster = new TestingCluster(3)) {
                assertContains(assertThrows(Exception.class, cluster::start).getMessage(), "servers = 3");
            }
        }

        @Test
        void setting() {
            InstanceSpec spec = new InstanceSpec(null, -1, -1, -1, true, -1, -1, -1, Map.of("maxSessionTimeout", "9"));
            Exception error = assertThrows(Exception.class, () -> new TestingServer(spec, true));
            assertContains(error.getMessage(), "settings = \"maxSessionTimeout=9\"");
        }
    }

    @Test
    void aServerThatTheEnsembleCannotStandForIsRefused() {
        run(OtherServers.class).assertPassed();
    }
}

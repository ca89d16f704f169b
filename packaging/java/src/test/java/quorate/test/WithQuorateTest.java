package quorate.test;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.KeeperException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class WithQuorateTest extends Harness {
    private static final String SCENARIO = "lost-reply.json";

    @WithQuorate
    static class FailoverTest {
        @Test
        void survivesTheLeader(Ensemble ensemble) throws Exception {
            try (var client = CuratorFrameworkFactory.newClient(ensemble.connectString(), new RetryForever(100))) {
                client.start();
                client.create().forPath("/config");
                ensemble.fault("kill leader");
                assertNotNull(client.checkExists().forPath("/config"));
            }
        }
    }

    @Test
    void theManualsExamplePasses() {
        run(FailoverTest.class).assertPassed();
    }

    @WithQuorate(servers = 1, settings = "maxSessionTimeout=7000")
    static class Lifecycle {
        private CuratorFramework client;
        private Thread thread;

        @BeforeEach
        void open(Ensemble ensemble) {
            client = connect(ensemble.connectString());
            thread = Thread.currentThread();
        }

        @AfterEach
        void close() {
            client.close();
            assertSame(thread, Thread.currentThread());
        }

        @ParameterizedTest
        @ValueSource(ints = {1, 2})
        void startsEmpty(int round, Ensemble ensemble) throws Exception {
            client.create().forPath("/once");
            assertEquals(1, ensemble.connectString().split(",").length);
            assertEquals(7000, client.getZookeeperClient().getZooKeeper().getSessionTimeout());
        }

        @Test
        @WithQuorate(servers = 2)
        void theMethodOverrides(Ensemble ensemble) {
            assertEquals(2, ensemble.connectString().split(",").length);
        }

        @Test
        void losesAReply(Ensemble ensemble) {
            ensemble.fault("drop-reply", "op=create", "path=/a b");
            assertThrows(KeeperException.NodeExistsException.class, () -> client.create().forPath("/a b"));
        }

        @Nested
        class Inner {
            @Test
            void refusesBadFaults(Ensemble ensemble) {
                assertContains(refusal(ensemble, "explode"), "unknown command", "drop-reply");
                assertContains(refusal(ensemble, "kill 2"), "no server 2");
                assertContains(refusal(ensemble, "--servers=1"), "expected a command");
                assertContains(refusal(ensemble), "expected a command");
            }

            private String refusal(Ensemble ensemble, String... command) {
                return assertThrows(IllegalStateException.class, () -> ensemble.fault(command)).getMessage();
            }
        }
    }

    @Test
    void eachTestGetsItsOwnConfiguredEnsemble() {
        Results results = run(Lifecycle.class);
        results.assertPassed();
        assertEquals(5, results.lines.size());
    }

    @WithQuorate(scenario = SCENARIO)
    static class Met {
        @Test
        void test(Ensemble ensemble) {
            try (CuratorFramework client = connect(ensemble.connectString())) {
                assertThrows(KeeperException.NodeExistsException.class, () -> client.create().forPath("/a"));
            }
        }
    }

    @WithQuorate(scenario = SCENARIO)
    static class NeverConnects {
        @Test
        void test() {}
    }

    private static void writeScenario(String more) throws Exception {
        Files.writeString(Path.of(SCENARIO), ("{'schema': 'quorate-scenario/2', 'name': 'lost-reply', "
                + "'topology': {'servers': 1}, 'timing': {'tick': '500ms'}, 'faults': [{'at': "
                + "{'request': 'write', 'n': 1}, 'do': 'drop-reply', 'client': 'sender'}], " + more + "}")
                .replace('\'', '"'));
    }

    @Test
    void aScenarioMustMeetTheTest() throws Exception {
        writeScenario("'duration': '300s'");
        run(Met.class).assertPassed();
        run(NeverConnects.class).assertFailed("at least 1 of the faults to meet the application");
    }

    @Test
    void anUnmetExpectationFailsTheTest() throws Exception {
        writeScenario("'duration': '500ms', 'expect': {'sessions_expired': 3}");
        run(NeverConnects.class).assertFailed("expect.sessions_expired");
    }

    @WithQuorate
    static class InConstructor {
        InConstructor(Ensemble ensemble) {}

        @Test
        void test() {}
    }

    @Test
    void aConstructorGetsNoEnsemble() {
        Results results = run(InConstructor.class);
        results.assertFailed("each test has its own Ensemble");
        assertEquals(List.of("test() FAILED"), results.lines);
    }
}

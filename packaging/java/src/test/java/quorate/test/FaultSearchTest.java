package quorate.test;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;
import static org.junit.jupiter.api.Assumptions.assumeTrue;
import static org.junit.platform.engine.discovery.DiscoverySelectors.selectUniqueId;

import com.google.gson.JsonArray;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.Parameter;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.ValueSource;
import org.junit.platform.engine.DiscoverySelector;

class FaultSearchTest extends Harness {
    /** The connect strings of the runs so far. */
    private static final List<String> RUNS = new ArrayList<>();

    @BeforeEach
    void forgetRuns() {
        RUNS.clear();
    }

    private static Path savedFile(Class<?> tests, String method) {
        return Path.of("quorate-failures", tests.getCanonicalName() + "." + method + ".json").toAbsolutePath();
    }

    private static Results search(Class<?> tests, String method) throws Exception {
        Files.deleteIfExists(savedFile(tests, method));
        return run(tests);
    }

    private static void assertSavedOneLostReply(Path file) throws Exception {
        JsonArray faults = Dev.parse(Files.readString(file)).getAsJsonArray("faults");
        assertEquals(1, faults.size());
        assertEquals("drop-reply", faults.get(0).getAsJsonObject().get("do").getAsString());
    }

    private static void assertNotBlamed(Class<?> tests, String... parts) throws Exception {
        Results results = search(tests, "test");
        results.assertFailed(parts);
        assertEquals("verdict FAILED", results.lines.get(results.lines.size() - 1));
        assertFalse(Files.exists(savedFile(tests, "test")));
    }

    /** Makes one write that is safe to repeat, and returns the number of the run. */
    private static int write(Ensemble ensemble) throws Exception {
        RUNS.add(ensemble.connectString());
        try (CuratorFramework client = connect(ensemble.connectString())) {
            client.setData().forPath("/");
        }
        return RUNS.size();
    }

    static class CounterTest {
        @FaultSearch
        void countsOnce(Ensemble ensemble) throws Exception {
            try (var client = CuratorFrameworkFactory.newClient(ensemble.connectString(), new RetryForever(100))) {
                client.start();
                var counter = new DistributedAtomicLong(client, "/n", new RetryForever(100));
                counter.increment();
                counter.increment();
                assertEquals(2, counter.get().postValue());
            }
        }
    }

    @Test
    void findsTheDoubleCountOfDistributedAtomicLong() throws Exception {
        Path file = savedFile(CounterTest.class, "countsOnce");
        Results results = search(CounterTest.class, "countsOnce");
        Throwable verdict = results.assertFailed("fails under 1 fault", "lost the reply to write",
                "-Dtest='" + CounterTest.class.getName() + "#countsOnce' -Dquorate.replay='" + file + "'");
        System.out.println(verdict.getMessage());
        assertContains(verdict.getCause().getMessage(), "expected: <2> but was: <3>");
        assertContains(Files.readString(Path.of(file + ".log")), "expected: <2> but was: <3>");
        assertSavedOneLostReply(file);

        Results replay = withProperty("quorate.replay", file, () -> run(CounterTest.class));
        replay.assertFailed("expected: <2> but was: <3>");
        assertEquals(List.of("replay FAILED"), replay.lines);
    }

    abstract static class Inherited {
        @Nested
        class Inner {
            @FaultSearch
            void creates(Ensemble ensemble) throws Exception {
                try (CuratorFramework client = connect(ensemble.connectString())) {
                    client.create().forPath("/a");
                }
            }
        }
    }

    @WithQuorate(servers = 1)
    @ParameterizedClass
    @ValueSource(ints = {1, 2})
    static class InOneJvm extends Inherited {
        @Parameter
        int value;
    }

    @FaultSearch
    @WithQuorate(servers = 1)
    @ParameterizedClass
    @ValueSource(ints = {1, 2})
    static class InOtherJvms {
        @Parameter
        int value;

        @RepeatedTest(1)
        void creates(Ensemble ensemble) throws Exception {
            new InOneJvm().new Inner().creates(ensemble);
        }
    }

    @Test
    void eachInvocationSavesItsOwnFailure() {
        List<Throwable> own = run(InOneJvm.class).errors;
        List<Throwable> forked = run(InOtherJvms.class).errors;
        for (int n = 1; n <= 2; n++) {
            assertContains(own.toString(), "saved   " + savedFile(InOneJvm.class, "Inner.creates-" + n));
            assertContains(forked.toString(), "saved   " + savedFile(InOtherJvms.class, "creates-" + n + "-1"));
        }
    }

    static class Mutex {
        @FaultSearch
        void excludes(Ensemble ensemble) throws Exception {
            try (CuratorFramework one = connect(ensemble.connectString());
                    CuratorFramework other = connect(ensemble.connectString())) {
                InterProcessMutex first = new InterProcessMutex(one, "/lock");
                InterProcessMutex second = new InterProcessMutex(other, "/lock");
                assertTrue(first.acquire(30, TimeUnit.SECONDS));
                assertFalse(second.acquire(0, TimeUnit.SECONDS));
                first.release();
                assertTrue(second.acquire(30, TimeUnit.SECONDS));
                second.release();
            }
        }
    }

    @Test
    void passesInterProcessMutex() {
        Results results = run(Mutex.class);
        results.assertPassed();
        // The run without faults, the parent, and three attempts that each create and delete a znode.
        assertTrue(results.lines.size() >= 8, results.lines.toString());
    }

    @WithQuorate(servers = 1)
    static class Seeds {
        // Seed 2 has three faults.
        @FaultSearch(seeds = "2..3", faults = "drop-reply")
        void test(Ensemble ensemble) throws Exception {
            RUNS.add(ensemble.connectString());
            try (CuratorFramework client = connect(ensemble.connectString())) {
                for (int n = 0; n < 20; n++) {
                    client.create().forPath("/" + n);
                }
            }
        }
    }

    @Test
    void minimisesTheFaultsOfASeed() throws Exception {
        search(Seeds.class, "test").assertFailed("fails under 1 fault (seed 2)");
        assertSavedOneLostReply(savedFile(Seeds.class, "test"));
        // Every run but the first and the last has failed, and could have left a client that reconnects.
        List<String> afterTheFirst = RUNS.subList(1, RUNS.size());
        assertEquals(afterTheFirst.size(), Set.copyOf(afterTheFirst).size(), "ports were reused: " + RUNS);
    }

    @WithQuorate(servers = 1)
    static class NeverConnects {
        @FaultSearch(seeds = "0..20")
        void test() {}
    }

    @Test
    void aTestThatNeverConnectsDoesNotPass() throws Exception {
        assertNotBlamed(NeverConnects.class, "nothing was tested", "Ensemble.connectString()");
    }

    @WithQuorate(servers = 1)
    static class Broken {
        @FaultSearch
        void test() {
            fail("broken");
        }
    }

    @WithQuorate(servers = 1)
    static class BrokenWithItsOwnFault {
        @FaultSearch
        void test(Ensemble ensemble) throws Exception {
            try (CuratorFramework client = connect(ensemble.connectString())) {
                client.checkExists().forPath("/");
                ensemble.fault("disconnect-client");
            }
            fail("broken");
        }
    }

    @Test
    void aBrokenTestBlamesNoFault() throws Exception {
        assertNotBlamed(Broken.class, "fails without faults");
        assertNotBlamed(BrokenWithItsOwnFault.class, "fails without");
    }

    @WithQuorate(servers = 1)
    static class FailsFromItsSecondRunOn {
        @FaultSearch
        void test(Ensemble ensemble) throws Exception {
            assertEquals(1, write(ensemble));
        }
    }

    @Test
    void stateFromAnEarlierRunBlamesNoFault() throws Exception {
        assertNotBlamed(FailsFromItsSecondRunOn.class, "without faults");
    }

    @WithQuorate(servers = 1)
    static class FailsOnce {
        @FaultSearch
        void test(Ensemble ensemble) throws Exception {
            assertTrue(write(ensemble) != 2);
        }
    }

    @Test
    void aFailureThatDoesNotRecurBlamesNoFault() throws Exception {
        assertNotBlamed(FailsOnce.class, "flaky");
    }

    @WithQuorate(servers = 1)
    static class KeepsItsClient {
        private static CuratorFramework client;

        @FaultSearch
        void test(Ensemble ensemble) throws Exception {
            client = client == null ? connect(ensemble.connectString()) : client;
            client.setData().forPath("/");
        }
    }

    @Test
    void aClientThatOutlivesItsRunIsNamed() throws Exception {
        try {
            assertNotBlamed(KeepsItsClient.class, "leaves 1 of its sessions open");
        } finally {
            KeepsItsClient.client.close();
        }
    }

    @WithQuorate(servers = 1)
    static class Assumes {
        @FaultSearch
        void test() {
            assumeTrue(false);
        }
    }

    @Test
    void aFailedAssumptionEndsTheSearch() {
        assertEquals(List.of("run 1 ABORTED"), run(Assumes.class).lines);
    }

    @Test
    void oneRunCannotBeSelected() {
        run(secondInvocation(Assumes.class)).assertFailed("select the whole method");
    }

    @Test
    void aRepetitionOfAFailedInvocationKeepsTheVerdict() {
        run(Broken.class);
        run(secondInvocation(Broken.class)).assertFailed("fails without faults");
    }

    private static DiscoverySelector secondInvocation(Class<?> tests) {
        String id = "[engine:junit-jupiter]/[class:" + tests.getName() + "]/[test-template:test()]";
        return selectUniqueId(id + "/[test-template-invocation:#2]");
    }
}

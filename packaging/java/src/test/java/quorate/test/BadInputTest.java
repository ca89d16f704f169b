package quorate.test;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Collectors;
import org.apache.curator.framework.CuratorFramework;
import org.apache.zookeeper.KeeperException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class BadInputTest extends Harness {
    @TempDir
    Path directory;

    @WithQuorate(servers = 1)
    static class Once {
        @Test
        void test() {}
    }

    static class Repeated {
        @FaultSearch
        void test() {}
    }

    private static void assertProgramIsRefused(Object program, String... parts) throws Exception {
        withProperty("quorate.bin", program, () -> {
            run(Once.class).assertFailed(parts);
            run(Repeated.class).assertFailed(parts);
            assertContains(assertThrows(IllegalStateException.class, TestingServer::new).getMessage(), parts);
            return null;
        });
    }

    private Path program(String script) throws Exception {
        Path file = Files.writeString(directory.resolve("other quorate"), "#!/bin/sh\n" + script + "\n");
        assertTrue(file.toFile().setExecutable(true));
        return file;
    }

    @Test
    void aMissingProgramIsNamed() throws Exception {
        assertProgramIsRefused("no-such-quorate", "no-such-quorate was not found", "QUORATE_BIN");
        assertProgramIsRefused(directory, directory + " was not found, or is not executable");
    }

    @Test
    void anIncompatibleProgramIsNamed() throws Exception {
        Path old = program("echo 'error: unexpected argument' >&2; exit 2");
        assertProgramIsRefused(old, old.toString(), "exited with code 2", "same release", "unexpected argument");
        assertProgramIsRefused(program("echo '{\"hello\": 1}'"), "exited with code 0", "same release");
    }

    static class BadOptions {
        @FaultSearch(seeds = "5..5")
        void emptyRange() {}

        @FaultSearch(seeds = "0..5", faults = "earthquake")
        void unknownFault() {}

        @FaultSearch(faults = "kill")
        void faultsWithoutSeeds() {}

        @FaultSearch
        @WithQuorate(scenario = "any.json")
        void searchWithScenario() {}

        @Test
        @WithQuorate(scenario = "missing.json")
        void missingScenario() {}

        @Test
        @WithQuorate(timeout = "soon")
        void badTimeout() {}

        @Test
        @WithQuorate(settings = "tickTime=slow")
        void badSetting() {}
    }

    @Test
    void badOptionsAreNamed() {
        Results results = run(BadOptions.class);
        assertEquals(7, results.errors.size());
        assertContains(results.errors.toString(), "the range is empty", "no fault \"earthquake\"", "also set `seeds`",
                "chooses its own faults", "cannot read missing.json", "\"soon\" is not a duration", "tickTime");
    }

    @WithQuorate(servers = 1, timeout = "1s")
    static class Hangs {
        private static final CompletableFuture<Void> END = new CompletableFuture<>();
        private static boolean hasCleanedUp;

        @Test
        void ignoringInterrupts() {
            END.join();
        }

        @AfterEach
        void cleanUp(Ensemble ensemble) {
            hasCleanedUp = ensemble.fault("status").contains("connect string");
        }
    }

    @Test
    void aHungTestFailsWithItsStackAndCleansUp() {
        Throwable error = run(Hangs.class).assertFailed("did not end within 1s");
        Hangs.END.complete(null);
        assertContains(Arrays.toString(error.getStackTrace()), "ignoringInterrupts");
        assertTrue(Hangs.hasCleanedUp);
    }

    @WithQuorate(servers = 1, timeout = "10s")
    static class HangsUnderAFault {
        @FaultSearch
        void test(Ensemble ensemble) throws Exception {
            try (CuratorFramework client = connect(ensemble.connectString())) {
                client.create().forPath("/a");
            } catch (KeeperException.NodeExistsException e) {
                new CountDownLatch(1).await();
            }
        }
    }

    @Test
    void aSearchBlamesAHangOnItsFault() {
        Throwable verdict = run(HangsUnderAFault.class).assertFailed("fails under 1 fault");
        assertContains(verdict.getCause().getMessage(), "did not end within 10s");
    }

    @WithQuorate(servers = 1)
    static class LosesItsServers {
        @Test
        void test() throws Exception {
            ProcessHandle.current().children()
                    .filter(child -> List.of(child.info().arguments().orElse(new String[0])).contains("--json"))
                    .forEach(ProcessHandle::destroyForcibly);
            new CountDownLatch(1).await();
        }
    }

    @Test
    void theEndOfTheProgramEndsTheTest() {
        run(LosesItsServers.class).assertFailed("`quorate dev` exited during the test");
    }

    /** Starts everything that the kit can start, creates the file {@code ready}, and waits to be killed. */
    static class Runner {
        public static void main(String[] arguments) throws Exception {
            new TestingServer();
            new TestingCluster(2).start();
            new SingleRun(Once.class.getAnnotation(WithQuorate.class), "");
            run(Runner.class);
        }

        @FaultSearch
        void test() throws Exception {
            Files.createFile(Path.of("ready"));
            new CountDownLatch(1).await();
        }
    }

    @Test
    void aKilledRunnerLeavesNoProcess() throws Exception {
        File temporary = Files.createDirectory(directory.resolve("tmp")).toFile();
        ProcessBuilder command = new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-Djava.io.tmpdir=" + temporary, "-Dquorate.bin=" + Program.find(),
                "-cp", System.getProperty("java.class.path"), Runner.class.getName());
        command.environment().put("TMPDIR", temporary.toString());
        Path log = directory.resolve("log");
        Process runner = command.directory(directory.toFile()).redirectErrorStream(true).redirectOutput(log.toFile())
                .start();
        List<ProcessHandle> started = new ArrayList<>();
        try {
            await("the runner", () -> Files.exists(directory.resolve("ready")) || !runner.isAlive());
            assertTrue(runner.isAlive(), Files.readString(log));
            started.addAll(runner.descendants().collect(Collectors.toList()));
        } finally {
            runner.destroyForcibly().waitFor();
        }
        assertTrue(started.size() >= 10, "five programs, each with its watchdog: " + started);
        await("the end of " + started, () -> started.stream().noneMatch(Harness::isRunning));
        assertEquals(List.of(), List.of(temporary.list((parent, name) -> name.startsWith("quorate-"))));
    }
}

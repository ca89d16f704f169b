package quorate.test;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClass;

import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.stream.Collectors;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Timeout;
import org.junit.platform.engine.DiscoverySelector;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** Runs a user's test class, which is a nested class here, and checks that no process is left. */
@Timeout(600)
abstract class Harness {
    /** What JUnit has reported. */
    static final class Results implements TestExecutionListener {
        /** Lines such as {@code run 1 SUCCESSFUL}. A class or a template is listed only if it has failed. */
        final List<String> lines = new ArrayList<>();
        final List<Throwable> errors = new ArrayList<>();

        @Override
        public void executionFinished(TestIdentifier test, TestExecutionResult result) {
            result.getThrowable().ifPresent(errors::add);
            if (test.isTest() || result.getThrowable().isPresent()) {
                lines.add(test.getDisplayName() + " " + result.getStatus());
            }
        }

        void assertPassed() {
            assertEquals(List.of(), errors);
            assertTrue(!lines.isEmpty(), "no test ran");
        }

        /** Checks the message of the last error, and returns that error. */
        Throwable assertFailed(String... parts) {
            assertTrue(!errors.isEmpty(), "nothing failed: " + lines);
            Throwable last = errors.get(errors.size() - 1);
            assertContains(last.getMessage(), parts);
            return last;
        }
    }

    static Results run(Class<?> tests) {
        return run(selectClass(tests));
    }

    static Results run(DiscoverySelector tests) {
        Results results = new Results();
        LauncherFactory.create().execute(LauncherDiscoveryRequestBuilder.request().selectors(tests).build(), results);
        return results;
    }

    static <T> T withProperty(String key, Object value, Callable<T> action) throws Exception {
        String previous = System.setProperty(key, value.toString());
        try {
            return action.call();
        } finally {
            System.getProperties().compute(key, (same, current) -> previous);
        }
    }

    static CuratorFramework connect(String connectString) {
        CuratorFramework client = CuratorFrameworkFactory.newClient(connectString, new RetryForever(50));
        client.start();
        return client;
    }

    static void assertContains(String text, String... parts) {
        for (String part : parts) {
            assertTrue(text != null && text.contains(part), "expected \"" + part + "\" in: " + text);
        }
    }

    static void await(Object what, Callable<Boolean> condition) throws Exception {
        Instant deadline = Instant.now().plusSeconds(60);
        while (!condition.call()) {
            assertTrue(Instant.now().isBefore(deadline), "waited a minute for " + what);
            Thread.sleep(20);
        }
    }

    /** A process that has exited has no command, even if its parent has not collected its exit code. */
    static boolean isRunning(ProcessHandle process) {
        return process.isAlive() && process.info().command().isPresent();
    }

    @AfterEach
    void noProcessIsLeft() {
        List<ProcessHandle.Info> left = ProcessHandle.current().descendants()
                .filter(Harness::isRunning)
                .map(ProcessHandle::info)
                .collect(Collectors.toList());
        assertEquals(List.of(), left);
    }
}

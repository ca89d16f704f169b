package quorate.test;

import java.io.IOException;
import java.io.InputStream;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.junit.platform.launcher.listeners.TestExecutionSummary;

/** The main class of a JVM that runs one test for a {@link ForkedSearch}. */
final class Fork {
    /** The file with the system properties of the JVM that searches. */
    static final String PROPERTIES = "system.properties";

    private static final String FIRST_ERROR = "first-error";
    private static final String SUCCEEDED = "succeeded";
    private static final String SKIPPED = "skipped";
    /** The codes above are those of {@code quorate dev} and of signals. */
    private static final int EXIT_CODES = 120;

    /** An error in another JVM, of which only the printed stack trace is left. */
    private static final class RemoteError extends AssertionError {
        private static final long serialVersionUID = 1;

        RemoteError(String trace) {
            super(trace.strip());
            setStackTrace(new StackTraceElement[0]);
        }

        @Override
        public String toString() {
            return getMessage();
        }
    }

    private Fork() {}

    /** Takes the test's id and the search's directory. The exit code stands for the class of the error. */
    public static void main(String[] arguments) throws IOException {
        Path directory = Path.of(arguments[1]);
        Throwable error;
        try {
            error = run(arguments[0], directory);
        } catch (Throwable e) {
            error = e;
        }
        if (error != null && !Files.exists(directory.resolve(FIRST_ERROR))) {
            Files.writeString(directory.resolve(FIRST_ERROR), traceOf(error));
        }
        // The test may have left threads.
        System.exit(error == null ? 0 : 1 + Math.floorMod(error.getClass().getName().hashCode(), EXIT_CODES));
    }

    private static Throwable run(String id, Path directory) throws IOException {
        Properties inherited = new Properties();
        try (InputStream input = Files.newInputStream(directory.resolve(PROPERTIES))) {
            inherited.load(input);
        }
        inherited.forEach(System.getProperties()::putIfAbsent);
        SummaryGeneratingListener listener = new SummaryGeneratingListener();
        LauncherFactory.create().execute(
                LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectUniqueId(id)).build(),
                listener);
        TestExecutionSummary summary = listener.getSummary();
        if (!summary.getFailures().isEmpty()) {
            return summary.getFailures().get(0).getException();
        }
        if (summary.getTestsFoundCount() == 0) {
            return new IllegalStateException("a new JVM does not find " + id);
        }
        Files.writeString(directory.resolve(summary.getTestsSucceededCount() > 0 ? SUCCEEDED : SKIPPED), "");
        return null;
    }

    /** Leaves out the frames of JUnit, of which there are about seventy. */
    private static String traceOf(Throwable error) {
        StringWriter trace = new StringWriter();
        error.printStackTrace(new PrintWriter(trace));
        return trace.toString().replaceAll("(?m)^\\s+at (org\\.junit|quorate\\.test\\.(Fork|QuorateExtension)\\."
                + "|java\\.base/(jdk\\.internal\\.reflect|java\\.util\\.ArrayList\\.forEach)).*\\R", "");
    }

    /** Returns whether every run that has ended did so at a failed assumption. */
    static boolean isSkipped(Path directory) {
        return Files.exists(directory.resolve(SKIPPED))
                && !Files.exists(directory.resolve(SUCCEEDED))
                && !Files.exists(directory.resolve(FIRST_ERROR));
    }

    /** Returns the first error of any run that has used this directory, or null. */
    static AssertionError firstError(Path directory) throws IOException {
        Path file = directory.resolve(FIRST_ERROR);
        return Files.exists(file) ? new RemoteError(Files.readString(file)) : null;
    }
}

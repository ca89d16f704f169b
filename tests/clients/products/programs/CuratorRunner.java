import java.io.PrintStream;
import java.util.ArrayList;
import java.util.List;
import org.junit.platform.engine.DiscoverySelector;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * `CuratorRunner CLASS FILE ATTEMPTS [METHOD...]` runs a class, or these of its tests, and writes a line for each
 * attempt: test, outcome and error.
 */
public final class CuratorRunner implements TestExecutionListener {
    private static final String TIMEOUT = "junit.jupiter.execution.timeout.default";

    private final PrintStream results;
    private final List<DiscoverySelector> failed = new ArrayList<>();

    private CuratorRunner(PrintStream results) {
        this.results = results;
    }

    public static void main(String[] arguments) throws Exception {
        int attempts = Integer.parseInt(arguments[2]);
        try (PrintStream results = new PrintStream(arguments[1])) {
            List<DiscoverySelector> pending = new ArrayList<>();
            for (int i = 3; i < arguments.length; i++) {
                pending.add(DiscoverySelectors.selectMethod(arguments[0], arguments[i]));
            }
            if (pending.isEmpty()) {
                pending.add(DiscoverySelectors.selectClass(arguments[0]));
            }
            for (int attempt = 0; attempt < attempts && !pending.isEmpty(); attempt++) {
                CuratorRunner listener = new CuratorRunner(results);
                var request = LauncherDiscoveryRequestBuilder.request()
                    .selectors(pending)
                    .configurationParameter(TIMEOUT, System.getProperty(TIMEOUT, "10m"));
                LauncherFactory.create().execute(request.build(), listener);
                pending = listener.failed;
            }
        }
        // Tests leave threads behind.
        System.exit(0);
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        System.err.println("--- " + test.getLegacyReportingName());
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        report(test, "SKIPPED", reason);
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        if (result.getStatus() == TestExecutionResult.Status.FAILED) {
            result.getThrowable().ifPresent(Throwable::printStackTrace);
            failed.add(DiscoverySelectors.selectUniqueId(test.getUniqueId()));
        } else if (!test.isTest()) {
            return;
        }
        report(test, result.getStatus().name(), result.getThrowable().map(Throwable::toString).orElse(""));
    }

    private void report(TestIdentifier test, String outcome, String detail) {
        String name = test.getLegacyReportingName().replace("()", "");
        results.println(name + "\t" + outcome + "\t" + detail.replaceAll("\\s+", " "));
    }
}

package quorate;

import java.io.PrintStream;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** `Runner CLASS [METHOD TO LEAVE OUT]...` writes a line for each test to `results.txt`; `__init__.py` judges them. */
public final class Runner implements TestExecutionListener {
    /** Servers of ZooKeeper that the present test has started. */
    public static final AtomicInteger IN_JVM = new AtomicInteger();

    private final PrintStream results;
    private long began;

    private Runner(PrintStream results) {
        this.results = results;
    }

    public static void main(String[] arguments) throws Exception {
        Hooks.install();
        List<String> leftOut = List.of(arguments).subList(1, arguments.length);
        PostDiscoveryFilter wanted =
            test -> FilterResult.includedIf(!leftOut.contains(name(test.getLegacyReportingName())));
        var request = LauncherDiscoveryRequestBuilder.request()
            .selectors(DiscoverySelectors.selectClass(arguments[0]))
            .filters(wanted)
            .configurationParameter("junit.jupiter.execution.timeout.default", "4m");
        try (var results = new PrintStream("results.txt")) {
            LauncherFactory.create().execute(request.build(), new Runner(results));
        }
        // Tests leave threads behind.
        System.exit(0);
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        System.out.println("--- " + test.getLegacyReportingName());
        began = System.nanoTime();
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        if (!test.isTest() && result.getStatus() == TestExecutionResult.Status.SUCCESSFUL) {
            return;
        }
        result.getThrowable().ifPresent(Throwable::printStackTrace);
        List<ServerProcess> servers = ProcessPeer.endAll();
        results.printf(
            "%s\t%.1f\t%d\t%d\t%d\t%d\t%s%n",
            name(test.getLegacyReportingName()),
            (System.nanoTime() - began) / 1e9,
            servers.size(),
            servers.stream().filter(ServerProcess::answeredAsQuorate).count(),
            servers.stream().filter(ServerProcess::endedByItself).count(),
            IN_JVM.getAndSet(0),
            result.getThrowable().map(Runner::describe).orElse(""));
    }

    private static String name(String signature) {
        return signature.replaceAll("\\(.*\\)", "");
    }

    private static String describe(Throwable error) {
        var places = Arrays.stream(error.getStackTrace())
            .filter(frame -> frame.getClassName().endsWith("Test"))
            .map(frame -> frame.getFileName() + ":" + frame.getLineNumber());
        return (error + " at " + places.toList()).replaceAll("\\s+", " ");
    }
}

package quorate.test;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.TestWatcher;

/**
 * Turns the runs of {@code quorate dev --each-reply} or {@code --seeds} into invocations of a test.
 *
 * <p>A search that does not pass ends with one more invocation, which fails with the verdict and does not call the
 * test. Some build tools would overlook a failure of the method as a whole.
 */
final class Search implements TestWatcher {
    /** The failed searches of this JVM, by their tests' ids. */
    private static final Map<String, Search> FAILED = new ConcurrentHashMap<>();

    private final WithQuorate configuration;
    private final FaultSearch options;
    private final SearchReport report;
    private final String id;
    /** The classes of the errors so far. An error's exit code is its place here, so that minimising keeps the kind. */
    private final List<Class<?>> errorClasses = new ArrayList<>();
    private Dev dev;
    private int runs;
    private Run run;
    /** The result of the current invocation, which is null until JUnit reports it. */
    private Result result;
    private Throwable error;
    private Throwable firstError;
    private Throwable verdict;
    /** How many more invocations fail with the verdict. */
    private int repeats;

    private enum Result { PASSED, FAILED, SKIPPED }

    Search(WithQuorate configuration, FaultSearch options, SearchReport report, String id) {
        this.configuration = configuration;
        this.options = options;
        this.report = report;
        this.id = id;
    }

    /** Ends the previous invocation, and returns the name of the next one, or null after the last. */
    String advance() {
        if (verdict != null || result == Result.SKIPPED) {
            return repeats-- > 0 ? "verdict" : null;
        }
        if (run != null && result == null) {
            // A build tool that repeats failed tests selects only their invocations, whose verdict stands.
            Search earlier = FAILED.get(id);
            if (earlier == null) {
                throw new IllegalStateException("the runs of a search depend on each other; select the whole method");
            }
            verdict = earlier.verdict;
            repeats = earlier.runs - runs;
            return "verdict";
        }
        try {
            run = (dev == null ? begin() : proceed()).orElse(null);
        } catch (IOException e) {
            verdict = new UncheckedIOException("cannot save the scenario: " + e, e);
        } catch (RuntimeException | AssertionError e) {
            verdict = e;
        }
        if (verdict != null) {
            FAILED.put(id, this);
            return "verdict";
        }
        if (run == null) {
            return null;
        }
        result = null;
        return "run " + ++runs;
    }

    /** Returns the run of the current invocation, or throws the verdict. */
    Run run() {
        if (verdict instanceof AssertionError failure) {
            throw failure;
        } else if (verdict != null) {
            throw (RuntimeException) verdict;
        }
        return run;
    }

    private Optional<Run> begin() {
        List<String> words = optionsOf(configuration, options, 0);
        dev = new Dev(configuration);
        words.add("--save-scenario=" + SearchReport.scenarioFile(dev));
        dev.start(words);
        return Optional.of(dev.next().orElseThrow(dev::failure));
    }

    /** Returns the options of {@code quorate dev}. {@code replies} is the default limit, or 0 for none. */
    static List<String> optionsOf(WithQuorate configuration, FaultSearch options, int replies) {
        if (!configuration.scenario().isEmpty()) {
            throw new IllegalStateException("@FaultSearch chooses its own faults; play a scenario with @Test");
        }
        if (options.seeds().isEmpty() && options.faults().length > 0) {
            throw new IllegalStateException("`faults` of @FaultSearch limits what seeds inject; also set `seeds`");
        }
        List<String> words = new ArrayList<>();
        words.add(options.seeds().isEmpty() ? "--each-reply" : "--seeds=" + options.seeds());
        if (options.replies() != 0 || (options.seeds().isEmpty() && replies != 0)) {
            words.add("--max-replies=" + (options.replies() != 0 ? options.replies() : replies));
        }
        for (String fault : options.faults()) {
            words.add("--faults=" + fault);
        }
        return words;
    }

    private Optional<Run> proceed() throws IOException {
        if (result == Result.PASSED && runs == 1) {
            checkSessionsClosed();
        }
        run.finish(result == Result.PASSED ? 0 : exitCode(error));
        Optional<Run> next = dev.next();
        if (next.isEmpty()) {
            report.check(dev, dev.report("result"), firstError);
        }
        return next;
    }

    private int exitCode(Throwable failure) {
        if (!errorClasses.contains(failure.getClass())) {
            errorClasses.add(failure.getClass());
        }
        return errorClasses.indexOf(failure.getClass()) + 1;
    }

    /** A client that outlives its run would send requests in later runs, and be taken for a part of them. */
    private void checkSessionsClosed() {
        int sessions = run.ensemble().sessions();
        if (sessions > 0) {
            throw new AssertionError("the test cannot be repeated, because it leaves " + sessions + " of its sessions "
                    + "open; create each client in the test or in @BeforeEach, and close it at the end, or put "
                    + "@FaultSearch on the class");
        }
    }

    @Override
    public void testSuccessful(ExtensionContext context) {
        result = Result.PASSED;
    }

    @Override
    public void testFailed(ExtensionContext context, Throwable cause) {
        result = Result.FAILED;
        error = cause;
        firstError = firstError == null ? cause : firstError;
    }

    @Override
    public void testAborted(ExtensionContext context, Throwable cause) {
        result = Result.SKIPPED;
    }

    @Override
    public void testDisabled(ExtensionContext context, Optional<String> reason) {
        result = Result.SKIPPED;
    }

    void close() {
        if (dev != null) {
            dev.close();
        }
        if (run != null) {
            run.finish(1);
        }
    }
}

package quorate.test;

import com.google.gson.JsonObject;
import java.io.IOException;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.TestWatcher;

/**
 * Turns the runs of {@code quorate dev --each-reply} or {@code --seeds} into invocations of a test.
 *
 * <p>A search that does not pass ends with one more invocation, which fails with the verdict and does not call the
 * test. Some build tools would overlook a failure of the method as a whole.
 */
final class Search implements TestWatcher {
    private static final Path FAILURES = Path.of("quorate-failures");

    private final WithQuorate configuration;
    private final FaultSearch options;
    private final Class<?> testClass;
    private final String method;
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

    private enum Result { PASSED, FAILED, SKIPPED }

    Search(WithQuorate configuration, FaultSearch options, Class<?> testClass, String method) {
        this.configuration = configuration;
        this.options = options;
        this.testClass = testClass;
        this.method = method;
    }

    /** Ends the previous invocation, and returns the name of the next one, or null after the last. */
    String advance() {
        if (verdict != null || result == Result.SKIPPED) {
            return null;
        }
        if (run != null && result == null) {
            throw new IllegalStateException("the runs of a search depend on each other; select the whole method");
        }
        try {
            run = (dev == null ? begin() : proceed()).orElse(null);
        } catch (IOException e) {
            verdict = new UncheckedIOException("cannot save the scenario: " + e, e);
        } catch (RuntimeException | AssertionError e) {
            verdict = e;
        }
        if (verdict != null) {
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
        if (verdict instanceof AssertionError) {
            throw (AssertionError) verdict;
        } else if (verdict != null) {
            throw (RuntimeException) verdict;
        }
        return run;
    }

    private Optional<Run> begin() {
        if (!configuration.scenario().isEmpty()) {
            throw new IllegalStateException("@FaultSearch chooses its own faults; play a scenario with @Test");
        }
        if (options.seeds().isEmpty() && options.faults().length > 0) {
            throw new IllegalStateException("`faults` of @FaultSearch limits what seeds inject; also set `seeds`");
        }
        dev = new Dev(configuration);
        List<String> words = new ArrayList<>(List.of("--save-scenario=" + scenarioFile()));
        words.add(options.seeds().isEmpty() ? "--each-reply" : "--seeds=" + options.seeds());
        for (String fault : options.faults()) {
            words.add("--faults=" + fault);
        }
        dev.start(words);
        return Optional.of(dev.next().orElseThrow(dev::failure));
    }

    private Path scenarioFile() {
        return dev.directory().resolve("scenario.json");
    }

    private Optional<Run> proceed() throws IOException {
        if (result == Result.PASSED && runs == 1) {
            checkSessionsClosed();
        }
        run.finish(result == Result.PASSED ? 0 : exitCode(error));
        Optional<Run> next = dev.next();
        return next.isPresent() ? next : conclude(dev.report("result"));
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
                    + "open; create each client in the test or in @BeforeEach, and close it at the end");
        }
    }

    private Optional<Run> conclude(JsonObject report) throws IOException {
        String message = message(report);
        switch (report.get("result").getAsString()) {
            case "passed":
                System.err.println("quorate dev: " + name() + ": " + message);
                return Optional.empty();
            case "untested":
                throw new AssertionError(message);
            case "failed":
            case "quorate-failed":
                throw new AssertionError(message + describe(report) + save(), firstError);
            default:
                throw new AssertionError(message + describe(report), firstError);
        }
    }

    /** Returns the report's message in the terms of the kit. */
    private static String message(JsonObject report) {
        String message = report.get("message").getAsString();
        return message.replace("the command", "the test").replace("$QUORATE_CONNECT", "Ensemble.connectString()");
    }

    private static String describe(JsonObject report) {
        return Dev.describeFaults(report.getAsJsonObject("failed_run"));
    }

    /** Saves the scenario and the error, and returns the lines that say how to use them. */
    private String save() throws IOException {
        Path file = FAILURES.resolve(name().replace('$', '.') + ".json").toAbsolutePath();
        Files.createDirectories(FAILURES);
        Files.writeString(file, Files.readString(scenarioFile()));
        StringWriter trace = new StringWriter();
        if (firstError != null) {
            firstError.printStackTrace(new PrintWriter(trace));
        }
        Files.writeString(Path.of(file + ".log"), trace.toString());
        String test = quote(testClass.getName() + "#" + method);
        return "\n  saved   " + file + "\n  replay  mvn test -Dtest=" + test + " -Dquorate.replay=" + quote(file);
    }

    private String name() {
        return testClass.getName() + "." + method;
    }

    private static String quote(Object word) {
        return "'" + word.toString().replace("'", "'\\''") + "'";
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

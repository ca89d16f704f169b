package quorate.test;

import com.google.gson.JsonObject;
import java.io.IOException;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.lang.reflect.Method;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.junit.jupiter.api.extension.ExtensionContext;

/** Turns the report of a search of {@code quorate dev} into the verdict of a test, and saves its failure. */
final class SearchReport {
    private static final Path FAILURES = Path.of("quorate-failures");
    /** An invocation of a parameterized or repeated class or method. */
    private static final Pattern INVOCATION = Pattern.compile("-template-invocation:#(\\d+)");

    private final Class<?> testClass;
    private final String method;
    private final String name;

    SearchReport(ExtensionContext test) {
        testClass = test.getRequiredTestClass();
        method = test.getRequiredTestMethod().getName();
        name = nameOf(test) + INVOCATION.matcher(test.getUniqueId()).results()
                .map(invocation -> "-" + invocation.group(1))
                .collect(Collectors.joining());
    }

    /** Names the classes as JUnit runs them, because several classes can inherit one {@code @Nested} class. */
    private static String nameOf(ExtensionContext context) {
        ExtensionContext parent = context.getParent().orElseThrow();
        if (parent.getTestClass().isEmpty()) {
            return context.getRequiredTestClass().getName();
        }
        if (parent.getElement().equals(context.getElement())) {
            return nameOf(parent);
        }
        return nameOf(parent) + "." + context.getTestMethod()
                .map(Method::getName)
                .orElseGet(() -> context.getRequiredTestClass().getSimpleName());
    }

    /** Returns where {@code quorate dev} saves the scenario of a failure. */
    static Path scenarioFile(Dev dev) {
        return dev.directory().resolve("scenario.json");
    }

    static boolean isUntested(JsonObject report) {
        return report.get("result").getAsString().equals("untested");
    }

    /** Returns the report's message in the terms of the kit. */
    static String message(JsonObject report) {
        return report.get("message").getAsString().replace("the command", "the test")
                .replace("$QUORATE_CONNECT", "Ensemble.connectString() or the kit's TestingServer");
    }

    /** Throws unless the search has passed. {@code cause} is the first error of any run, if there is one. */
    void check(Dev dev, JsonObject report, Throwable cause) throws IOException {
        String message = message(report);
        switch (report.get("result").getAsString()) {
            case "passed" -> System.err.println("quorate dev: " + name + ": " + message);
            case "untested" -> throw new AssertionError(
                    message + ". If its server starts before @BeforeEach, put @FaultSearch on the class");
            case "failed", "quorate-failed" ->
                    throw new AssertionError(message + describe(report) + save(dev, cause), cause);
            default -> throw new AssertionError(message + describe(report), cause);
        }
    }

    private static String describe(JsonObject report) {
        return Dev.describeFaults(report.getAsJsonObject("failed_run"));
    }

    /** Saves the scenario and the error, and returns the lines that say how to use them. */
    private String save(Dev dev, Throwable cause) throws IOException {
        Path file = FAILURES.resolve(name.replace('$', '.') + ".json").toAbsolutePath();
        Files.createDirectories(FAILURES);
        Files.writeString(file, Files.readString(scenarioFile(dev)));
        StringWriter trace = new StringWriter();
        if (cause != null) {
            cause.printStackTrace(new PrintWriter(trace));
        }
        Files.writeString(Path.of(file + ".log"), trace.toString());
        String test = quote(testClass.getName() + "#" + method);
        return "\n  saved   " + file + "\n  replay  mvn test -Dtest=" + test + " -Dquorate.replay=" + quote(file);
    }

    private static String quote(Object word) {
        return "'" + word.toString().replace("'", "'\\''") + "'";
    }
}

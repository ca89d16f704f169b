package quorate.test;

import com.google.gson.JsonObject;
import java.io.File;
import java.io.IOException;
import java.io.OutputStream;
import java.lang.management.ManagementFactory;
import java.net.URISyntaxException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.opentest4j.TestAbortedException;

/** Searches a test by running it in a new JVM each time, so that its static fields start afresh too. */
final class ForkedSearch {
    /** Each run takes seconds, and a test that was not written for a search may have thousands of writes. */
    private static final int REPLIES = 20;
    /** These would make each JVM wait for a debugger, or look for modules that are now on the class path. */
    private static final Pattern OMITTED_OPTION = Pattern.compile("-agentlib:jdwp.*|-Xrunjdwp.*|--(module-path"
            + "|add-modules|patch-module|add-reads)=.*|-Djdk\\.module\\..*|-Djava\\.security\\.manager=worker.*");
    /** Build tools add these beside the tests' class path. */
    private static final List<String> RUNNER_CLASSES = List.of(
            "org.junit.platform.launcher.Launcher",
            "org.junit.platform.engine.TestEngine",
            "org.junit.jupiter.engine.JupiterTestEngine");

    private ForkedSearch() {}

    /** The test has been skipped, because no fault has met it. */
    static final class Untested extends TestAbortedException {
        private static final long serialVersionUID = 1;

        Untested(String message) {
            super(message);
        }
    }

    /** Throws unless the search passes. */
    static void search(ExtensionContext test, WithQuorate configuration, FaultSearch options) throws IOException {
        List<String> words = Search.optionsOf(configuration, options, REPLIES);
        try (Dev dev = new Dev(configuration)) {
            words.add("--save-scenario=" + SearchReport.scenarioFile(dev));
            dev.start(words, command(test, dev.directory()));
            JsonObject report = dev.report("result");
            checkAssumptions(dev);
            if (SearchReport.isUntested(report)) {
                throw new Untested(SearchReport.message(report));
            }
            new SearchReport(test).check(dev, report, Fork.firstError(dev.directory()));
        }
    }

    /** Runs the test once under a scenario, and throws its error. */
    static void replay(ExtensionContext test, WithQuorate configuration, String scenario) throws IOException {
        try (Dev dev = new Dev(configuration)) {
            dev.start(SingleRun.playing(scenario), command(test, dev.directory()));
            JsonObject outcome = dev.report("unmet_expectations");
            AssertionError error = Fork.firstError(dev.directory());
            SingleRun.check(outcome, error == null);
            if (error != null) {
                throw error;
            }
            checkAssumptions(dev);
        }
    }

    private static void checkAssumptions(Dev dev) throws IOException {
        if (Fork.isSkipped(dev.directory())) {
            throw new TestAbortedException("an assumption of the test has failed");
        }
    }

    private static List<String> command(ExtensionContext test, Path directory) throws IOException {
        try (OutputStream output = Files.newOutputStream(directory.resolve(Fork.PROPERTIES))) {
            System.getProperties().store(output, null);
        }
        // A class path can be longer than an argument may be.
        String classPath = String.join(File.pathSeparator, classPath(test.getRequiredTestClass()));
        String quoted = classPath.replace("\\", "\\\\").replace("\"", "\\\"");
        Path arguments = Files.writeString(directory.resolve("arguments"), "-cp \"" + quoted + "\"");

        List<String> command = new ArrayList<>();
        command.add(Path.of(System.getProperty("java.home"), "bin", "java").toString());
        // A run is too short for the optimising compiler to pay.
        command.add("-XX:TieredStopAtLevel=1");
        if (test.getRequiredTestClass().desiredAssertionStatus()) {
            command.add("-ea");
        }
        ManagementFactory.getRuntimeMXBean().getInputArguments().stream()
                .filter(option -> option.startsWith("-") && !OMITTED_OPTION.matcher(option).matches())
                .forEach(command::add);
        command.addAll(List.of("-D" + Site.FORKED + "=true", "-Dquorate.bin=" + Program.find(), "@" + arguments));
        command.addAll(List.of(Fork.class.getName(), test.getUniqueId(), directory.toString()));
        return command;
    }

    private static Set<String> classPath(Class<?> tests) {
        Set<String> entries = new LinkedHashSet<>(List.of(location(tests)));
        for (String property : List.of("java.class.path", "jdk.module.path", "surefire.real.class.path")) {
            entries.addAll(List.of(System.getProperty(property, "").split(File.pathSeparator)));
        }
        for (ClassLoader loader = tests.getClassLoader(); loader != null; loader = loader.getParent()) {
            if (loader instanceof URLClassLoader urls) {
                List.of(urls.getURLs()).forEach(url -> entries.add(path(url)));
            }
        }
        for (String name : RUNNER_CLASSES) {
            try {
                entries.add(location(Class.forName(name, false, tests.getClassLoader())));
            } catch (ClassNotFoundException e) {
                throw new IllegalStateException("@FaultSearch on a class needs " + name + "; add "
                        + "junit-platform-launcher and junit-jupiter-engine to the tests' dependencies", e);
            }
        }
        entries.remove("");
        return entries;
    }

    private static String location(Class<?> type) {
        return path(type.getProtectionDomain().getCodeSource().getLocation());
    }

    private static String path(URL url) {
        try {
            return url.getProtocol().equals("file") ? Path.of(url.toURI()).toString() : "";
        } catch (URISyntaxException e) {
            return url.getPath();
        }
    }
}

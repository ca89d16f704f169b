package quorate.test;

import com.google.gson.Gson;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/**
 * One process of {@code quorate dev -- COMMAND}, where the command is a shell that stands for a test in this JVM.
 *
 * <p>The shell announces itself, waits for the test's exit code and exits with it. To {@code quorate dev}, the test is
 * therefore an ordinary command, and the program alone chooses faults, counts them, minimises and keeps the time.
 */
final class Dev implements AutoCloseable {
    /** A search gives its command neither input nor output, so the pipes are passed on as descriptors 3 and 4. */
    private static final String LAUNCHER = "exec \"$@\" 3<&0 4>&1 </dev/null";
    /**
     * After the SIGTERM of a timeout the shell stays, so that the test can still close its sessions. A reply has the
     * shell's process id, because one that comes too late is read by the next shell.
     */
    private static final String COMMAND = String.join("\n",
            "trap 'signalled=1; echo @timeout >&4' TERM",
            "echo \"@run $$ $QUORATE_CONNECT $QUORATE_DEV_DIR\" >&4",
            "while signalled=; read -r id code <&3 || [ -n \"$signalled\" ]; do",
            "    [ \"$id\" = $$ ] && exit \"$code\"",
            "done",
            "exit 1");

    private final Child child = new Child();
    /** The runs in order, and an empty element after the last. */
    private final BlockingQueue<Optional<Run>> runs = new LinkedBlockingQueue<>();
    private final WithQuorate configuration;
    private Process process;
    /** Only the thread that reads the output uses this. */
    private Run latest;
    private volatile String lastLine = "";

    Dev(WithQuorate configuration) {
        this.configuration = configuration;
    }

    /** Returns a directory that exists until this is closed. */
    Path directory() {
        return child.directory();
    }

    /** Starts the program with the configuration's size, settings and timeout, and these options. */
    void start(List<String> options) {
        start(options, List.of("/bin/sh", "-c", COMMAND));
    }

    /** Starts the program with a command that runs the test elsewhere. {@link #next} then has no runs. */
    void start(List<String> options, List<String> test) {
        List<String> command = new ArrayList<>(List.of("/bin/sh", "-c", LAUNCHER, "sh", child.program(), "dev"));
        command.addAll(List.of("--json", "--timeout=" + configuration.timeout()));
        if (configuration.servers() != 0) {
            command.add("--servers=" + configuration.servers());
        }
        for (String setting : configuration.settings()) {
            command.add("--set=" + setting);
        }
        command.addAll(options);
        command.add("--");
        command.addAll(test);
        // Most tests inject no fault on purpose. For the others, the kit shows which faults were met and missed.
        process = child.start(new ProcessBuilder(command), line -> !line.startsWith("warning: no fault met"));
        Child.readLines(process.getInputStream(), this::read, () -> {
            cancel("`quorate dev` exited during the test");
            runs.add(Optional.empty());
        });
    }

    private void read(String line) {
        String[] words = line.split(" ", 4);
        if (words.length == 4 && words[0].equals("@run")) {
            Ensemble ensemble = new Ensemble(new Site(words[2], words[3]));
            latest = new Run(ensemble, code -> Child.writeLine(process, words[1] + " " + code));
            runs.add(Optional.of(latest));
        } else if (line.equals("@timeout")) {
            cancel("the test did not end within " + configuration.timeout() + ", the timeout of @WithQuorate");
        } else {
            lastLine = line;
        }
    }

    private void cancel(String reason) {
        if (latest != null) {
            latest.cancel(reason);
        }
    }

    /** Waits until the next ensemble serves, or the program has exited. */
    Optional<Run> next() {
        return next(Child.START_SECONDS);
    }

    private Optional<Run> next(long seconds) {
        try {
            Optional<Run> run = runs.poll(seconds, TimeUnit.SECONDS);
            if (run == null) {
                throw failure();
            }
            if (run.isEmpty()) {
                runs.add(run);
            }
            return run;
        } catch (InterruptedException e) {
            throw Program.interrupted(e);
        }
    }

    /** Waits for the program to exit, and returns its report, which must have this field. */
    JsonObject report(String field) {
        // A scenario with expectations is played to its end, however long that takes.
        next(Long.MAX_VALUE);
        JsonObject report = parse(lastLine);
        if (!report.has(field)) {
            throw failure();
        }
        return report;
    }

    IllegalStateException failure() {
        return new IllegalStateException(child.explain("dev"));
    }

    @Override
    public void close() {
        child.close();
    }

    /** Returns an empty object for any text that is not a JSON object. */
    static JsonObject parse(String text) {
        try {
            JsonElement value = new Gson().fromJson(text, JsonElement.class);
            return value != null && value.isJsonObject() ? value.getAsJsonObject() : new JsonObject();
        } catch (JsonParseException e) {
            return new JsonObject();
        }
    }

    /** Returns one line for each fault in the report of a run, with its effect on the application. */
    static String describeFaults(JsonObject outcome) {
        StringBuilder text = new StringBuilder();
        for (JsonElement element : outcome.getAsJsonObject("application").getAsJsonArray("faults")) {
            String fault = element.getAsJsonObject().get("fault").getAsString();
            JsonElement met = element.getAsJsonObject().get("met");
            text.append(met.isJsonNull() ? "\n  missed  " + fault : "\n  met     " + fault + ": " + met.getAsString());
        }
        return text.toString();
    }
}

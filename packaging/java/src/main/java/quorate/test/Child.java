package quorate.test;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.lang.ProcessBuilder.Redirect;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Predicate;

/** A process of {@code quorate} and a temporary directory for it. Neither outlives this JVM, however it ends. */
final class Child implements AutoCloseable {
    /** How long the program may take to start servers. It exceeds the minute after which the program gives up. */
    static final int START_SECONDS = 90;

    private static final int STOP_SECONDS = 30;
    private static final int LOG_LINES_KEPT = 20;
    /**
     * No shutdown hook runs after a SIGKILL, but the JVM's pipes close. This shell reads the process id, and a second
     * line once the process has exited. It must survive the signals that a terminal sends to the whole group.
     */
    private static final String WATCHDOG =
            "trap '' HUP INT TERM; read -r id; read -r exited || kill -s KILL \"$id\"; read -r end; rm -rf -- \"$1\"";

    private final String program = Program.find();
    private final Path directory;
    private final Process watchdog;
    private final Deque<String> log = new ArrayDeque<>();
    private Process process;
    private Thread logReader;

    Child() {
        try {
            directory = Files.createTempDirectory("quorate-test-").toAbsolutePath();
            watchdog = new ProcessBuilder("/bin/sh", "-c", WATCHDOG, "quorate-test-watchdog", directory.toString())
                    .redirectOutput(Redirect.DISCARD)
                    .redirectError(Redirect.DISCARD)
                    .start();
        } catch (IOException e) {
            throw new IllegalStateException("the kit needs /bin/sh and a temporary directory: " + e, e);
        }
    }

    String program() {
        return program;
    }

    Path directory() {
        return directory;
    }

    /** Starts the process, and copies the lines of its log that {@code isShown} selects to standard error. */
    Process start(ProcessBuilder builder, Predicate<String> isShown) {
        try {
            process = builder.start();
        } catch (IOException e) {
            throw new IllegalStateException("cannot run " + program + ": " + e.getMessage(), e);
        }
        writeLine(watchdog, Long.toString(process.pid()));
        InputStream stream = builder.redirectErrorStream() ? process.getInputStream() : process.getErrorStream();
        logReader = readLines(stream, line -> Optional.of(line).filter(isShown).ifPresent(this::record), () -> {
            awaitExit(process);
            // From now on, another process can get the same id.
            if (!process.isAlive()) {
                writeLine(watchdog, "exited");
            }
        });
        return process;
    }

    private void record(String line) {
        System.err.println(line);
        synchronized (log) {
            log.add(line);
            if (log.size() > LOG_LINES_KEPT) {
                log.remove();
            }
        }
    }

    /** Returns the message for a process that has exited or hangs, with the end of its log. */
    String explain(String subcommand) {
        String what = "did not respond in time";
        try {
            if (process.waitFor(1, TimeUnit.SECONDS)) {
                logReader.join(TimeUnit.SECONDS.toMillis(STOP_SECONDS));
                what = "exited with code " + process.exitValue();
            }
        } catch (InterruptedException e) {
            throw Program.interrupted(e);
        }
        synchronized (log) {
            return "`" + program + " " + subcommand + "` " + what + ". Unless its log names another cause, use "
                    + "`quorate` and this kit from the same release.\n" + String.join("\n", log);
        }
    }

    /** Ends the process at once. */
    void kill() {
        if (process != null) {
            process.toHandle().destroyForcibly();
        }
        close();
    }

    /** Ends the process, gracefully if possible, and removes the directory. */
    @Override
    public void close() {
        if (process != null) {
            // Unlike the process itself, its handle leaves the pipes open for the last lines of the log.
            process.toHandle().destroy();
            closeInput(process);
            awaitExit(process);
            process.toHandle().destroyForcibly();
            awaitExit(process);
        }
        writeLine(watchdog, "");
        writeLine(watchdog, "");
        closeInput(watchdog);
        awaitExit(watchdog);
    }

    /** Also waits on an interrupted thread, because tests clean up on those too. */
    private static void awaitExit(Process process) {
        boolean isInterrupted = Thread.interrupted();
        try {
            process.waitFor(STOP_SECONDS, TimeUnit.SECONDS);
        } catch (InterruptedException e) {
            isInterrupted = true;
        }
        if (isInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    static void writeLine(Process process, String line) {
        try {
            process.getOutputStream().write((line + "\n").getBytes(StandardCharsets.UTF_8));
            process.getOutputStream().flush();
        } catch (IOException ignored) {
            // The process has exited, which the reader of its output reports.
        }
    }

    private static void closeInput(Process process) {
        try {
            process.getOutputStream().close();
        } catch (IOException ignored) {
            // The process has exited.
        }
    }

    /** Reads a stream on a thread that does not keep the JVM alive. */
    static Thread readLines(InputStream stream, Consumer<String> onLine, Runnable onEnd) {
        Thread thread = new Thread(() -> {
            try (BufferedReader reader = new BufferedReader(new InputStreamReader(stream, StandardCharsets.UTF_8))) {
                for (String line = reader.readLine(); line != null; line = reader.readLine()) {
                    onLine.accept(line);
                }
            } catch (IOException ignored) {
                // The JVM closes the stream when the process exits.
            } finally {
                onEnd.run();
            }
        }, "quorate-output");
        thread.setDaemon(true);
        thread.start();
        return thread;
    }
}

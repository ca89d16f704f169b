package quorate.test;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.stream.Stream;

/** The program {@code quorate}. */
final class Program {
    private Program() {}

    /** Returns the program's absolute path. */
    static String find() {
        String name = Stream.of(System.getProperty("quorate.bin"), System.getenv("QUORATE_BIN"))
                .filter(value -> value != null && !value.isEmpty())
                .findFirst()
                .orElse("quorate");
        Stream<File> candidates = name.contains(File.separator)
                ? Stream.of(new File(name))
                : Stream.of(System.getenv().getOrDefault("PATH", "").split(File.pathSeparator))
                        .filter(directory -> !directory.isEmpty())
                        .map(directory -> new File(directory, name));
        return candidates
                .filter(file -> file.isFile() && file.canExecute())
                .findFirst()
                .orElseThrow(() -> new IllegalStateException("the program " + name + " was not found, or is not "
                        + "executable; put `quorate` on the PATH, or name it with -Dquorate.bin or QUORATE_BIN"))
                .getAbsolutePath();
    }

    /** Runs a command that ends by itself, and returns its output. If it fails, the output is the error's message. */
    static String run(List<String> command) {
        try {
            Process process = new ProcessBuilder(command).redirectErrorStream(true).start();
            try (InputStream stream = process.getInputStream()) {
                process.getOutputStream().close();
                String output = new String(stream.readAllBytes(), StandardCharsets.UTF_8).strip();
                if (process.waitFor() != 0) {
                    throw new IllegalStateException(output);
                }
                return output;
            }
        } catch (IOException e) {
            throw new IllegalStateException("cannot run " + command.get(0) + ": " + e.getMessage(), e);
        } catch (InterruptedException e) {
            throw interrupted(e);
        }
    }

    /** Keeps the thread's interrupt, and returns the exception to throw. */
    static IllegalStateException interrupted(InterruptedException cause) {
        Thread.currentThread().interrupt();
        return new IllegalStateException("interrupted while waiting for `quorate`", cause);
    }
}

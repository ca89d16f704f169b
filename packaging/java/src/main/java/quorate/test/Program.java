package quorate.test;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;

/** The program {@code quorate}. */
final class Program {
    private Program() {}

    /** Returns the program's absolute path. */
    static String find() {
        String name = Stream.of(System.getProperty("quorate.bin"), System.getenv("QUORATE_BIN"))
                .filter(value -> value != null && !value.isEmpty())
                .findFirst()
                .or(Program::unpack)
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
                        + "executable; use the kit's jar for this platform, put `quorate` on the PATH, or name it with "
                        + "-Dquorate.bin or QUORATE_BIN"))
                .getAbsolutePath();
    }

    /** Copies the program of this platform from the jar, if it has one, into the user's cache. */
    private static synchronized Optional<String> unpack() {
        String system = System.getProperty("os.name").startsWith("Mac") ? "macos" : "linux";
        String machine = System.getProperty("os.arch").replace("amd64", "x86_64");
        String resource = "bin/" + (system + "-" + machine).replace("macos-aarch64", "macos-arm64") + "/quorate";
        try (InputStream checksum = Program.class.getResourceAsStream(resource + ".sha256")) {
            if (checksum == null) {
                return Optional.empty();
            }
            String cache = System.getenv().getOrDefault("XDG_CACHE_HOME", "");
            Path root = cache.isEmpty() ? Path.of(System.getProperty("user.home"), ".cache") : Path.of(cache);
            Path directory = root.resolve("quorate").resolve(new String(checksum.readAllBytes(), UTF_8).strip());
            Path file = directory.resolve("quorate");
            if (!Files.isExecutable(file)) {
                // Another JVM may do the same, so only a whole file gets the name.
                Path part = Files.createTempFile(Files.createDirectories(directory), "quorate", ".part");
                try (InputStream program = Program.class.getResourceAsStream(resource)) {
                    Files.copy(program, part, StandardCopyOption.REPLACE_EXISTING);
                }
                Files.setPosixFilePermissions(part, PosixFilePermissions.fromString("rwxr-xr-x"));
                Files.move(part, file, StandardCopyOption.ATOMIC_MOVE);
            }
            return Optional.of(file.toAbsolutePath().toString());
        } catch (IOException e) {
            throw new IllegalStateException("cannot unpack the program from the kit's jar: " + e + "; set "
                    + "XDG_CACHE_HOME to a directory that can be written", e);
        }
    }

    /** Runs a command that ends by itself, and returns its output. If it fails, the output is the error's message. */
    static String run(List<String> command) {
        try {
            Process process = new ProcessBuilder(command).redirectErrorStream(true).start();
            try (InputStream stream = process.getInputStream()) {
                process.getOutputStream().close();
                String output = new String(stream.readAllBytes(), UTF_8).strip();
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

package quorate.test;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;

/** Where a running ensemble of {@code quorate dev} is. While a test has one, Curator's test servers stand for it. */
final class Site {
    /** The system property of a JVM that {@code quorate dev} has started for one run. */
    static final String FORKED = "quorate.forked";

    private static final Site OF_THIS_JVM = Boolean.getBoolean(FORKED)
            ? new Site(System.getenv("QUORATE_CONNECT"), System.getenv("QUORATE_DEV_DIR"))
            : null;
    private static final InheritableThreadLocal<Site> OF_THIS_THREAD = new InheritableThreadLocal<>();

    final String connectString;
    private final String directory;
    /** The data directories of the first test server or cluster that has stood for the ensemble. */
    private final Set<File> data = new HashSet<>();
    private boolean isDataDeleted;
    private final Set<String> killed = new HashSet<>();
    private volatile boolean hasEnded;

    Site(String connectString, String directory) {
        this.connectString = connectString;
        this.directory = directory;
    }

    /** Returns the ensemble of the test that the calling thread belongs to. */
    static Optional<Site> current() {
        return Optional.ofNullable(OF_THIS_JVM == null ? OF_THIS_THREAD.get() : OF_THIS_JVM).filter(Site::exists);
    }

    /** Makes this the ensemble of the calling thread, and of those that it starts. */
    void enter() {
        OF_THIS_THREAD.set(this);
    }

    void end() {
        hasEnded = true;
    }

    boolean exists() {
        return !hasEnded;
    }

    /** Returns whether servers with these directories may have the ensemble's data. Any others start empty. */
    synchronized boolean claim(List<File> directories) {
        if (isDataDeleted || (!data.isEmpty() && Collections.disjoint(data, directories))) {
            return false;
        }
        data.addAll(directories);
        return true;
    }

    synchronized void deleteData() {
        isDataDeleted = true;
    }

    /** Takes a server's id, or "all". */
    synchronized void kill(String servers) {
        send("kill", servers);
        killed.add(servers);
    }

    /** Undoes {@link #kill}, and no other fault. */
    synchronized void revive(String servers) {
        if (killed.remove(servers)) {
            send("start", servers);
            if (servers.equals("all")) {
                send("wait");
            }
        }
    }

    /** Returns the client addresses, in the order of the servers' ids. */
    List<String> addresses() {
        return List.of(connectString.split(","));
    }

    /** Returns the lines of a server's {@code zoo.cfg}. */
    Properties settings() throws IOException {
        Properties settings = new Properties();
        try (InputStream input = Files.newInputStream(Path.of(directory, "server-1", "zoo.cfg"))) {
            settings.load(input);
        }
        return settings;
    }

    /** Runs a command of {@code quorate dev}, and returns the response. */
    String send(String... words) {
        List<String> command = new ArrayList<>(List.of(Program.find(), "dev", "--dir", directory));
        command.addAll(List.of(words));
        return Program.run(command);
    }
}

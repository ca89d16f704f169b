package quorate.test;

import java.util.ArrayList;
import java.util.List;

/** The servers of one test. {@link WithQuorate} and {@link FaultSearch} pass it as a parameter. */
public final class Ensemble {
    private final String connectString;
    private final String directory;

    Ensemble(String connectString, String directory) {
        this.connectString = connectString;
        this.directory = directory;
    }

    /** Returns the addresses of all servers, as ZooKeeper's and Curator's clients take them. */
    public String connectString() {
        return connectString;
    }

    /**
     * Injects or ends a fault, and returns when that has taken effect.
     *
     * @param command a command of {@code quorate dev} as one line, such as {@code "kill leader for=2s"}, or as separate
     *     words if one of them contains a space
     * @return the response, which is text for people
     * @throws IllegalStateException if the command is invalid, or not possible now
     */
    public String fault(String... command) {
        // With options or without a word, `quorate dev` would start another ensemble.
        if (command.length == 0 || List.of(command).stream().anyMatch(word -> word.isBlank() || word.startsWith("-"))) {
            throw new IllegalStateException("expected a command such as \"kill leader\", not " + List.of(command));
        }
        return send(command);
    }

    /** Returns the number of sessions that are neither closed nor expired. */
    int sessions() {
        return Dev.parse(send("--json", "status")).getAsJsonArray("clients").size();
    }

    private String send(String... words) {
        List<String> command = new ArrayList<>(List.of(Program.find(), "dev", "--dir", directory));
        command.addAll(List.of(words));
        return Program.run(command);
    }
}

package quorate.test;

import java.util.List;

/** The servers of one test or class. {@link WithQuorate} and {@link FaultSearch} pass it as a parameter. */
public final class Ensemble {
    final Site site;

    Ensemble(Site site) {
        this.site = site;
    }

    /** Returns the addresses of all servers, as ZooKeeper's and Curator's clients take them. */
    public String connectString() {
        return site.connectString;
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
        return site.send(command);
    }

    /** Returns the number of sessions that are neither closed nor expired. */
    int sessions() {
        return Dev.parse(site.send("--json", "status")).getAsJsonArray("clients").size();
    }
}

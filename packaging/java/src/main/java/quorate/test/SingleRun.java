package quorate.test;

import com.google.gson.JsonObject;
import java.util.ArrayList;
import java.util.List;

/** An ensemble for a test or a class that runs once, with or without a scenario. */
final class SingleRun {
    private final Dev dev;
    private final Run run;

    /** An empty {@code scenario} stands for none. */
    SingleRun(WithQuorate configuration, String scenario) {
        dev = new Dev(configuration);
        try {
            dev.start(playing(scenario));
            run = dev.next().orElseThrow(dev::failure);
        } catch (RuntimeException e) {
            dev.close();
            throw e;
        }
    }

    Run run() {
        return run;
    }

    /** Removes the ensemble. Throws if {@code quorate dev} has found a failure that the test has not. */
    void finish(boolean hasPassed) {
        try (dev) {
            run.finish(hasPassed ? 0 : 1);
            JsonObject outcome = dev.report("unmet_expectations");
            if (hasPassed && outcome.get("timed_out").getAsBoolean()) {
                run.checkNotCancelled();
            }
            check(outcome, hasPassed);
        }
    }

    static List<String> playing(String scenario) {
        return scenario.isEmpty() ? List.of() : List.of("--scenario=" + scenario, "--min-faults=1");
    }

    static void check(JsonObject outcome, boolean hasPassed) {
        String faults = Dev.describeFaults(outcome);
        if (!faults.isEmpty()) {
            System.err.println("quorate dev: the faults of this test:" + faults);
        }
        if (outcome.get("server_panics").getAsInt() > 0) {
            throw new AssertionError("a server panicked, which is a bug in Quorate; please report it");
        }
        int exitCode = outcome.get("exit_code").getAsInt();
        if (hasPassed && exitCode != 0) {
            List<String> lines = new ArrayList<>(List.of("`quorate dev` failed the test with code " + exitCode));
            outcome.getAsJsonArray("unmet_expectations").forEach(unmet -> lines.add(unmet.getAsString()));
            throw new AssertionError(String.join("\n  ", lines) + faults);
        }
    }
}

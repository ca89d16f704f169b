package quorate.test;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.function.IntConsumer;
import org.junit.jupiter.api.function.Executable;

/** One execution of a test or of a class, with the methods around it, on one ensemble. */
final class Run {
    /**
     * How long a cancelled test gets to react to its interrupt, and each method after it to clean up. The servers stay
     * for ten seconds after a timeout.
     */
    private static final int GRACE_SECONDS = 4;

    private final Ensemble ensemble;
    private final IntConsumer reply;
    /** Completes with the reason. */
    private final CompletableFuture<String> cancelled = new CompletableFuture<>();
    private ExecutorService worker = newWorker();
    private volatile Thread thread;

    Run(Ensemble ensemble, IntConsumer reply) {
        this.ensemble = ensemble;
        this.reply = reply;
    }

    private ExecutorService newWorker() {
        return Executors.newSingleThreadExecutor(task -> {
            thread = new Thread(task, "quorate-test");
            thread.setDaemon(true);
            return thread;
        });
    }

    Ensemble ensemble() {
        return ensemble;
    }

    void cancel(String reason) {
        cancelled.complete(reason);
    }

    /** Throws if the run was cancelled. */
    void checkNotCancelled() {
        if (cancelled.isDone()) {
            throw new AssertionError(cancelled.join());
        }
    }

    /** Calls a method of the test on another thread, because one that ignores interrupts would block JUnit for good. */
    void call(Executable method) throws Throwable {
        CompletableFuture<Throwable> ended = new CompletableFuture<>();
        CompletableFuture<?> limit = cancelled.isDone()
                ? new CompletableFuture<>().completeOnTimeout(null, GRACE_SECONDS, TimeUnit.SECONDS)
                : cancelled;
        worker.execute(() -> {
            try {
                ensemble.site.enter();
                method.execute();
                ended.complete(null);
            } catch (Throwable error) {
                ended.complete(error);
            }
        });
        try {
            CompletableFuture.anyOf(ended, limit).get();
        } catch (InterruptedException e) {
            abandonWorker();
            throw e;
        }
        if (!ended.isDone()) {
            AssertionError error = new AssertionError(cancelled.join() + "; the stack trace shows where it was");
            error.setStackTrace(thread.getStackTrace());
            abandonWorker();
            throw error;
        }
        if (ended.join() != null) {
            throw ended.join();
        }
    }

    private void abandonWorker() throws InterruptedException {
        ExecutorService abandoned = worker;
        worker = newWorker();
        abandoned.shutdownNow();
        abandoned.awaitTermination(GRACE_SECONDS, TimeUnit.SECONDS);
    }

    /** Gives {@code quorate dev} the test's result, after which it removes the ensemble. */
    void finish(int exitCode) {
        worker.shutdown();
        ensemble.site.end();
        reply.accept(exitCode);
    }
}

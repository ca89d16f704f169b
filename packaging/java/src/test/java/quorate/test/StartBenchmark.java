package quorate.test;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.IntFunction;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooKeeper;

/** Measures the time from {@code new TestingCluster(3)} to the first session, for the kit's class and Curator's. */
public final class StartBenchmark {
    private static final int ROUNDS = 15;

    private StartBenchmark() {}

    /** Prints the medians and their ratio. */
    public static void main(String[] arguments) throws Exception {
        List<Long> kit = new ArrayList<>();
        List<Long> curator = new ArrayList<>();
        // The two take turns, so that they meet the same load. The first round loads their classes, and is left out.
        for (int round = 0; round <= ROUNDS; round++) {
            kit.add(millisToFirstSession(TestingCluster::new));
            // A port that Curator has chosen twice would end this JVM.
            curator.add(millisToFirstSession(
                    size -> new org.apache.curator.test.TestingCluster(TestingCluster.specsWithDistinctPorts(size))));
        }
        System.out.printf("From new TestingCluster(3) to the first session, in %d rounds:%n", ROUNDS);
        kit.remove(0);
        curator.remove(0);
        double ratio = median("Quorate", kit) / median("Curator", curator);
        System.out.printf("  Quorate / Curator: %.2f%n", ratio);
        // ZooKeeper's servers leave threads behind.
        System.exit(0);
    }

    private static double median(String name, List<Long> millis) {
        Collections.sort(millis);
        long median = millis.get(ROUNDS / 2);
        System.out.printf("  %s: median %d ms, from %d to %d%n", name, median, millis.get(0), millis.get(ROUNDS - 1));
        return median;
    }

    private static long millisToFirstSession(IntFunction<org.apache.curator.test.TestingCluster> create)
            throws Exception {
        long start = System.nanoTime();
        try (org.apache.curator.test.TestingCluster cluster = create.apply(3)) {
            cluster.start();
            CountDownLatch connected = new CountDownLatch(1);
            try (ZooKeeper client = new ZooKeeper(cluster.getConnectString(), 30_000, event -> {
                if (event.getState() == KeeperState.SyncConnected) {
                    connected.countDown();
                }
            })) {
                if (!connected.await(2, TimeUnit.MINUTES)) {
                    throw new IllegalStateException("no session with " + cluster.getClass().getName());
                }
                return TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - start);
            }
        }
    }
}

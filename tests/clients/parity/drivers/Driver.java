import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher.Event;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/** Drives the Java client, from version 3.4 on. libraries.py describes the commands. */
public final class Driver {
    private Driver() {}

    private static void report(WatchedEvent event) {
        if (event.getType() != Event.EventType.None) {
            System.out.println("! " + event.getPath());
        } else if (event.getState() == Event.KeeperState.SyncConnected) {
            System.out.println("* connected");
        } else if (event.getState() == Event.KeeperState.Expired) {
            System.out.println("* expired");
        } else {
            System.out.println("* disconnected");
        }
    }

    private static void run(ZooKeeper client, String[] words) throws KeeperException, InterruptedException {
        switch (words[0]) {
            case "create" -> client.create(words[1], words[2].getBytes(), ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
            case "set" -> client.setData(words[1], words[2].getBytes(), -1);
            case "exists" -> client.exists(words[1], true);
            case "children" -> client.getChildren(words[1], false);
            default -> throw new IllegalArgumentException(words[0]);
        }
    }

    /** Like an application, it handles KeeperException and no other exception. */
    public static void main(String[] arguments) throws Exception {
        ZooKeeper client = new ZooKeeper(arguments[0], Integer.parseInt(arguments[1]), Driver::report);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            try {
                run(client, line.split(" "));
                System.out.println("= 0");
            } catch (KeeperException error) {
                System.out.println("= " + error.code().intValue());
            }
        }
    }
}

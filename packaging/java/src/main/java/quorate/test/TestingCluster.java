package quorate.test;

import java.io.IOException;
import java.lang.reflect.Method;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.curator.test.InstanceSpec;
import org.apache.curator.test.QuorumConfigBuilder;
import org.apache.curator.test.TestingZooKeeperServer;
import org.apache.zookeeper.ZooKeeper;

/** Replaces Curator's {@code TestingCluster} with Quorate servers, each of which runs in a process of its own. */
public class TestingCluster extends org.apache.curator.test.TestingCluster {
    private static final int ELECTION_SECONDS = 5;

    private final Map<InstanceSpec, Server> servers = new LinkedHashMap<>();

    /** Creates an ensemble of this many servers on free ports. */
    public TestingCluster(int size) {
        this(specsWithDistinctPorts(size));
    }

    /** Creates an ensemble of these servers. */
    public TestingCluster(InstanceSpec... specs) {
        this(List.of(specs));
    }

    /** Creates an ensemble of these servers. */
    public TestingCluster(Collection<InstanceSpec> specs) {
        super(Map.of());
        specs.forEach(spec -> add(spec, specs));
    }

    /** Creates a server for each key, whose configuration lists the servers in the value. */
    public TestingCluster(Map<InstanceSpec, Collection<InstanceSpec>> specs) {
        super(Map.of());
        specs.forEach(this::add);
    }

    /** Curator's {@code makeSpecs} releases each port before it asks for the next, and sometimes gets one twice. */
    static List<InstanceSpec> specsWithDistinctPorts(int size) {
        Iterator<Integer> ports = Stream.generate(InstanceSpec::getRandomPort).distinct().iterator();
        // As in Curator, the servers get the ids from 1 on, and later specs continue from there.
        InstanceSpec.reset();
        return Stream.generate(() -> new InstanceSpec(null, ports.next(), ports.next(), ports.next(), true, -1))
                .limit(size)
                .collect(Collectors.toList());
    }

    private void add(InstanceSpec spec, Collection<InstanceSpec> members) {
        int index = new ArrayList<>(members).indexOf(spec);
        if (index < 0) {
            throw new IllegalStateException("a server must be among its own members: " + spec);
        }
        if (servers.containsKey(spec)) {
            throw new IllegalArgumentException("two servers have the same host and port: " + spec);
        }
        servers.put(spec, new Server(new QuorumConfigBuilder(members), index));
    }

    @Override
    public Collection<InstanceSpec> getInstances() {
        return servers.values().stream().map(Server::getInstanceSpec).collect(Collectors.toList());
    }

    @Override
    public List<TestingZooKeeperServer> getServers() {
        return new ArrayList<>(servers.values());
    }

    /** Starts the servers, and waits up to five seconds until all of them serve. */
    @Override
    public void start() throws Exception {
        for (Server server : servers.values()) {
            server.start();
        }
        // Two of three would accept a client, and lose their quorum if the test removed one before the third has
        // joined. The end of the wait is no error, because some tests build ensembles that never serve.
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(ELECTION_SECONDS);
        while (servers.values().stream().anyMatch(Server::isJoining) && System.nanoTime() - deadline < 0) {
            Thread.sleep(Server.POLL_MILLIS);
        }
    }

    @Override
    public void stop() throws IOException {
        servers.values().forEach(Server::stop);
    }

    @Override
    public void close() throws IOException {
        // A directory that cannot be deleted must not leave the other servers running.
        stop();
        for (Server server : servers.values()) {
            server.close();
        }
    }

    @Override
    public boolean killServer(InstanceSpec instance) throws Exception {
        Optional.ofNullable(servers.get(instance)).ifPresent(Server::kill);
        return servers.containsKey(instance);
    }

    @Override
    public boolean restartServer(InstanceSpec instance) throws Exception {
        if (servers.containsKey(instance)) {
            servers.get(instance).restart();
        }
        return servers.containsKey(instance);
    }

    @Override
    public InstanceSpec findConnectionInstance(ZooKeeper client) throws Exception {
        Method remoteAddress = ZooKeeper.class.getDeclaredMethod("testableRemoteSocketAddress");
        remoteAddress.setAccessible(true);
        InetSocketAddress address = (InetSocketAddress) remoteAddress.invoke(client);
        return getInstances().stream()
                .filter(spec -> address != null && spec.getPort() == address.getPort())
                .findFirst()
                .orElse(null);
    }
}

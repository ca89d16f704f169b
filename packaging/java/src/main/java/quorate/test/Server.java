package quorate.test;

import static java.util.stream.Collectors.toList;

import java.io.IOException;
import java.io.OutputStream;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Properties;
import java.util.StringJoiner;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import org.apache.curator.test.DirectoryUtils;
import org.apache.curator.test.FailedServerStartException;
import org.apache.curator.test.InstanceSpec;
import org.apache.curator.test.QuorumConfigBuilder;
import org.apache.curator.test.TestingZooKeeperServer;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig;

/**
 * One of Curator's test servers as a process of {@code quorate serve}. Tests choose each server's ports and directory,
 * and start it on its own, which {@code quorate dev} does not allow. But in a test that has an ensemble, the server's
 * port leads to that, so that its faults reach the clients.
 */
final class Server extends TestingZooKeeperServer {
    static final int POLL_MILLIS = 5;

    /** The system properties that ZooKeeper's server would read if it ran in this JVM. */
    private static final Pattern SERVER_PROPERTY =
            Pattern.compile("(zookeeper|znode|readonlymode|jute)\\..*|java\\.security\\.auth\\.login\\.config");
    /** Curator and ZooKeeper's embedded server set these themselves, and each would cause a warning. */
    private static final Pattern INTERNAL_PROPERTY = Pattern.compile("zookeeper\\.(jmx\\..*|server\\.\\d+)");
    private static final Pattern SERVING = Pattern.compile("Mode: (leader|follower|observer|standalone)");
    private static final int PROBE_TIMEOUT_MILLIS = 2000;

    /** Custom properties that say nothing about what a client gets. */
    private static final Pattern INVISIBLE_PROPERTY = Pattern.compile("admin\\..*|4lw\\..*|clientPortAddress");

    private final QuorumConfigBuilder builder;
    private final int index;
    private volatile int port;
    private boolean wasStarted;
    private boolean isClosed;
    private Child child;
    /** The ensemble that the server has stood for. */
    private Site site;
    private Forwarder forwarder;

    Server(QuorumConfigBuilder builder, int index) {
        super(builder, index);
        this.builder = builder;
        this.index = index;
        port = getInstanceSpec().getPort();
    }

    /** As in Curator, only {@link #restart} starts a server a second time. */
    @Override
    public synchronized void start() throws Exception {
        if (!wasStarted && !isClosed) {
            restart();
        }
    }

    @Override
    public synchronized void restart() throws Exception {
        if (isClosed) {
            throw new IllegalStateException("cannot restart a server that is closed");
        }
        stop();
        wasStarted = true;
        if (port == 0) {
            port = InstanceSpec.getRandomPort();
        }
        try {
            if (!forward()) {
                child = new Child();
                launch();
            }
        } catch (IllegalStateException e) {
            kill();
            throw new FailedServerStartException(e.getMessage());
        } catch (Exception e) {
            kill();
            throw e;
        }
    }

    /** Stands for a server of the test's ensemble, if there is one. */
    private boolean forward() throws IOException {
        site = site != null && site.exists() ? site : Site.current().orElse(null);
        if (site == null) {
            return false;
        }
        if (!site.claim(builder.getInstanceSpecs().stream().map(InstanceSpec::getDataDirectory).collect(toList()))) {
            System.err.println("quorate: the server on port " + port + " gets no faults, because the test's ensemble "
                    + "has the data of an earlier one");
            site = null;
            return false;
        }
        checkSettings();
        site.revive(counterpart());
        // All clients of a standalone server get the same one, because they expect to see each other's writes.
        forwarder = new Forwarder(getInstanceSpec().getHostname(), port, site.addresses().get(index));
        return true;
    }

    private void checkSettings() throws IOException {
        if (builder.size() > 1 && builder.size() != site.addresses().size()) {
            throw new IllegalStateException("the cluster has " + builder.size() + " servers, but the test's ensemble "
                    + "has " + site.addresses().size() + "; add @WithQuorate(servers = " + builder.size() + ")");
        }
        InstanceSpec spec = getInstanceSpec();
        Map<String, Object> wanted = new TreeMap<>(spec.getCustomProperties());
        if (spec.getTickTime() >= 0) {
            wanted.put("tickTime", spec.getTickTime());
        }
        Properties settings = site.settings();
        wanted.forEach((key, value) -> {
            if (!INVISIBLE_PROPERTY.matcher(key).matches() && !value.toString().equals(settings.get(key))) {
                throw new IllegalStateException("the server stands for the test's ensemble, which lacks its setting; "
                        + "add @WithQuorate(settings = \"" + key + "=" + value + "\")");
            }
        });
    }

    private void launch() throws Exception {
        Properties settings = builder.buildConfigProperties(index, port);
        boolean isStandalone = settings.stringPropertyNames().stream().noneMatch(key -> key.startsWith("server."));
        if (isStandalone) {
            settings.putIfAbsent("clientPortAddress", getInstanceSpec().getHostname());
        }
        settings.put("admin.enableServer", "false");
        settings.put("4lw.commands.whitelist", "*");
        if (QuorumPeerConfig.isReconfigEnabled()) {
            settings.putIfAbsent("reconfigEnabled", "true");
        }
        // Custom properties can be numbers, which cannot be stored.
        settings.replaceAll((key, value) -> value.toString());
        Path file = child.directory().resolve("zoo.cfg");
        try (OutputStream output = Files.newOutputStream(file)) {
            settings.store(output, null);
        }

        ProcessBuilder command = new ProcessBuilder(child.program(), "serve", file.toString());
        command.environment().remove("JVMFLAGS");
        command.environment().put("SERVER_JVMFLAGS", systemProperties());
        command.environment().putIfAbsent("RUST_LOG", "warn");
        // `envi` shows this directory, which tells this server from another one that already has the port.
        command.environment().put("TMPDIR", child.directory().toString());
        Process process = child.start(command.redirectErrorStream(true), line -> true);
        // A member of an ensemble has started before there is a leader, because the other members start after it.
        await(process, "envi", child.directory().getFileName().toString());
        if (isStandalone) {
            await(process, "srvr", "Mode: ");
        }
    }

    /** Returns whether the server runs, but does not serve clients yet. */
    synchronized boolean isJoining() {
        return child != null && !SERVING.matcher(send("srvr")).find();
    }

    private static String systemProperties() {
        StringJoiner flags = new StringJoiner(" ");
        for (String key : System.getProperties().stringPropertyNames()) {
            if (SERVER_PROPERTY.matcher(key).matches() && !INTERNAL_PROPERTY.matcher(key).matches()) {
                String flag = "-D" + key + "=" + System.getProperty(key, "");
                if (flag.chars().anyMatch(Character::isWhitespace)) {
                    System.err.println("quorate: the server does not get the system property " + key + ", because "
                            + "it contains white space; set it as a custom property of the InstanceSpec");
                } else {
                    flags.add(flag);
                }
            }
        }
        return flags.toString();
    }

    private void await(Process process, String word, String expected) throws InterruptedException {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(Child.START_SECONDS);
        while (!send(word).contains(expected)) {
            if (process.waitFor(POLL_MILLIS, TimeUnit.MILLISECONDS) || System.nanoTime() - deadline > 0) {
                throw new IllegalStateException("no server started on port " + port + ": " + child.explain("serve"));
            }
        }
    }

    /** Returns the response to a four-letter word, which is empty if there is none. */
    private String send(String word) {
        try (Socket socket = new Socket(Proxy.NO_PROXY)) {
            socket.connect(new InetSocketAddress(getInstanceSpec().getHostname(), port), PROBE_TIMEOUT_MILLIS);
            socket.setSoTimeout(PROBE_TIMEOUT_MILLIS);
            socket.getOutputStream().write(word.getBytes(StandardCharsets.UTF_8));
            return new String(socket.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        } catch (IOException e) {
            return "";
        }
    }

    @Override
    public int getLocalPort() {
        if (port == 0) {
            throw new IllegalStateException("the server gets its port when it starts");
        }
        return port;
    }

    @Override
    public synchronized void kill() {
        if (child != null) {
            child.kill();
            child = null;
        }
        stop();
    }

    /** To close the port would not be enough, because Curator learns the ensemble's own addresses. */
    @Override
    public synchronized void stop() {
        if (forwarder != null && site.exists()) {
            site.kill(counterpart());
        }
        release();
    }

    private String counterpart() {
        return builder.size() > 1 ? Integer.toString(index + 1) : "all";
    }

    private void release() {
        if (child != null) {
            child.close();
            child = null;
        }
        if (forwarder != null) {
            forwarder.close();
            forwarder = null;
        }
    }

    @Override
    public synchronized void close() throws IOException {
        release();
        if (site != null && site.exists()) {
            site.revive(counterpart());
        }
        builder.close();
        // As in Curator, closing a server that has never run keeps its directory, and it can still be started.
        if (wasStarted && !isClosed) {
            isClosed = true;
            if (getInstanceSpec().deleteDataDirectoryOnClose()) {
                DirectoryUtils.deleteRecursively(getInstanceSpec().getDataDirectory());
                if (site != null && builder.size() == 1) {
                    site.deleteData();
                }
            }
        }
    }
}

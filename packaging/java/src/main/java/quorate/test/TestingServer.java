package quorate.test;

import java.io.File;
import java.io.IOException;
import java.lang.reflect.Field;
import org.apache.curator.test.InstanceSpec;
import org.apache.curator.test.QuorumConfigBuilder;
import org.apache.curator.test.TestingZooKeeperServer;

/** Replaces Curator's {@code TestingServer} with a standalone Quorate server, which runs in a process of its own. */
public class TestingServer extends org.apache.curator.test.TestingServer {
    private final Server server;

    /** Starts a server on a free port. */
    public TestingServer() throws Exception {
        this(true);
    }

    /** Creates a server on a free port, and starts it if {@code start} is set. */
    public TestingServer(boolean start) throws Exception {
        this(0, null, start);
    }

    /** Starts a server on this port, or on a free one if it is not positive. */
    public TestingServer(int port) throws Exception {
        this(port, null, true);
    }

    /** Creates a server on this port, and starts it if {@code start} is set. */
    public TestingServer(int port, boolean start) throws Exception {
        this(port, null, start);
    }

    /** Starts a server with this port and data directory. Closing the server deletes the directory. */
    public TestingServer(int port, File directory) throws Exception {
        this(port, directory, true);
    }

    /** Creates a server with this port and data directory, and starts it if {@code start} is set. */
    public TestingServer(int port, File directory, boolean start) throws Exception {
        this(new InstanceSpec(directory, port > 0 ? port : -1, -1, -1, true, -1), start);
    }

    /** Creates the server that {@code spec} describes, and starts it if {@code start} is set. */
    @SuppressWarnings("this-escape") // Only a field of the superclass is read, which is complete by then.
    public TestingServer(InstanceSpec spec, boolean start) throws Exception {
        super(spec, false);
        server = new Server(inheritedBuilder(spec), 0);
        if (start) {
            try {
                server.start();
            } catch (Exception e) {
                // The caller gets no object to close. The data directory may be the caller's, so it stays.
                inheritedBuilder(spec).close();
                throw e;
            }
        }
    }

    /** Returns the superclass's builder if it can, because only closing that removes the temporary file it has made. */
    private QuorumConfigBuilder inheritedBuilder(InstanceSpec spec) {
        try {
            Field unused = org.apache.curator.test.TestingServer.class.getDeclaredField("testingZooKeeperServer");
            Field builder = TestingZooKeeperServer.class.getDeclaredField("configBuilder");
            Field.setAccessible(new Field[] {unused, builder}, true);
            return (QuorumConfigBuilder) builder.get(unused.get(this));
        } catch (ReflectiveOperationException | RuntimeException e) {
            return new QuorumConfigBuilder(spec);
        }
    }

    @Override
    public int getPort() {
        return server.getLocalPort();
    }

    @Override
    public void start() throws Exception {
        server.start();
    }

    @Override
    public void stop() throws IOException {
        server.stop();
    }

    @Override
    public void restart() throws Exception {
        server.restart();
    }

    @Override
    public void close() throws IOException {
        server.close();
    }
}

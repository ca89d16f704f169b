package org.apache.curator.test;

import java.io.IOException;
import java.util.HashMap;
import java.util.Map;

/** Replaces Curator's class of the same name, so that compiled tests get the servers of the Java test kit. */
public class ZooKeeperServerEmbeddedAdapter implements ZooKeeperMainFace {
    private volatile TestingZooKeeperServer server;

    @Override
    public void start(QuorumPeerConfigBuilder builder) {
        try {
            // The builder does not show the other members, so its whole configuration becomes custom properties.
            Map<String, Object> settings = new HashMap<>();
            builder.buildProperties().forEach((key, value) -> settings.put(key.toString(), value));
            int port = Integer.parseInt(settings.remove("clientPort").toString());
            InstanceSpec own = builder.getInstanceSpec();
            InstanceSpec spec = new InstanceSpec(
                own.getDataDirectory(), port, 0, 0, false, own.getServerId(), -1, -1, settings, own.getHostname());
            server = new quorate.test.TestingCluster(spec).getServers().get(0);
            server.start();
        } catch (Exception error) {
            throw new FailedServerStartException(error);
        }
    }

    @Override
    public int getClientPort() {
        return server.getLocalPort();
    }

    @Override
    public void kill() {
        if (server != null) {
            server.kill();
        }
    }

    @Override
    public void close() throws IOException {
        if (server != null) {
            server.close();
        }
    }
}

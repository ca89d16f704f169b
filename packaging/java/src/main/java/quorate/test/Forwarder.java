package quorate.test;

import java.io.Closeable;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.HashSet;
import java.util.Set;

/** Passes the connections to a port on to another address, because tests choose the ports of their servers. */
final class Forwarder implements AutoCloseable {
    private final ServerSocket listener = new ServerSocket();
    private final InetSocketAddress target;
    private final Set<Socket> sockets = new HashSet<>();
    private final Thread acceptor;

    Forwarder(String host, int port, String address) throws IOException {
        int colon = address.lastIndexOf(':');
        target = new InetSocketAddress(address.substring(0, colon), Integer.parseInt(address.substring(colon + 1)));
        try {
            listener.bind(new InetSocketAddress(host, port));
        } catch (IOException e) {
            listener.close();
            String advice = !Boolean.getBoolean(Site.FORKED) ? "" : "; constructors and static initialisers also "
                    + "run in the JVM that searches, so start a server with a fixed port in @BeforeAll or @BeforeEach";
            throw new IllegalStateException("no server started on port " + port + ": " + e.getMessage() + advice, e);
        }
        acceptor = start(this::accept);
    }

    private void accept() {
        try {
            while (true) {
                Socket client = listener.accept();
                start(() -> connect(client));
            }
        } catch (IOException ignored) {
            // The forwarder is closed.
        }
    }

    private void connect(Socket client) {
        Socket server = new Socket(Proxy.NO_PROXY);
        try {
            synchronized (this) {
                if (listener.isClosed()) {
                    throw new IOException("closed");
                }
                sockets.addAll(Set.of(client, server));
            }
            server.connect(target);
            server.setTcpNoDelay(true);
            client.setTcpNoDelay(true);
            start(() -> sendRequests(client, server));
            server.getInputStream().transferTo(client.getOutputStream());
        } catch (IOException ignored) {
            // The client sees its connection close, as it would without the forwarder.
        } finally {
            close(client);
            close(server);
        }
    }

    private void sendRequests(Socket client, Socket server) {
        try {
            client.getInputStream().transferTo(server.getOutputStream());
            // The sender of a four-letter word still waits for the response.
            server.shutdownOutput();
        } catch (IOException e) {
            close(server);
        }
    }

    private synchronized void close(Closeable socket) {
        sockets.remove(socket);
        try {
            socket.close();
        } catch (IOException ignored) {
            // Nothing is left to send.
        }
    }

    private static Thread start(Runnable task) {
        Thread thread = new Thread(task, "quorate-forwarder");
        thread.setDaemon(true);
        thread.start();
        return thread;
    }

    @Override
    public void close() {
        synchronized (this) {
            close(listener);
            Set.copyOf(sockets).forEach(this::close);
        }
        try {
            // The port is free only when no thread waits on it.
            acceptor.join();
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }
}

package kahuna;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;

/** The connections for one purpose. Each request in flight has its own. */
final class Pool {
    /** An idle connection is closed after this time, unless it is the last one. */
    private static final Duration IDLE_MAX = Duration.ofSeconds(3);
    /** While this many connections are being opened, a request waits for one, so that a burst of virtual threads shares a few. */
    private static final int OPENING_MAX = 4;

    final Nodes nodes;
    private final Set<Connection> open = ConcurrentHashMap.newKeySet();
    // The fields below are guarded by this.
    /** The most recently used connection is the first. */
    private final Deque<Connection> idle = new ArrayDeque<>();
    private int opening;
    private boolean trimDue;
    private boolean closed;

    Pool(Nodes nodes) {
        this.nodes = nodes;
    }

    Connection take(Duration connectTimeout) throws IOException {
        InetSocketAddress node;
        synchronized (this) {
            awaitCapacity(connectTimeout);
            if (!idle.isEmpty()) return idle.pop();
            node = nodes.first();
            opening++;
        }
        try {
            var connection = new Connection(node, nodes.settings, connectTimeout);
            open.add(connection);
            return connection;
        } catch (IOException | ServerException e) { // While a password is changed, another node may accept it.
            if (!Thread.currentThread().isInterrupted()) nodes.demote(node);
            throw e;
        } finally {
            synchronized (this) {
                opening--;
                notify();
            }
        }
    }

    /** Takes back a connection that works. */
    synchronized void put(Connection connection) {
        idle.push(connection);
        notify();
        if (closed) drop(idle.pop());
        if (!trimDue) trim();
    }

    /** Closes a connection that has failed. If its node is at fault, the idle ones go too, since each would cost another attempt. */
    synchronized void fail(Connection connection) {
        boolean closedByPool = !open.contains(connection);
        drop(connection);
        if (closedByPool || Thread.currentThread().isInterrupted()) return;
        nodes.demote(connection.node);
        while (!idle.isEmpty()) drop(idle.pop());
    }

    /** Ends the commands in flight. A later request still works, but its connection is not kept. */
    synchronized void close() {
        closed = true;
        open.forEach(this::drop);
        idle.clear();
    }

    private void awaitCapacity(Duration timeout) throws IOException {
        try {
            for (Moment began = Moment.now(); idle.isEmpty() && opening >= OPENING_MAX; wait(timeout.toMillis())) {
                if (began.isOlderThan(timeout)) throw new IOException("no connection was opened within " + timeout.toMillis() + " ms");
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new IOException("the request was interrupted", e);
        }
    }

    private synchronized void trim() {
        while (idle.size() > 1 && idle.getLast().replied.isOlderThan(IDLE_MAX)) drop(idle.removeLast());
        trimDue = idle.size() > 1;
        if (trimDue) CompletableFuture.delayedExecutor(IDLE_MAX.toMillis(), TimeUnit.MILLISECONDS, Runnable::run).execute(this::trim);
    }

    private void drop(Connection connection) {
        open.remove(connection);
        connection.close();
    }
}

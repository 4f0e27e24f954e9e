package kahuna;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.BlockingDeque;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingDeque;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * The connections for one purpose. Each request in flight has its own. The requests that find no idle connection queue up, and
 * only the first few of them open one, so that a burst of virtual threads shares a moderate number.
 */
final class Pool {
    /** An idle connection is closed after this time, unless it is the last one. */
    private static final Duration IDLE_MAX = Duration.ofSeconds(3);
    private static final int OPENING_MAX = 4;
    /** Beyond this many connections, a request opens another only if none becomes idle for a while, as when all wait for locks. */
    private static final int PLENTY = 64;
    private static final long PLENTY_WAIT_MILLIS = 10;

    final Nodes nodes;
    private final Set<Connection> open = ConcurrentHashMap.newKeySet();
    /** The most recently used connection is the first. */
    private final BlockingDeque<Connection> idle = new LinkedBlockingDeque<>();
    private final Semaphore opening = new Semaphore(OPENING_MAX, true);
    private final AtomicBoolean trimDue = new AtomicBoolean();
    /** When a queued request last got a connection. The time in a queue that moves is no failure. */
    private volatile Moment served = Moment.now();
    private volatile boolean closed;

    Pool(Nodes nodes) {
        this.nodes = nodes;
    }

    Connection take(Duration timeout) throws IOException {
        if (idle.poll() instanceof Connection spare) return spare;
        try {
            while (!opening.tryAcquire(timeout.toMillis(), MILLISECONDS)) {
                if (served.isOlderThan(timeout)) throw new IOException("no connection was opened within " + timeout.toMillis() + " ms");
            }
            try {
                Connection spare = idle.poll(open.size() < PLENTY ? 0 : PLENTY_WAIT_MILLIS, MILLISECONDS);
                Connection connection = spare != null ? spare : connect(timeout);
                served = Moment.now();
                return connection;
            } finally {
                opening.release();
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new IOException("the request was interrupted", e);
        }
    }

    /** Takes back a connection that works. */
    void put(Connection connection) {
        idle.push(connection);
        if (closed) dropIdle();
        planTrim();
    }

    /** Closes a connection that has failed. If its node is at fault, the idle ones go too, since each would cost another attempt. */
    void fail(Connection connection) {
        boolean closedByPool = !open.contains(connection);
        drop(connection);
        if (closedByPool || Thread.currentThread().isInterrupted()) return;
        nodes.demote(connection.node);
        dropIdle();
    }

    /** Ends the commands in flight. A later request still works, but its connection is not kept. */
    void close() {
        closed = true;
        open.forEach(this::drop);
        dropIdle();
    }

    private Connection connect(Duration timeout) throws IOException {
        InetSocketAddress node = nodes.first();
        try {
            var connection = new Connection(node, nodes.settings, timeout);
            open.add(connection);
            return connection;
        } catch (IOException | ServerException e) { // While a password is changed, another node may accept it.
            if (!Thread.currentThread().isInterrupted()) nodes.demote(node);
            throw e;
        }
    }

    private void planTrim() {
        if (idle.size() < 2 || trimDue.getAndSet(true)) return;
        CompletableFuture.delayedExecutor(IDLE_MAX.toMillis(), MILLISECONDS, Thread::startVirtualThread).execute(() -> {
            idle.stream().skip(1).filter(spare -> spare.replied.isOlderThan(IDLE_MAX)).toList().stream().filter(idle::remove).forEach(this::drop);
            trimDue.set(false);
            planTrim();
        });
    }

    private void dropIdle() {
        while (idle.poll() instanceof Connection spare) drop(spare);
    }

    private void drop(Connection connection) {
        open.remove(connection);
        connection.close();
    }
}

package kahuna;

import java.io.IOException;
import java.net.SocketTimeoutException;
import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;
import redis.clients.jedis.exceptions.JedisConnectionException;

/** The attempts of one call, across the nodes. It is not safe for concurrent use. */
final class Request {
    /**
     * What a command does. A HARMLESS one changes nothing, or its caller cleans up after any failure. An IDEMPOTENT one takes effect
     * once, however often it arrives. A WRITE must not be repeated once it may have taken effect.
     */
    enum Effect { HARMLESS, IDEMPOTENT, WRITE }

    /** How long a request is repeated after its first failure. It does not count that attempt, which a silent node prolongs. */
    static final Duration TIMEOUT = Duration.ofSeconds(10);
    /** The time for each step of a connection's setup, and for a PING. */
    private static final Duration CONNECT_TIMEOUT = Duration.ofSeconds(2);
    /** After this idle time, a connection must answer a PING, so that no write is sent to a node that has already failed. */
    private static final Duration IDLE_TRUSTED = Duration.ofMillis(500);
    /** The silence after which the node is asked for its estimate. A silent node is thus left after the usual time for a reply. */
    private static final Duration ESTIMATE_INTERVAL = Connection.REPLY_TIME.minus(CONNECT_TIMEOUT);
    /** The longest time for a reply. A commit across partitions takes up to 25 s on the slowest healthy cluster. */
    private static final Duration REPLY_TIME_MAX = Duration.ofSeconds(30);
    private static final Duration PAUSE_MAX = Duration.ofSeconds(1);

    private final Runnable guard;
    private Pool pool;
    private Duration pause = Duration.ofMillis(10);
    /** The time for which the command may block on the server. */
    Duration block = Duration.ZERO;
    /** The time for a reply. If it is null, a reply gets block and the time that the node estimates. */
    Duration limit;
    Duration timeout = TIMEOUT;
    /** If it is not null, the request continues with this pool when a node refuses a new connection for lack of room. */
    Pool fallback;
    /** Whether an attempt that failed may have taken effect, or may still do so. */
    boolean inDoubt;
    /** When the last attempt was sent. */
    Moment sent;
    /** The ID of the cluster that got the last attempt. It is null for a server before 1.11.0. */
    String cluster;

    /** The guard runs before each attempt, and throws if the request is no longer wanted. */
    Request(Pool pool, Runnable guard) {
        this.pool = pool;
        this.guard = guard;
    }

    /** Repeats a command until it succeeds or must not be repeated. An interrupt ends only the attempt, and stays set. */
    Reply send(Effect effect, Object... command) {
        boolean interrupted = false;
        try {
            for (Moment failing = null; ; ) {
                interrupted |= Thread.interrupted();
                try {
                    if (failing != null) pause(PAUSE_MAX);
                    return attempt(command);
                } catch (InterruptedException _) {
                    interrupted = true;
                } catch (IOException e) {
                    if (failing == null) failing = Moment.now();
                    boolean repeatable = !inDoubt || effect != Effect.WRITE;
                    if (!repeatable || failing.isOlderThan(timeout)) throw new UnavailableException(e.getMessage(), e);
                }
            }
        } catch (RuntimeException e) { // A later refusal does not make the outcome of an earlier attempt known.
            if (!inDoubt || effect == Effect.HARMLESS) throw e;
            throw new UncertainException("the write may have taken effect, so read before you repeat it: " + e.getMessage(), e.getCause());
        } finally {
            if (interrupted) Thread.currentThread().interrupt();
        }
    }

    /** Sends a command once. An IOException means that another node may succeed. */
    Reply attempt(Object... command) throws IOException {
        guard.run();
        Connection connection = null;
        boolean reusable = false;
        boolean sending = false;
        try {
            connection = pool.take(limit == null ? CONNECT_TIMEOUT : Moment.min(limit, CONNECT_TIMEOUT));
            if (limit == null && connection.replied.isOlderThan(IDLE_TRUSTED)) connection.ping(CONNECT_TIMEOUT);
            guard.run(); // The close of the pool may have missed this connection.
            sent = Moment.now();
            cluster = connection.hello.field("cluster-id").text();
            sending = true;
            connection.send(command);
            if (limit == null) awaitReply(connection);
            Reply reply = connection.read(limit == null ? Connection.REPLY_TIME : limit);
            reusable = true;
            return reply;
        } catch (ServerException e) {
            boolean uncertain = e.code().equals("UNCERTAIN");
            inDoubt |= uncertain;
            reusable = !uncertain && !e.isTemporary();
            if (reusable) throw e;
            if (connection == null && fallback != null) pool = fallback;
            throw new IOException(e.getMessage(), e);
        } catch (IOException | JedisConnectionException e) {
            inDoubt |= sending;
            throw new IOException(connection == null ? e.getMessage() : "no reply from " + connection.node + ": " + e.getMessage(), e);
        } finally {
            if (connection != null && reusable) pool.put(connection);
            if (connection != null && !reusable) pool.fail(connection);
        }
    }

    /** Waits before the next attempt. The jitter keeps the clients of a failed node from returning all at once. */
    void pause(Duration longest) throws InterruptedException {
        pause = Moment.min(pause.multipliedBy(2), Moment.min(longest, PAUSE_MAX));
        Thread.sleep(ThreadLocalRandom.current().nextLong(pause.toMillis() / 2, pause.toMillis()));
    }

    /** Waits as long as the node says that a reply can take. That tells a slow cluster from a silent node or connection. */
    private void awaitReply(Connection connection) throws IOException {
        Moment began = Moment.now();
        Duration rest = ESTIMATE_INTERVAL;
        for (Duration wait = block.plus(rest); !connection.awaitReply(wait); wait = Moment.min(rest, ESTIMATE_INTERVAL)) {
            if (!rest.isPositive()) throw new SocketTimeoutException("timed out after " + began.elapsed().toMillis() + " ms");
            rest = began.restOf(block.plus(estimate(connection)));
        }
    }

    private Duration estimate(Connection silent) {
        try {
            var other = new Connection(silent.node, pool.nodes.settings, CONNECT_TIMEOUT);
            other.close();
            return Moment.min(Duration.ofMillis(other.hello.field("longest-reply-ms").number()), REPLY_TIME_MAX);
        } catch (IOException | ServerException _) {
            return Connection.REPLY_TIME;
        }
    }
}

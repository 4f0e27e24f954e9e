package kahuna;

import static java.nio.charset.StandardCharsets.UTF_8;
import static kahuna.Request.Effect.HARMLESS;
import static kahuna.Request.Effect.IDEMPOTENT;
import static kahuna.Request.Effect.WRITE;

import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.net.ssl.SSLContext;

/**
 * A client of one cluster. A program needs only one. It repeats a request on the next node as long as that is safe, and a write
 * whose outcome is unknown throws {@link UncertainException}.
 */
public final class Kahuna implements AutoCloseable {
    /** Matches the beginning of a command that changes the state of its connection, which later requests would inherit. */
    private static final Pattern STATEFUL = Pattern.compile("(?is)(AUTH|BEGIN|COMMIT|DISCARD|EXEC|HELLO|KWATCH|MONITOR|MULTI|QUIT|READONLY"
            + "|RESET|ROLLBACK|SELECT|[PS]?(UN)?SUBSCRIBE|WATCH|CLIENT (REPLY|TRACKING)|LEASE .* CONNECTION)( |$)");
    private static final Duration TTL_MIN = Duration.ofMillis(500);
    /** How long the server remembers the idempotency key of {@link #next(String)}. It is far longer than the retries. */
    private static final Duration IDEMPOTENCY_TIME = Request.TIMEOUT.plusMinutes(10);
    private static final String CLOSED = "the client is closed";

    final Pool pool;
    /** The ends of the open sessions and mirrors. */
    private final Set<CompletableFuture<String>> children = ConcurrentHashMap.newKeySet();
    private volatile boolean closed;

    private Kahuna(Settings settings) {
        pool = new Pool(new Nodes(settings));
    }

    /** Returns a client with the default options; see {@link Builder#connect}. */
    public static Kahuna connect(String... addresses) {
        return builder().connect(addresses);
    }

    /** Returns a builder for a client with other options. */
    public static Builder builder() {
        return new Builder();
    }

    /** Opens a session. The TTL is how long its locks and keys outlive this process, and must be at least 500 ms. */
    public Session session(Duration ttl) {
        require(ttl.compareTo(TTL_MIN) >= 0, "the TTL is " + ttl.toMillis() + " ms; give at least " + TTL_MIN.toMillis() + " ms");
        var session = new Session(this, ttl);
        adopt(session.lease.ended);
        return session;
    }

    /** Returns a copy of the keys with a prefix, once it has listed them. */
    public Mirror mirror(String prefix) {
        return mirror(prefix, _ -> {});
    }

    /**
     * Is {@link #mirror(String)} with a callback, which runs after each listing and each commit, the first time before this method
     * returns. The copy does not change during a call.
     */
    public Mirror mirror(String prefix, Consumer<Mirror> onChange) {
        requireOpen();
        var mirror = new Mirror(pool.nodes, prefix, onChange);
        adopt(mirror.closed);
        return mirror;
    }

    /** Returns the value and the revision of a string key. */
    public Optional<Entry> get(String key) {
        Reply entry = send(HARMLESS, "KGET", key, "META");
        String type = entry.field("type").text();
        if (type != null) throw new ServerException("WRONGTYPE key " + key + " is a " + type + "; read it with call");
        return entry.isNil() ? Optional.empty() : Optional.of(new Entry(entry.field("value").text(), entry.field("revision").number()));
    }

    /** Writes a key, and returns its new revision. */
    public long set(String key, String value) {
        return send(WRITE, "KSET", key, value).number();
    }

    /**
     * Writes a key if it has a revision, and returns the new one. The revision 0 requires that the key does not exist.
     *
     * @throws ConditionException if the key has another revision
     */
    public long set(String key, String value, long revision) {
        Reply written = send(WRITE, "KSET", key, value, "IFREV", revision);
        if (written.isNil()) throw new ConditionException("key " + key + " does not have revision " + revision + "; read it again", null);
        return written.number();
    }

    /** Deletes a key, and reports whether it existed. */
    public boolean delete(String key) {
        return send(WRITE, "KDEL", key).number() == 1;
    }

    /** Returns the next number of a sequence. The client's retries skip no number. */
    public long next(String sequence) {
        return send(IDEMPOTENT, "SEQNEXT", sequence, "IDEM", UUID.randomUUID(), "PX", IDEMPOTENCY_TIME.toMillis()).number();
    }

    /** Is {@link #next(String)} for a caller that may retry too: for a day by default, the same key gets the same number. */
    public long next(String sequence, String idempotencyKey) {
        return send(IDEMPOTENT, "SEQNEXT", sequence, "IDEM", idempotencyKey).number();
    }

    /**
     * Sends any command that leaves the state of its connection unchanged, and treats it as a write. The reply is null, a Long,
     * a String or a List of these.
     */
    public Object call(String... command) {
        return call(Duration.ZERO, command);
    }

    /** Is {@link #call(String...)} for a command that can block for the given time, such as BLPOP. */
    public Object call(Duration block, String... command) {
        require(command.length > 0, "the command is empty");
        require(!STATEFUL.matcher(String.join(" ", command)).lookingAt(), command[0] + " would change a shared connection; send it with Jedis");
        var request = new Request(pool, this::requireOpen);
        request.block = block;
        return request.send(WRITE, List.of(command)).decoded();
    }

    /**
     * Ends the waits and the mirrors, and stops the renewals, so that the open sessions are lost. It releases no lock, because
     * the work may still be running. Closing a session does, also afterwards.
     */
    @Override
    public void close() {
        closed = true;
        children.forEach(end -> end.complete(CLOSED));
        pool.close();
    }

    void requireOpen() {
        if (closed) throw new IllegalStateException(CLOSED);
    }

    private void adopt(CompletableFuture<String> end) {
        children.add(end);
        end.thenRun(() -> children.remove(end));
        if (closed) end.complete(CLOSED);
    }

    private Reply send(Request.Effect effect, Object... command) {
        return new Request(pool, this::requireOpen).send(effect, List.of(command));
    }

    private static void require(boolean condition, String otherwise) {
        if (!condition) throw new IllegalArgumentException(otherwise);
    }

    /** The options of a client. It is not safe for concurrent use. */
    public static final class Builder {
        private static final Pattern ADDRESS = Pattern.compile("([\\w.-]+|\\[[\\w:.%]+\\]):(\\d{1,5})");
        private static final int LABEL_BYTES_MAX = 200;

        private String user = "default";
        private Supplier<String> password;
        private Supplier<SSLContext> tls;
        private int database;
        private String label = "";
        private boolean spread;

        private Builder() {}

        /** Sets the user, who also needs a password. */
        public Builder user(String user) {
            this.user = Objects.requireNonNull(user);
            return this;
        }

        /** Sets the password. */
        public Builder password(String password) {
            Objects.requireNonNull(password);
            return password(() -> password);
        }

        /** Sets a function that each new connection calls, so that a running program gets a changed password. */
        public Builder password(Supplier<String> password) {
            this.password = Objects.requireNonNull(password);
            return this;
        }

        /** Turns TLS on. The server's certificate must be for the host as the address names it. */
        public Builder tls(SSLContext context) {
            Objects.requireNonNull(context);
            return tls(() -> context);
        }

        /** Turns TLS on with a function that each new connection calls, so that a running program gets a renewed certificate. */
        public Builder tls(Supplier<SSLContext> context) {
            tls = Objects.requireNonNull(context);
            return this;
        }

        /** Selects a database. The default is 0. */
        public Builder database(int database) {
            this.database = database;
            return this;
        }

        /** Sets the name that the lists of holders, waiters and connections show, of up to 200 bytes. */
        public Builder label(String label) {
            int size = label.getBytes(UTF_8).length;
            require(size <= LABEL_BYTES_MAX, "the label has " + size + " bytes; use at most " + LABEL_BYTES_MAX);
            this.label = label;
            return this;
        }

        /** Tries the nodes in a random order, so that the processes of a fleet use all of them evenly. */
        public Builder spread() {
            spread = true;
            return this;
        }

        /** Returns a client that connects on first use. Each argument is HOST:PORT, or a list of those with commas. */
        public Kahuna connect(String... addresses) {
            require(password != null || user.equals("default"), "the user " + user + " has no password; set one");
            var parsed = Stream.of(String.join(",", addresses).split(",", -1)).map(Builder::parse).toList();
            return new Kahuna(new Settings(parsed, spread, user, password, tls, database, label));
        }

        private static InetSocketAddress parse(String address) {
            var parts = ADDRESS.matcher(address.strip());
            require(parts.matches(), "the address \"" + address + "\" is not HOST:PORT");
            return InetSocketAddress.createUnresolved(parts.group(1), Integer.parseInt(parts.group(2)));
        }
    }
}

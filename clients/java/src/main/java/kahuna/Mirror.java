package kahuna;

import static java.util.stream.Collectors.groupingBy;
import static java.util.stream.Collectors.toList;
import static kahuna.Request.Effect.HARMLESS;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Consumer;

/**
 * A local copy of the string keys with a prefix, which changes one whole commit at a time. Its methods never wait for a server.
 * It lists the keys again whenever it cannot follow their changes, for example after the cluster was restored or replaced.
 */
public final class Mirror implements AutoCloseable {
    /** The time between two confirmations that the copy is current. The reply to a wait is none, because it involves no other node. */
    private static final Duration CONFIRM_INTERVAL = Duration.ofSeconds(3);

    final CompletableFuture<String> closed = new CompletableFuture<>();
    private final Pool pool;
    private final String prefix;
    private final Consumer<Mirror> onChange;
    /** The value of a collection is null. Guarded by this. */
    private SortedMap<String, String> keys;
    /** The copy has every change that was committed before this moment. */
    private volatile Moment current;
    private volatile KahunaException failure;

    // Only the thread that follows the keys uses the fields below.
    /** The cluster of the last listing. A timestamp means nothing in another. */
    private String cluster;
    /** The copy has every change up to this timestamp. It is 0 if the keys must be listed. */
    private long position;
    /** A timestamp, and when it was requested. A position that reaches it confirms that moment. */
    private long goal;
    private Moment goalRequested;

    Mirror(Nodes nodes, String prefix, Consumer<Mirror> onChange) {
        this.prefix = Objects.requireNonNull(prefix);
        this.onChange = Objects.requireNonNull(onChange);
        pool = new Pool(nodes);
        closed.thenRun(pool::close);
        try {
            list();
        } catch (RuntimeException e) {
            close();
            throw e;
        }
        Thread.ofPlatform().daemon().name("kahuna-mirror").start(this::follow);
    }

    /** Returns the value of a key, whose name includes the prefix. */
    public synchronized Optional<String> get(String key) {
        return Optional.ofNullable(keys.get(key));
    }

    /** Returns a copy of all keys and their values. Unlike several calls of {@link #get}, it never mixes two commits. */
    public synchronized SortedMap<String, String> entries() {
        var copy = new TreeMap<>(keys);
        copy.values().removeIf(Objects::isNull);
        return copy;
    }

    /** Returns the time since a server last confirmed that the copy is current. The copy has every change that is older. */
    public Duration age() {
        return current.elapsed();
    }

    /** Returns the last error since that confirmation. */
    public Optional<KahunaException> error() {
        return Optional.ofNullable(failure);
    }

    /** Stops following the keys. The copy stays readable. */
    @Override
    public void close() {
        closed.complete("the mirror is closed");
    }

    private void follow() {
        while (!closed.isDone()) {
            try {
                if (position != 0) {
                    readPage();
                } else {
                    Thread.sleep(ThreadLocalRandom.current().nextInt(500, 1000)); // The mirrors of a fleet must not list all at once.
                    list();
                }
            } catch (KahunaException e) {
                failure = e;
                if (e instanceof ServerException) position = 0;
            } catch (InterruptedException _) {
                // Only close ends a mirror.
            }
        }
    }

    private void list() {
        var request = new Request(pool, this::requireOpen);
        goal = request.send(HARMLESS, "TIMESTAMP").number();
        goalRequested = request.sent;
        cluster = request.cluster;
        send(Duration.ZERO, "KCHANGES", prefix, "SINCE", goal, "COUNT", 1, "KEYSONLY"); // The user may lack the permission for the feed.
        var listed = new TreeMap<String, String>();
        for (Reply entry : Reply.allPages(after -> send(Duration.ZERO, "KPREFIX", prefix, "ASOF", goal, after))) {
            listed.put(entry.part(0).text(), entry.part(1).text());
        }
        synchronized (this) {
            keys = listed;
        }
        advance(goal);
        changed();
    }

    private void readPage() {
        if (position >= goal && goalRequested.isOlderThan(CONFIRM_INTERVAL)) {
            Moment requested = Moment.now();
            goal = send(Duration.ZERO, "TIMESTAMP").number();
            goalRequested = requested;
        }
        Duration block = position < goal ? Duration.ZERO : Moment.max(goalRequested.restOf(CONFIRM_INTERVAL), Duration.ZERO);
        Reply page = send(block, "KCHANGES", prefix, "SINCE", position, block.isZero() ? List.of() : List.of("BLOCK", block.toMillis() + 1));
        var commits = page.part(1).parts().stream().collect(groupingBy(change -> change.part(0).number(), TreeMap::new, toList()));
        for (List<Reply> commit : commits.values()) {
            if (!apply(commit)) {
                position = 0;
                return;
            }
            changed();
        }
        advance(page.part(0).number());
    }

    /** Applies a commit, unless it lacks a value, as that of a NOREV key does that has been replaced since. A collection needs none. */
    private synchronized boolean apply(List<Reply> commit) {
        requireOpen();
        if (commit.stream().anyMatch(change -> lacksValue(change) && keys.getOrDefault(change.part(1).text(), "") != null)) return false;
        for (Reply change : commit) {
            keys.put(change.part(1).text(), change.part(3).text());
            if (change.part(3).isNil() && !lacksValue(change)) keys.remove(change.part(1).text());
        }
        return true;
    }

    /** A change is a timestamp, a key, a revision and, if it is available, a value. */
    private static boolean lacksValue(Reply change) {
        return change.parts().size() < 4;
    }

    private void advance(long to) {
        position = to;
        if (position < goal) return;
        current = goalRequested;
        failure = null;
    }

    private Reply send(Duration block, Object... command) {
        var request = new Request(pool, this::requireOpen);
        request.block = block;
        Reply reply = request.send(HARMLESS, command);
        if (Objects.equals(request.cluster, cluster)) return reply;
        position = 0;
        throw new UnavailableException("the addresses lead to cluster " + request.cluster + " instead of " + cluster, null);
    }

    private void requireOpen() {
        if (closed.isDone()) throw new LostException(closed.join(), null);
    }

    private void changed() {
        try {
            onChange.accept(this);
        } catch (Throwable e) { // Other languages on the JVM can throw checked exceptions here.
            Session.LOG.log(System.Logger.Level.ERROR, "the callback of the mirror of " + prefix + " failed", e);
        }
    }
}

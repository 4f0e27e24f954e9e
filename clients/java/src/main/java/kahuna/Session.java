package kahuna;

import static java.lang.System.Logger.Level.WARNING;
import static java.util.stream.Collectors.toSet;
import static kahuna.Request.Effect.HARMLESS;
import static kahuna.Request.Effect.WRITE;

import java.io.IOException;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/**
 * A lease that renews itself, with the locks, leaderships and registrations that are attached to it. All of them end with the
 * session. A lost session stays lost, so close it and open another.
 */
public final class Session implements AutoCloseable {
    static final System.Logger LOG = System.getLogger("kahuna");
    /** How long a release or a check goes on after its first failure. The next check, or the TTL, does what it has left undone. */
    private static final Duration UPKEEP_TIMEOUT = Duration.ofSeconds(2);
    private static final Duration CHECK_INTERVAL_MAX = Duration.ofSeconds(5);
    private static final Duration FOREVER = ChronoUnit.FOREVER.getDuration();

    final Kahuna client;
    final Lease lease;
    final LeaseKeys keys;
    /** The holds and the acquisitions in progress, by owner. An owner is never used again. */
    final Map<String, Hold> holds = new ConcurrentHashMap<>();
    /** The connections for acquisitions, which the end of the session closes. */
    final Pool waits;
    /** A permit starts the next check early. */
    final Semaphore checkDue = new Semaphore(0);
    /** Whether the program has closed the session while it was valid. The end of its holds is then no loss. */
    volatile boolean closedWhileValid;
    /** The connections for releases and checks. Waiters cannot take them, and so cannot block the release that they wait for. */
    private final Pool upkeep;
    private final Loss loss = new Loss();
    private final String ownerPrefix;
    private final AtomicLong acquisitions = new AtomicLong();

    Session(Kahuna client, Duration ttl) {
        this.client = client;
        lease = new Lease(client.pool.nodes, client::requireOpen, ttl);
        waits = new Pool(client.pool.nodes);
        upkeep = new Pool(client.pool.nodes);
        keys = new LeaseKeys(id(), this::upkeepRequest);
        ownerPrefix = upkeep.nodes.settings.ownerPrefix() + "%016x".formatted(id());
        lease.ended.thenAccept(this::ended);
        Thread.ofPlatform().daemon().name("kahuna-check-" + id()).start(this::keepChecking);
    }

    /** Returns the ID of the lease, which no other session of the cluster has. */
    public long id() {
        return lease.id;
    }

    /** Reports whether the lease has not expired. It reads the clock, so it is right even just after a pause of the JVM. */
    public boolean isValid() {
        return lease.isValid();
    }

    /** Runs a callback in a new thread when the session is lost, or now if it has been. None starts after {@link #close}. */
    public void onLost(Runnable callback) {
        loss.onLost(callback);
    }

    /**
     * Writes a key that is deleted when the session ends, and takes it over if it exists. If someone deletes the key, the session
     * writes it again. After an UncertainException, the key may exist until {@link #unregister} or the end of the session.
     */
    public void register(String key, String value) {
        List<?> command = List.of("KSET", key, value, "LEASE", id());
        keys.withdrawn.remove(key);
        send(new Request(client.pool, lease::requireValid), WRITE, command);
        keys.wanted.put(key, List.of(command, "NX"));
    }

    /** Deletes a key of {@link #register}, unless another session has taken it over. After a failure, the session goes on trying. */
    public void unregister(String key) {
        keys.wanted.remove(key);
        keys.withdrawn.put(key, new Object());
        keys.delete(key);
    }

    /** Waits in the order of arrival for an exclusive lock. Locks are not reentrant. */
    public Hold lock(String name) throws InterruptedException {
        return tryLock(name, FOREVER).orElseThrow();
    }

    /** Waits for an exclusive lock. The result is empty if others have held it for the whole wait, which may be zero. */
    public Optional<Hold> tryLock(String name, Duration wait) throws InterruptedException {
        return acquire(name, wait);
    }

    /** Waits for a lock that other shared holders may have too, but no exclusive one. */
    public Hold lockShared(String name) throws InterruptedException {
        return tryLockShared(name, FOREVER).orElseThrow();
    }

    /** Is {@link #tryLock} for a shared lock. */
    public Optional<Hold> tryLockShared(String name, Duration wait) throws InterruptedException {
        return acquire(name, wait, "SHARED");
    }

    /** Waits for one permit of a semaphore. All its holders must give the same total number of permits. */
    public Hold acquirePermit(String name, int permits) throws InterruptedException {
        return tryAcquirePermit(name, permits, FOREVER).orElseThrow();
    }

    /** Is {@link #tryLock} for a permit. */
    public Optional<Hold> tryAcquirePermit(String name, int permits, Duration wait) throws InterruptedException {
        return acquire(name, wait, "PERMITS", permits);
    }

    /** Waits until this candidate leads an election, and publishes the value in the key of that name. Closing the hold resigns. */
    public Hold campaign(String name, String value) throws InterruptedException {
        List<?> command = List.of("KSET", name, value, "LEASE", id());
        return lock(name).publish(command);
    }

    /**
     * Revokes the lease, which releases its locks and deletes its keys. If no server responds, the lease ends with its TTL.
     *
     * @throws LostException if the session had been lost
     */
    @Override
    public void close() {
        boolean valid = isValid();
        if (!loss.close()) return;
        closedWhileValid = valid;
        lease.ended.complete("session " + id() + " is closed");
        var revoke = new Request(upkeep, () -> {});
        revoke.timeout = UPKEEP_TIMEOUT;
        try {
            boolean existed = !revoke.send(HARMLESS, "LEASE", "REVOKE", id(), "HOLDER", 0).isNil();
            valid &= existed || revoke.inDoubt;
        } catch (UnavailableException | ServerException e) {
            LOG.log(WARNING, "lease " + id() + " was not revoked, and ends with its TTL: " + e.getMessage());
        }
        upkeep.close();
        if (!valid) throw loss.exception("lease " + id() + " had ended before the session was closed");
    }

    Request upkeepRequest() {
        var request = new Request(upkeep, lease::requireValid);
        request.timeout = UPKEEP_TIMEOUT;
        return request;
    }

    /** Sends a command that names the lease. */
    Reply send(Request request, Request.Effect effect, Object... command) {
        try {
            return request.send(effect, command);
        } catch (ServerException e) {
            throw explain(e);
        }
    }

    /** Throws LostException if the lease has ended, which is then the reason for the refusal. Otherwise it returns the refusal. */
    ServerException explain(ServerException refusal) {
        try {
            lease.renew(upkeepRequest());
        } catch (IOException e) {
            refusal.addSuppressed(e);
        }
        lease.requireValid();
        return refusal;
    }

    private Optional<Hold> acquire(String name, Duration wait, Object... mode) throws InterruptedException {
        return new Hold(this, name, ownerPrefix + Long.toHexString(acquisitions.incrementAndGet())).acquire(wait, List.of(mode));
    }

    private void ended(String reason) {
        loss.report(reason);
        holds.values().forEach(hold -> hold.lose(reason));
        waits.close();
        checkDue.release();
        if (!closedWhileValid) upkeep.close();
    }

    /** Waiters can take all connections that a node allows. A check then releases their lock on the connection of the renewals. */
    private Request checkRequest() {
        Request request = upkeepRequest();
        request.fallback = lease.pool;
        return request;
    }

    private void keepChecking() {
        Duration interval = Moment.min(lease.ttl.dividedBy(3), CHECK_INTERVAL_MAX);
        try {
            while (isValid()) {
                checkDue.drainPermits();
                try {
                    check();
                } catch (KahunaException e) {
                    if (isValid()) LOG.log(WARNING, "the check of lease " + id() + " failed: " + e.getMessage());
                }
                checkDue.tryAcquire(interval.toNanos(), TimeUnit.NANOSECONDS);
            }
        } catch (InterruptedException | RuntimeException e) {
            lease.ended.complete("the check of lease " + id() + " was stopped: " + e);
        }
    }

    /**
     * Compares the names on the lease with those that the session should have. A renewal shows neither a broken lock nor a deleted
     * key. Nor does it show a lock whose release has failed, or that a late request was granted after its caller gave up.
     * Such a lock would last as long as the lease.
     */
    private void check() {
        List<Hold> granted = holds.values().stream().filter(hold -> hold.token() != 0).toList();
        var repairKeys = keys.prepareRepair();
        List<Reply> names = Reply.allPages(after -> checkRequest().send(HARMLESS, "LEASE", "NAMES", id(), after));
        var owners = names.stream().map(name -> name.field("owner").text()).collect(toSet());
        granted.stream().filter(hold -> !owners.contains(hold.owner)).forEach(Hold::verify); // The listing omits unreadable names.
        for (Reply name : names) {
            String owner = name.field("owner").text();
            boolean abandoned = owner != null && owner.startsWith(ownerPrefix) && !holds.containsKey(owner);
            if (abandoned) checkRequest().send(HARMLESS, "UNLOCK", name.field("name").raw(), owner, "LEASE", id(), "HOLDER", 0);
        }
        repairKeys.accept(names.stream().filter(name -> name.field("owner").isNil()).map(name -> name.field("name").text()).collect(toSet()));
    }
}

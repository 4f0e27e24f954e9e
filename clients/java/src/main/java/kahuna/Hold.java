package kahuna;

import static java.lang.System.Logger.Level.WARNING;
import static kahuna.Request.Effect.HARMLESS;
import static kahuna.Request.Effect.WRITE;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;

/** A lock, a permit or a leadership that a session has. It belongs to no thread. */
public final class Hold implements AutoCloseable {
    /** The longest wait of one request. A node that has failed is noticed only after it. */
    private static final Duration SLICE = Duration.ofSeconds(3);

    final String owner;
    private final Session session;
    private final String name;
    private final Loss loss = new Loss();
    /** It is 0 until the lock is granted. */
    private volatile long token;
    /** The command that writes a leader's key, or null. */
    private volatile List<?> publication;

    Hold(Session session, String name, String owner) {
        this.session = session;
        this.name = Objects.requireNonNull(name);
        this.owner = owner;
    }

    /** Returns the fencing token. Every later holder of the lock has a larger one. */
    public long token() {
        return token;
    }

    /**
     * Reports whether the session is valid, and the hold is neither closed nor known to be broken. It sends no request. It becomes
     * false before the hold can expire on the server, also if the JVM was paused.
     */
    public boolean isValid() {
        return session.isValid() && loss.isPending();
    }

    /** Runs a callback in a new thread when the hold is lost, or now if it has been. None starts after {@link #close}. */
    public void onLost(Runnable callback) {
        loss.onLost(callback);
    }

    /**
     * Writes a key if the lock is held at the moment of the commit, and returns the key's new revision.
     *
     * @throws LostException if the hold has ended
     */
    public long set(String key, String value) {
        Reply revision = fencedRequest().send(WRITE, List.of("KSET", key, value, "IFHELD", name, token));
        if (revision.isNil()) throw broken();
        return revision.number();
    }

    /** Deletes a key under the same condition as {@link #set}, and reports whether it existed. */
    public boolean delete(String key) {
        if (fencedRequest().send(WRITE, List.of("KDEL", key, "IFHELD", name, token)).number() == 1) return true;
        if (!verify()) throw broken();
        return false;
    }

    /**
     * Releases the lock, also in an interrupted thread. If no server responds, the session goes on trying in the background.
     *
     * @throws LostException if the hold had been lost, so that another holder may have worked at the same time
     */
    @Override
    public void close() {
        boolean valid = isValid();
        if (!loss.close()) return;
        valid &= release();
        if (!valid && !session.closedWhileValid) throw ended();
    }

    /** Waits for the lock. It leaves no hold behind unless it returns one. */
    Optional<Hold> acquire(Duration wait, List<?> mode) throws InterruptedException {
        var request = new Request(session.waits, session.lease::requireValid);
        session.holds.put(owner, this);
        try {
            token = awaitGrant(request, Moment.max(wait, Duration.ZERO), mode);
            session.lease.requireValid();
            return token == 0 ? Optional.empty() : Optional.of(this);
        } catch (ServerException e) {
            throw session.explain(e);
        } finally {
            if (token == 0 && request.inDoubt) release();
            if (token == 0) forget();
        }
    }

    /**
     * Returns the token, or 0 at the end of the wait. Every request has the same owner, so a repetition gets the same hold.
     * WAITED restores the waiter's position after a failure, and KEEP keeps it between two slices.
     */
    private long awaitGrant(Request request, Duration wait, List<?> mode) throws InterruptedException {
        Moment began = Moment.now();
        for (Moment failing = null; !Thread.interrupted(); ) {
            Duration rest = Moment.max(began.restOf(wait), Duration.ZERO);
            boolean last = rest.compareTo(SLICE) <= 0;
            request.block = last ? rest : SLICE;
            List<?> slice = List.of("WAIT", request.block.toMillis() + 1, "WAITED", began.elapsed().toMillis(), last ? List.of() : "KEEP");
            try {
                Reply grant = request.attempt("LOCK", name, owner, 0, "LEASE", session.id(), "HOLDER", 0, mode, rest.isZero() ? List.of() : slice);
                if (!grant.isNil() || last) return grant.number();
                failing = null;
            } catch (IOException e) {
                if (failing == null) failing = Moment.now();
                boolean givesUp = began.isOlderThan(wait) && failing.isOlderThan(Request.TIMEOUT);
                if (givesUp) throw new UnavailableException("lock " + name + " was not acquired: " + e.getMessage(), e);
                request.pause(session.lease.ttl.dividedBy(30));
            }
        }
        throw new InterruptedException("the wait for lock " + name + " was interrupted");
    }

    /** Writes the leader's key, or releases the lock. The write is fenced and always the same, so it may be repeated. */
    Hold publish(List<?> write) {
        publication = List.of(write, "IFHELD", name, token);
        session.keys.wanted.put(name, publication);
        session.keys.withdrawn.remove(name);
        try {
            if (session.send(fencedRequest(), HARMLESS, publication).isNil()) throw broken();
            return this;
        } catch (RuntimeException e) {
            release();
            throw e;
        }
    }

    /** Asks the server whether the hold exists, and ends it otherwise. */
    boolean verify() {
        boolean exists = !session.upkeepRequest().send(HARMLESS, "LOCKINFO", name, "OWNER", owner).isNil();
        if (!exists) broken();
        return exists;
    }

    /** Ends the hold. It does not block. */
    void lose(String reason) {
        loss.report(reason);
        forget();
    }

    private LostException broken() {
        lose("lock " + name + " is no longer held by token " + token);
        return ended();
    }

    private LostException ended() {
        return loss.exception("the hold of lock " + name + " by token " + token + " has ended");
    }

    /** From now on, the session's checks remove the hold and the leader's key if they find them. */
    private void forget() {
        session.holds.remove(owner);
        if (publication != null && session.keys.wanted.remove(name, publication)) session.keys.withdrawn.put(name, this);
    }

    /** Releases the lock. It returns false if the hold had ended without this call. */
    private boolean release() {
        Request unlock = session.upkeepRequest();
        boolean held = true;
        try {
            List<?> fence = token == 0 ? List.of() : List.of("TOKEN", token);
            held = session.send(unlock, HARMLESS, "UNLOCK", name, owner, fence, "LEASE", session.id(), "HOLDER", 0).number() == 1;
            forget();
            if (publication != null) session.keys.delete(name);
        } catch (LostException _) {
            held = false;
        } catch (KahunaException e) {
            Session.LOG.log(WARNING, "the release of lock " + name + " failed, and is repeated in the background: " + e.getMessage());
            forget();
            session.checkDue.release();
        }
        return held || unlock.inDoubt;
    }

    private Request fencedRequest() {
        return new Request(session.client.pool, () -> {
            if (!isValid()) throw ended();
        });
    }
}

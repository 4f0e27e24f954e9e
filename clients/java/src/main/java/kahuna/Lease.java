package kahuna;

import static kahuna.Request.Effect.HARMLESS;

import java.io.IOException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/**
 * A lease that a platform thread renews on a connection of its own.
 *
 * <p>The server ends a lease no sooner than one TTL after it has received the last renewal. The lease is therefore valid here for
 * less than a TTL after that renewal was sent. Once it has been invalid, no late reply makes it valid again.
 */
final class Lease {
    /** The most time that the work gets between the report of a loss and the end of the lease. */
    private static final Duration MARGIN_MAX = Duration.ofSeconds(1);
    /** The longest sleep between two looks at the clocks. A sleep does not count the time of a suspend. */
    private static final Duration SLEEP_MAX = Duration.ofMillis(250);

    final long id;
    final Duration ttl;
    /** It is completed with the reason when the renewals stop. The server keeps the lease until it is revoked or expires. */
    final CompletableFuture<String> ended = new CompletableFuture<>();
    final Pool pool;
    private final Duration validity;
    /** When the last successful renewal, or the grant, was sent. Guarded by this. */
    private Moment renewed;
    private volatile String lastFailure = "";

    Lease(Nodes nodes, Runnable guard, Duration ttl) {
        this.ttl = ttl;
        validity = ttl.minus(Moment.min(ttl.dividedBy(10), MARGIN_MAX));
        pool = new Pool(nodes);
        ended.thenRun(pool::close);
        var grant = new Request(pool, guard);
        try {
            id = grant.send(HARMLESS, "LEASE", "GRANT", ttl.toMillis()).number(); // The lease of a failed attempt stays empty, and expires.
        } catch (RuntimeException e) {
            pool.close();
            throw e;
        }
        renewed = grant.sent;
        confirm(renewed);
        Thread.ofPlatform().daemon().name("kahuna-renewal-" + id).start(this::keepRenewing);
    }

    boolean isValid() {
        boolean expires = !ended.isDone() && !rest(validity).isPositive();
        if (expires) ended.complete("lease " + id + " could not be renewed within " + validity.toMillis() + " ms" + lastFailure);
        return !ended.isDone();
    }

    void requireValid() {
        if (!isValid()) throw new LostException(ended.join(), null);
    }

    /** Renews the lease once, or ends it if the server says that it has ended or has another holder. */
    void renew(Request request) throws IOException {
        try {
            boolean exists = request.attempt("LEASE", "RENEW", id, "HOLDER", 0).number() == 1;
            if (exists) confirm(request.sent);
            else ended.complete("lease " + id + " has expired or was revoked");
        } catch (ServerException e) {
            if (!e.code().equals("ERR")) throw new IOException(e.getMessage(), e); // A refused login can be repaired within the TTL.
            ended.complete("lease " + id + " was not renewed: " + e.getMessage());
        }
    }

    private synchronized Duration rest(Duration period) {
        return renewed.restOf(period);
    }

    private synchronized void confirm(Moment sent) {
        if (renewed.isOlderThan(validity) || sent.nanos() - renewed.nanos() < 0) return;
        renewed = sent;
        lastFailure = "";
        // The timer reports the loss in time, whatever blocks the renewals.
        CompletableFuture.delayedExecutor(rest(validity).toMillis() + 1, TimeUnit.MILLISECONDS, Runnable::run).execute(this::isValid);
    }

    private void keepRenewing() {
        try {
            while (isValid()) {
                if (!rest(ttl.dividedBy(3)).isPositive()) renewOnAnyNode();
                Thread.sleep(Moment.min(rest(ttl.dividedBy(3)), SLEEP_MAX));
            }
        } catch (InterruptedException | RuntimeException e) {
            ended.complete("the renewal of lease " + id + " was stopped: " + e);
        }
    }

    /** The first attempt is short, which leaves time for another node. The later ones allow for a cluster that is only slow. */
    private void renewOnAnyNode() throws InterruptedException {
        var request = new Request(pool, this::requireValid);
        for (int share = 6; ; share = 3) {
            try {
                request.limit = Moment.min(ttl.dividedBy(share), Connection.REPLY_TIME);
                renew(request);
                return;
            } catch (IOException e) {
                lastFailure = ": " + e.getMessage();
                request.pause(ttl.dividedBy(30));
            }
        }
    }
}

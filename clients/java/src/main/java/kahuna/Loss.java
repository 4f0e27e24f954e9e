package kahuna;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** Whether a hold or a session was lost before the program closed it, and the callbacks for that. */
final class Loss {
    /** How long close waits for the callbacks. It is bounded because a callback may be waiting for the closing thread. */
    private static final long CALLBACK_WAIT_SECONDS = 1;

    // Changes of the fields are guarded by this.
    private final CompletableFuture<String> reason = new CompletableFuture<>();
    private CompletableFuture<Void> callbacksFinished = CompletableFuture.completedFuture(null);
    private boolean closed;

    synchronized boolean isPending() {
        return !reason.isDone() && !closed;
    }

    LostException exception(String reasonIfUnknown) {
        return new LostException(reason.getNow(reasonIfUnknown), null);
    }

    /** Each callback gets a platform thread, because work that computes can occupy all carriers of virtual threads. */
    synchronized void onLost(Runnable callback) {
        if (closed) return;
        var finished = reason.thenRunAsync(callback, task -> Thread.ofPlatform().daemon().name("kahuna-callback").start(task));
        callbacksFinished = CompletableFuture.allOf(callbacksFinished, finished.exceptionally(e -> {
            Session.LOG.log(System.Logger.Level.ERROR, "a callback of onLost failed", e);
            return null;
        }));
    }

    synchronized void report(String why) {
        if (!closed) reason.complete(why);
    }

    /**
     * Prevents further callbacks, and reports whether this is the first call. It waits for those that have started, so that the
     * interrupt of a callback cannot arrive after the code that would clear it.
     */
    boolean close() {
        synchronized (this) {
            if (closed) return false;
            closed = true;
        }
        if (reason.isDone()) callbacksFinished.completeOnTimeout(null, CALLBACK_WAIT_SECONDS, TimeUnit.SECONDS).join();
        return true;
    }
}

package kahuna;

import java.time.Duration;

/**
 * A reading of the monotonic clock and of the wall clock. The first stops while the machine is suspended, and the second can
 * be set back, so the larger of their two differences is never less than the time that has passed.
 */
record Moment(long nanos, long wallMillis) {
    static Moment now() {
        return new Moment(System.nanoTime(), System.currentTimeMillis());
    }

    Duration elapsed() {
        return max(Duration.ofNanos(System.nanoTime() - nanos), Duration.ofMillis(System.currentTimeMillis() - wallMillis - 1));
    }

    /** Returns the rest of a period that began at this moment. It is negative after the end. */
    Duration restOf(Duration period) {
        return period.minus(elapsed());
    }

    boolean isOlderThan(Duration period) {
        return elapsed().compareTo(period) >= 0;
    }

    static Duration min(Duration a, Duration b) {
        return a.compareTo(b) <= 0 ? a : b;
    }

    static Duration max(Duration a, Duration b) {
        return a.compareTo(b) >= 0 ? a : b;
    }
}

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.regex.Pattern;

/** Repeats steps, each in its own thread, and requires that each makes progress before and after a failover. */
final class Load {
    /** The TTL of locks. It outlasts the test, so no stall of the machine ends a hold. */
    static final Duration TTL = Duration.ofMinutes(30);

    private static final Duration WAIT_MAX = Duration.ofMinutes(3);
    /** Matches the error replies that no failover causes, and the libraries' reports of a lost lock. */
    private static final Pattern PERMANENT = Pattern.compile(
            "\\b(ERR|WRONGTYPE|EXECABORT|IllegalMonitorStateException|ConcurrentModificationException)\\b");

    interface Check {
        void run() throws Exception;
    }

    private final class Worker extends Thread {
        final Callable<Boolean> step;
        final AtomicInteger successes = new AtomicInteger();
        volatile Exception lastError;

        Worker(String name, Callable<Boolean> step) {
            super(name);
            this.step = step;
            setUncaughtExceptionHandler((thread, e) -> fail(name, e));
        }

        @Override
        public void run() {
            while (true) {
                try {
                    Thread.sleep(200);
                    long began = System.currentTimeMillis();
                    if (step.call()) {
                        System.out.println("ok " + getName() + " " + began);
                        successes.incrementAndGet();
                    }
                } catch (Exception e) {
                    requireTemporary(e);
                    lastError = e;
                    System.out.println("error " + getName() + " " + e);
                }
            }
        }
    }

    private final List<Worker> workers = new ArrayList<>();
    private final List<Check> finalChecks = new ArrayList<>();

    /** Adds a step, which returns whether it has made progress. */
    void repeat(String name, Callable<Boolean> step) {
        workers.add(new Worker(name, step));
    }

    /** Adds a check that runs after the failover, while the steps go on. */
    void afterwards(Check check) {
        finalChecks.add(check);
    }

    /** Runs the steps before, during and after the failover, and then the final checks. */
    void runThroughFailover() throws Exception {
        workers.forEach(Worker::start);
        awaitProgress();
        System.out.println("kill");
        System.in.readAllBytes();
        awaitProgress();
        for (Check check : finalChecks) {
            check.run();
        }
    }

    /** Waits until each step has made progress three more times. */
    private void awaitProgress() throws InterruptedException {
        workers.forEach(worker -> worker.successes.set(0));
        for (Worker worker : workers) {
            try {
                await("progress of " + worker.getName(), () -> worker.successes.get() >= 3);
            } catch (AssertionError e) {
                throw new AssertionError(e.getMessage(), worker.lastError);
            }
        }
    }

    /** Waits until a condition holds. A temporary error counts as false. */
    static void await(String what, Callable<Boolean> condition) throws InterruptedException {
        Exception lastError = null;
        for (long start = System.nanoTime(); System.nanoTime() - start < WAIT_MAX.toNanos(); Thread.sleep(20)) {
            try {
                if (condition.call()) {
                    return;
                }
            } catch (Exception e) {
                requireTemporary(e);
                lastError = e;
            }
        }
        throw new AssertionError("timed out waiting for " + what, lastError);
    }

    static void requireTemporary(Exception error) {
        for (Throwable e = error; e != null; e = e.getCause()) {
            if (PERMANENT.matcher(e.toString()).find()) {
                throw new AssertionError("a failover does not explain this error", error);
            }
        }
    }

    /** Runs a negative control, which must violate the named rule. */
    static void expectViolation(String violation, Check check) throws Exception {
        try {
            check.run();
        } catch (AssertionError e) {
            require(e.getMessage().startsWith(violation), "the control reported: " + e.getMessage());
            return;
        }
        throw new AssertionError("the control did not report: " + violation);
    }

    static void require(boolean condition, String violation) {
        if (!condition) {
            throw new AssertionError(violation);
        }
    }

    /** Stands for the work under a lock, and fails if another thread does the same work meanwhile. */
    static void workAlone(AtomicInteger holders) {
        require(holders.incrementAndGet() == 1, "the lock has two holders");
        LockSupport.parkNanos(30_000_000);
        holders.decrementAndGet();
    }

    static void fail(String name, Throwable e) {
        System.err.print(name + ": ");
        e.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}

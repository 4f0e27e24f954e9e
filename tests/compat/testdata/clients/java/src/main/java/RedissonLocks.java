import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.api.listener.SetObjectListener;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.Jedis;

/** Checks Redisson's locks. Two clients compete for each. */
final class RedissonLocks {
    private static final Map<String, Function<RedissonClient, RLock>> KINDS = Map.of(
            "plain", client -> client.getLock("plain"),
            "fair", client -> client.getFairLock("fair"),
            "fenced", client -> client.getFencedLock("fenced"),
            "spin", client -> client.getSpinLock("spin"),
            "write", client -> client.getReadWriteLock("write").writeLock());

    static void add(Load load, Set<String> sentinels, List<HostAndPort> cluster) throws Exception {
        RedissonClient single = Clients.redisson(sentinels);
        RedissonClient clustered = Clients.redissonCluster(cluster);
        listen(cluster);
        holdThroughFailover(load, clustered, single);
        waitThroughFailover(load, clustered);
        contend(load, "redisson-lock", List.of(single, Clients.redisson(sentinels)));
        contend(load, "redisson-lock-cluster", List.of(clustered, Clients.redissonCluster(cluster)));
        load.afterwards(() -> awaitWakeUp("single-to-cluster", single, clustered));
        load.afterwards(() -> awaitWakeUp("cluster-to-single", clustered, single));
        load.afterwards(() -> awaitRenewal(sentinels));
    }

    /**
     * Checks that a listener in cluster mode runs several times for one event, as the guide says. It has a client of its
     * own, because the guide advises against such a listener beside other subscriptions.
     */
    private static void listen(List<HostAndPort> cluster) throws Exception {
        HostAndPort at = cluster.get(0);
        RedissonClient clustered = Clients.redissonCluster(cluster);
        try (var admin = new Jedis(at.getHost(), at.getPort(), (int) Libraries.TIMEOUT.toMillis())) {
            admin.configSet("notify-keyspace-events", "E$");
            var attempts = new AtomicInteger();
            Load.await("a second call of a listener", () -> {
                var calls = new CountDownLatch(2);
                var bucket = clustered.getBucket("observed-" + attempts.incrementAndGet());
                bucket.addListener((SetObjectListener) name -> calls.countDown());
                bucket.set("value");
                return calls.await(5, TimeUnit.SECONDS);
            });
            admin.configSet("notify-keyspace-events", "");
        } finally {
            clustered.shutdown();
        }
    }

    private static void holdThroughFailover(Load load, RedissonClient holder, RedissonClient rival) {
        KINDS.forEach((kind, lockOf) -> {
            RLock held = lockOf.apply(holder);
            RLock wanted = lockOf.apply(rival);
            Load.require(held.tryLock(), "the new " + kind + " lock is not free");
            load.afterwards(() -> {
                Load.await("a reply for the rival", () -> {
                    Load.require(!wanted.tryLock(), "the " + kind + " lock was lost in the failover");
                    return true;
                });
                release(held);
                Load.await("the " + kind + " lock after its release", wanted::tryLock);
            });
        });
    }

    /** Checks that a waiter keeps its subscription. A semaphore has no TTL, so only a message ends the wait. */
    private static void waitThroughFailover(Load load, RedissonClient client) {
        var semaphore = client.getSemaphore("awaited");
        var acquired = semaphore.acquireAsync();
        load.afterwards(() -> Load.await("the wake-up of a waiter from before the failover", () -> {
            semaphore.release(); // Redisson may still be subscribing again, so one release is not enough.
            return acquired.isDone();
        }));
    }

    /** Runs the fenced lock in two clients, and checks mutual exclusion and the order of the tokens. */
    private static void contend(Load load, String name, List<RedissonClient> clients) {
        var holders = new AtomicInteger();
        var lastToken = new AtomicLong();
        clients.forEach(client -> load.repeat(name + "-" + clients.indexOf(client), () -> {
            try {
                return Fenced.run(client, name, token -> {
                    Load.require(token > lastToken.getAndSet(token), "token " + token + " is not the largest");
                    Load.workAlone(holders);
                });
            } finally {
                release(client.getFencedLock(name));
            }
        }));
    }

    private static void release(RLock lock) throws InterruptedException {
        Load.await("the release of " + lock.getName(), () -> {
            while (lock.isHeldByCurrentThread()) {
                lock.unlock();
            }
            return true;
        });
    }

    /** Checks that a release wakes a waiter long before the lock's TTL would. */
    private static void awaitWakeUp(String name, RedissonClient holder, RedissonClient waiter) throws InterruptedException {
        var attempts = new AtomicInteger();
        Load.await("the wake-up " + name, () -> {
            RLock held = holder.getLock(name + attempts.incrementAndGet());
            held.lock();
            var granted = waiter.getLock(held.getName()).lockAsync();
            Thread.sleep(500); // The waiter subscribes meanwhile.
            held.unlock();
            granted.get(10, TimeUnit.SECONDS);
            return true;
        });
    }

    /** Waits until the watchdog has extended a lock. It starts again if a stall lets the lock expire. */
    private static void awaitRenewal(Set<String> sentinels) throws InterruptedException {
        RedissonClient client = Redisson.create(Clients.redissonConfig(sentinels).setLockWatchdogTimeout(3000));
        var attempts = new AtomicInteger();
        Load.await("a renewal", () -> {
            RLock lock = client.getLock("renewed-" + attempts.incrementAndGet());
            lock.lock();
            Thread.sleep(3100);
            return lock.isHeldByCurrentThread();
        });
    }
}

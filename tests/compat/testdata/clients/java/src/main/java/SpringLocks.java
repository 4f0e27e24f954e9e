import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.Lock;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.redis.util.RedisLockRegistry;
import org.springframework.integration.redis.util.RedisLockRegistry.RedisLockType;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;

/** Checks Spring Integration's locks and elections, and ShedLock, with two instances of an application. */
final class SpringLocks {
    static void add(Load load, Set<String> sentinels) throws Exception {
        List<RedisConnectionFactory> instances = List.of(Clients.spring(sentinels), Clients.spring(sentinels));
        for (RedisLockType type : RedisLockType.values()) {
            contend(load, instances, type);
        }
        elect(load, instances);
        schedule(load, instances);
        runJobsOnce(load, instances);
    }

    private static void contend(Load load, List<RedisConnectionFactory> instances, RedisLockType type) {
        var holders = new AtomicInteger();
        for (RedisConnectionFactory instance : instances) {
            var registry = new RedisLockRegistry(instance, type.name(), Load.TTL);
            registry.setRedisLockType(type);
            registry.setIdleBetweenTries(Duration.ofMillis(20));
            Lock lock = registry.obtain("contended");
            load.repeat("spring-" + type + "-" + instances.indexOf(instance), () -> {
                if (!lock.tryLock(1, TimeUnit.SECONDS)) {
                    return false;
                }
                Load.workAlone(holders);
                lock.unlock();
                return true;
            });
        }
    }

    /** Checks that the instances never lead at the same time, and that each can lead after the failover. */
    private static void elect(Load load, List<RedisConnectionFactory> instances) {
        List<LockRegistryLeaderInitiator> initiators = new ArrayList<>();
        for (RedisConnectionFactory instance : instances) {
            var candidate = new DefaultCandidate() {
                @Override
                public void onGranted(Context granted) {
                    if (initiators.stream().filter(initiator -> initiator.getContext().isLeader()).count() > 1) {
                        Load.fail("election", new AssertionError("two instances lead"));
                    }
                }
            };
            var initiator = new LockRegistryLeaderInitiator(new RedisLockRegistry(instance, "election", Load.TTL), candidate);
            initiator.setHeartBeatMillis(100);
            initiator.setBusyWaitMillis(300);
            initiators.add(initiator);
        }
        initiators.forEach(LockRegistryLeaderInitiator::start);
        load.repeat("election", () -> initiators.stream().anyMatch(initiator -> initiator.getContext().isLeader()));
        for (LockRegistryLeaderInitiator next : initiators) {
            load.afterwards(() -> Load.await("a change of the elected leader", () -> {
                initiators.stream().filter(other -> other != next).forEach(other -> other.getContext().yield());
                return next.getContext().isLeader();
            }));
        }
    }

    /** Runs the guide's scheduled job in both instances. The Go test has made it due every second. */
    private static void schedule(Load load, List<RedisConnectionFactory> instances) throws InterruptedException {
        var runs = new AtomicInteger();
        for (RedisConnectionFactory instance : instances) {
            var application = new AnnotationConfigApplicationContext();
            application.getBeanFactory().registerSingleton("connections", instance);
            application.registerBean("report", Runnable.class, () -> runs::incrementAndGet);
            application.register(NightlyJob.class);
            application.refresh();
            load.afterwards(() -> Load.await("a skipped run of the scheduled job", () -> {
                application.getBean(NightlyJob.class).run();
                Load.require(runs.get() == 1, "the scheduled job ran " + runs + " times");
                return true;
            }));
        }
        Load.await("the scheduled job", () -> runs.get() > 0);
    }

    /** Offers the same series of jobs to both instances, so that ShedLock also grants locks during the failover. */
    private static void runJobsOnce(Load load, List<RedisConnectionFactory> instances) {
        Set<Integer> started = ConcurrentHashMap.newKeySet();
        for (RedisConnectionFactory instance : instances) {
            var executor = new DefaultLockingTaskExecutor(NightlyJob.lockProvider(instance));
            var offered = new AtomicInteger();
            load.repeat("shedlock-" + instances.indexOf(instance), () -> {
                int job = offered.incrementAndGet();
                Runnable task = () -> Load.require(started.add(job), "job " + job + " ran twice");
                executor.executeWithLock(task, new LockConfiguration(Instant.now(), "job-" + job, Load.TTL, Load.TTL));
                return started.contains(job);
            });
        }
    }
}

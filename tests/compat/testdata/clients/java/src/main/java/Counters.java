import io.lettuce.core.ClientOptions;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.ToLongFunction;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.UnifiedJedis;

/** Checks that no client loses or repeats an increment, and that the guide's sequence has no gaps. */
final class Counters {
    static void add(Load load, HostAndPort balancer, Set<String> sentinels, List<HostAndPort> cluster) throws Exception {
        Callable<Boolean> control = counter("lose-reply:control", Clients.lettuce(balancer, ClientOptions.create())::incr);
        Load.expectViolation("an increment was repeated", control::call);

        count(load, "jedis", Libraries.jedis(sentinels)::incr);
        count(load, "lettuce", Clients.lettuce(sentinels)::incr);
        count(load, "redisson", incrementer(Clients.redisson(sentinels)));
        Load.await("a client with Redisson's default timeout and retries", () -> {
            var defaults = new Config().useSentinelServers();
            Config config = Clients.redissonConfig(sentinels);
            config.useSentinelServers().setTimeout(defaults.getTimeout()).setRetryAttempts(defaults.getRetryAttempts());
            count(load, "redisson-defaults", incrementer(Redisson.create(config)));
            return true;
        });
        count(load, "jedis-cluster", Clients.jedisCluster(cluster, 1, node -> node)::incr);
        count(load, "lettuce-cluster", Clients.lettuceCluster(cluster)::incr);
        count(load, "redisson-cluster", incrementer(Clients.redissonCluster(cluster)));

        UnifiedJedis jedis = Libraries.jedis(sentinels);
        UnifiedJedis lossy = Clients.jedis(balancer);
        var next = new AtomicLong(1);
        load.repeat("sequence", () -> {
            long want = next.get();
            long number = Invoices.numberFor(want == 2 ? lossy : jedis, "lose-reply:order-" + want);
            Load.require(number == next.getAndIncrement(), "order " + want + " has the number " + number);
            return true;
        });
    }

    private static ToLongFunction<String> incrementer(RedissonClient redisson) {
        return key -> redisson.getAtomicLong(key).incrementAndGet();
    }

    private static void count(Load load, String key, ToLongFunction<String> increment) {
        load.repeat(key, counter(key, increment));
    }

    private static Callable<Boolean> counter(String key, ToLongFunction<String> increment) {
        var attempts = new AtomicLong();
        var last = new AtomicLong();
        return () -> {
            attempts.incrementAndGet();
            long value = increment.applyAsLong(key);
            Load.require(value > last.get(), "an increment was lost: " + value + " follows " + last);
            Load.require(value <= attempts.get(), "an increment was repeated: " + value + " after " + attempts + " attempts");
            last.set(value);
            return true;
        };
    }
}

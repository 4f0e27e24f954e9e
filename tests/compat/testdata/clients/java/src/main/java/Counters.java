import io.lettuce.core.ClientOptions;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.ToLongFunction;
import org.redisson.api.RedissonClient;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClient;

/** Checks that no client loses or repeats an increment, and that the guide's sequence has no gaps. */
final class Counters {
    static void add(Load load, HostAndPort balancer, HostAndPort follower, List<HostAndPort> cluster) throws Exception {
        Callable<Boolean> control = counter("lose-reply:control", Clients.lettuce(balancer, ClientOptions.create())::incr);
        Load.expectViolation("an increment was repeated", control::call);

        for (HostAndPort at : List.of(balancer, follower)) {
            String place = at == balancer ? "balancer" : "follower";
            count(load, "jedis-" + place, Kahuna.jedis(at.getHost(), at.getPort())::incr);
            count(load, "lettuce-" + place, Clients.lettuce(at, Kahuna.LETTUCE_OPTIONS)::incr);
            count(load, "redisson-" + place, incrementer(Clients.redisson(at)));
        }
        count(load, "jedis-cluster", Clients.jedisCluster(cluster, 1, node -> node)::incr);
        count(load, "lettuce-cluster", Clients.lettuceCluster(cluster)::incr);
        count(load, "redisson-cluster", incrementer(Clients.redissonCluster(cluster)));

        RedisClient jedis = Kahuna.jedis(balancer.getHost(), balancer.getPort());
        var next = new AtomicLong(1);
        load.repeat("sequence", () -> {
            long want = next.get();
            long number = Invoices.numberFor(jedis, (want == 2 ? "lose-reply:" : "") + "order-" + want);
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

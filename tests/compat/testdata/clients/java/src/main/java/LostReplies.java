import io.lettuce.core.ClientOptions;
import java.util.List;
import java.util.Set;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.redisson.Redisson;
import org.redisson.api.RScript;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.StringRedisTemplate;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.HostAndPortMapper;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.UnifiedJedis;

/** Checks the settings against repeated writes in docs/guide/clients.md. The proxies lose one reply for each key. */
final class LostReplies {
    private final UnifiedJedis reader;

    private LostReplies(UnifiedJedis reader) {
        this.reader = reader;
    }

    static void check(HostAndPort balancer, Set<String> sentinels, List<HostAndPort> cluster, List<HostAndPort> proxies)
            throws InterruptedException {
        UnifiedJedis jedis = Clients.jedis(balancer);
        var writes = new LostReplies(jedis);
        writes.reportsError("jedis", jedis::incr);

        HostAndPortMapper toProxy = node -> proxies.get(cluster.indexOf(node));
        writes.repeats("jedis-cluster-default", Clients.jedisCluster(cluster, RedisClusterClient.DEFAULT_MAX_ATTEMPTS, toProxy)::incr);
        writes.reportsError("jedis-cluster", Clients.jedisCluster(cluster, 1, toProxy)::incr);

        writes.repeats("lettuce-default", Clients.lettuce(balancer, ClientOptions.create())::incr);
        writes.repeats("lettuce-filter", Clients.lettuce(balancer, ClientOptions.builder().replayFilter(command -> true).build())::incr);
        var spring = new LettuceConnectionFactory(new RedisStandaloneConfiguration(balancer.getHost(), balancer.getPort()),
                Libraries.spring(sentinels).getClientConfiguration());
        spring.afterPropertiesSet();
        writes.reportsError("spring", new StringRedisTemplate(spring).opsForValue()::increment);

        int retries = new Config().useSingleServer().getRetryAttempts();
        writes.repeats("redisson-default-script", key -> incrementInScript(redisson(balancer, retries), key));
        writes.reportsError("redisson-default-incr", key -> redisson(balancer, retries).getAtomicLong(key).incrementAndGet());
        int retriesOfGuide = Libraries.redisson(sentinels).useSentinelServers().getRetryAttempts();
        writes.reportsError("redisson-script", key -> incrementInScript(redisson(balancer, retriesOfGuide), key));
    }

    /** Creates a client with a short timeout, because Redisson notices a lost reply only then. */
    private static RedissonClient redisson(HostAndPort at, int retries) {
        Config config = new Config().setNettyThreads(2);
        config.useSingleServer().setAddress("redis://" + at).setConnectionMinimumIdleSize(2).setConnectTimeout(Clients.SETUP_MILLI)
                .setTimeout(1000).setRetryAttempts(retries);
        return Redisson.create(config);
    }

    private static void incrementInScript(RedissonClient redisson, String key) {
        redisson.getScript(StringCodec.INSTANCE)
                .eval(RScript.Mode.READ_WRITE, "return redis.call('INCR', KEYS[1])", RScript.ReturnType.LONG, List.<Object>of(key));
    }

    private void repeats(String name, Consumer<String> increment) throws InterruptedException {
        expect(name, increment, "2 without an error");
    }

    private void reportsError(String name, Consumer<String> increment) throws InterruptedException {
        expect(name, increment, "1 with an error");
    }

    /** Increments a new key and compares the outcome. A stall can change the outcome, so it tries several keys. */
    private void expect(String name, Consumer<String> increment, String want) throws InterruptedException {
        var attempts = new AtomicInteger();
        Load.await(name + " to count " + want, () -> {
            String key = "lose-reply:" + name + "-" + attempts.incrementAndGet();
            String outcome = " without an error";
            try {
                increment.accept(key);
            } catch (RuntimeException e) {
                Load.requireTemporary(e);
                outcome = " with an error";
            }
            return want.equals(reader.get(key) + outcome);
        });
    }
}

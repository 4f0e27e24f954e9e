import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.sync.RedisCommands;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.api.sync.RedisAdvancedClusterCommands;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.HostAndPortMapper;
import redis.clients.jedis.UnifiedJedis;

/** Creates clients with the settings of docs/guide/java.md, whose class Kahuna has those for Sentinel mode. */
final class Clients {
    static final int TIMEOUT_MILLI = (int) Libraries.TIMEOUT.toMillis();
    /** Bounds connecting and subscribing, which are slow while a busy machine loads Redisson's classes. */
    static final int SETUP_MILLI = 16_000;

    static Config redissonConfig(Set<String> sentinels) {
        Config config = Libraries.redisson(sentinels).setLockWatchdogTimeout(Load.TTL.toMillis());
        config.useSentinelServers().setMasterConnectionMinimumIdleSize(2).setSlaveConnectionMinimumIdleSize(2)
                .setConnectTimeout(SETUP_MILLI).setSubscriptionTimeout(SETUP_MILLI);
        return config.setNettyThreads(2);
    }

    static RedissonClient redisson(Set<String> sentinels) {
        return Redisson.create(redissonConfig(sentinels));
    }

    static RedissonClient redissonCluster(List<HostAndPort> nodes) {
        Config config = new Config().setLockWatchdogTimeout(Load.TTL.toMillis()).setNettyThreads(2);
        config.useClusterServers().addNodeAddress(nodes.stream().map(node -> "redis://" + node).toArray(String[]::new))
                .setScanInterval(500).setMasterConnectionMinimumIdleSize(2).setSlaveConnectionMinimumIdleSize(2)
                .setTimeout(TIMEOUT_MILLI).setConnectTimeout(SETUP_MILLI).setSubscriptionTimeout(SETUP_MILLI).setRetryAttempts(0);
        return Redisson.create(config);
    }

    static UnifiedJedis jedisCluster(List<HostAndPort> nodes, int attempts, HostAndPortMapper mapper) {
        var config = DefaultJedisClientConfig.builder().timeoutMillis(TIMEOUT_MILLI).hostAndPortMapper(mapper).build();
        return redis.clients.jedis.RedisClusterClient.builder().nodes(Set.copyOf(nodes)).maxAttempts(attempts).clientConfig(config).build();
    }

    static UnifiedJedis jedis(HostAndPort at) {
        var config = DefaultJedisClientConfig.builder().timeoutMillis(TIMEOUT_MILLI).build();
        return redis.clients.jedis.RedisClient.builder().hostAndPort(at).clientConfig(config).build();
    }

    static RedisCommands<String, String> lettuce(Set<String> sentinels) {
        String uri = "redis-sentinel://" + String.join(",", sentinels) + "?timeout=" + TIMEOUT_MILLI + "ms#kahuna";
        return lettuce(RedisURI.create(uri), Libraries.LETTUCE_OPTIONS);
    }

    static RedisCommands<String, String> lettuce(HostAndPort at, ClientOptions options) {
        return lettuce(uri(at), options);
    }

    private static RedisCommands<String, String> lettuce(RedisURI uri, ClientOptions options) {
        RedisClient client = RedisClient.create(uri);
        client.setOptions(options);
        return client.connect().sync();
    }

    static RedisAdvancedClusterCommands<String, String> lettuceCluster(List<HostAndPort> nodes) {
        RedisClusterClient client = RedisClusterClient.create(nodes.stream().map(Clients::uri).toList());
        client.setOptions(ClusterClientOptions.builder(Libraries.LETTUCE_OPTIONS)
                .topologyRefreshOptions(ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(1)).build())
                .build());
        return client.connect().sync();
    }

    static LettuceConnectionFactory spring(Set<String> sentinels) {
        LettuceConnectionFactory connections = Libraries.spring(sentinels);
        connections.afterPropertiesSet();
        return connections;
    }

    private static RedisURI uri(HostAndPort at) {
        return RedisURI.builder().withHost(at.getHost()).withPort(at.getPort()).withTimeout(Libraries.TIMEOUT).build();
    }
}

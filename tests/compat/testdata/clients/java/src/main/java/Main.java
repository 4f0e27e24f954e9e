import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.concurrent.atomic.AtomicInteger;
import redis.clients.jedis.HostAndPort;

/** Runs the Java libraries through the loss of their node. See failover_test.go for the arguments and the protocol. */
final class Main {
    public static void main(String[] args) {
        try {
            run(HostAndPort.from(args[0]), Set.of(args[4].split(",")), addresses(args[2]), addresses(args[3]));
        } catch (Throwable e) {
            Load.fail("main", e);
        }
        Runtime.getRuntime().halt(0);
    }

    private static List<HostAndPort> addresses(String list) {
        return Arrays.stream(list.split(",")).map(HostAndPort::from).toList();
    }

    private static void run(HostAndPort balancer, Set<String> sentinels, List<HostAndPort> cluster, List<HostAndPort> proxies)
            throws Exception {
        var load = new Load();
        Load.expectViolation("the lock has two holders", () -> Load.workAlone(new AtomicInteger(1)));
        LostReplies.check(balancer, sentinels, cluster, proxies);
        Counters.add(load, balancer, sentinels, cluster);
        RedissonLocks.add(load, sentinels, cluster);
        SpringLocks.add(load, sentinels);
        load.runThroughFailover();
    }
}

package kahuna;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BooleanSupplier;
import java.util.function.Function;
import java.util.stream.Collectors;
import redis.clients.jedis.Protocol;
import redis.clients.jedis.exceptions.JedisConnectionException;
import redis.clients.jedis.util.IOUtils;
import redis.clients.jedis.util.RedisInputStream;

/** A scripted server. A string that begins with a minus is an error reply. */
final class FakeNode implements AutoCloseable {
    enum Failure { SILENCE, DISCONNECT }

    static final long LEASE = 7;
    static final long TOKEN = 33;
    static final Object NIL = new Object();

    /** The commands that have arrived, with their words joined by spaces. */
    final List<String> commands = new CopyOnWriteArrayList<>();
    final Set<Socket> connections = ConcurrentHashMap.newKeySet();
    private final Map<String, Function<String, Object>> script = new ConcurrentHashMap<>();
    private final ServerSocket listener = new ServerSocket(0, 1000, InetAddress.getLoopbackAddress());
    private volatile boolean full;

    FakeNode() throws IOException {
        on("", 1L);
        on("HELLO", List.of("cluster-id", "first", "longest-reply-ms", 6000L));
        on("LEASE GRANT", LEASE);
        on("LEASE NAMES", List.of(NIL, List.of()));
        on("LOCK ", TOKEN);
        on("KGET", NIL);
        on("KPREFIX", List.of(NIL, List.of()));
        on("KCHANGES", command -> command.contains("BLOCK") ? Failure.SILENCE : List.of(1L, List.of()));
        Thread.ofPlatform().daemon().start(this::accept);
    }

    String address() {
        return "127.0.0.1:" + listener.getLocalPort();
    }

    /** Sets the reply to the commands that begin with a text. The longest such text counts. */
    void on(String prefix, Object reply) {
        on(prefix, _ -> reply);
    }

    void on(String prefix, Function<String, Object> reply) {
        script.put(prefix, reply);
    }

    /** Replaces only the next reply. */
    void once(String prefix, Object reply) {
        Function<String, Object> usual = script.getOrDefault(prefix, script.get(""));
        on(prefix, _ -> {
            on(prefix, usual);
            return reply;
        });
    }

    /** Makes new connections get an error for every command but HELLO, as from a node at a user's limit. */
    void refusesNewConnections() {
        full = true;
    }

    List<String> received(String prefix) {
        return commands.stream().filter(command -> command.startsWith(prefix)).toList();
    }

    /** Waits for a command with a prefix, and returns the first. */
    String await(String prefix) {
        until(() -> !received(prefix).isEmpty());
        return received(prefix).getFirst();
    }

    static void until(BooleanSupplier condition) {
        for (Moment began = Moment.now(); !condition.getAsBoolean(); java.util.concurrent.locks.LockSupport.parkNanos(1_000_000)) {
            assertTrue(!began.isOlderThan(Duration.ofMinutes(1)), "the condition did not become true");
        }
    }

    @Override
    public void close() throws IOException {
        listener.close();
        connections.forEach(IOUtils::closeQuietly);
    }

    private void accept() {
        try {
            while (true) {
                Socket socket = listener.accept();
                connections.add(socket);
                Thread.ofPlatform().daemon().start(() -> serve(socket));
            }
        } catch (IOException _) {
            // The test has ended.
        }
    }

    private void serve(Socket socket) {
        boolean refused = full;
        try (socket) {
            var in = new RedisInputStream(socket.getInputStream());
            while (true) {
                String command = new Reply(Protocol.read(in, null)).parts().stream().map(Reply::text).collect(Collectors.joining(" "));
                Object reply = script.get(script.keySet().stream().filter(command::startsWith).max(String::compareTo).orElseThrow()).apply(command);
                if (refused && !command.startsWith("HELLO")) reply = "-ERR max number of clients reached";
                commands.add(command);
                if (reply == Failure.DISCONNECT) return;
                if (reply != Failure.SILENCE) socket.getOutputStream().write(encode(reply).getBytes(UTF_8));
            }
        } catch (IOException | JedisConnectionException _) {
            // The client has closed the connection.
        } finally {
            connections.remove(socket);
        }
    }

    private static String encode(Object reply) {
        return switch (reply) {
            case Long number -> ":" + number + "\r\n";
            case String text -> text.startsWith("-") ? text + "\r\n" : "$" + text.length() + "\r\n" + text + "\r\n";
            case List<?> list -> "*" + list.size() + "\r\n" + list.stream().map(FakeNode::encode).collect(Collectors.joining());
            default -> "$-1\r\n";
        };
    }
}

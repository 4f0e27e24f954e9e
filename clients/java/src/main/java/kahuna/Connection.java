package kahuna;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.nio.channels.SocketChannel;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import javax.net.ssl.SSLSocket;
import redis.clients.jedis.CommandArguments;
import redis.clients.jedis.Protocol;
import redis.clients.jedis.exceptions.JedisConnectionException;
import redis.clients.jedis.exceptions.JedisDataException;
import redis.clients.jedis.util.IOUtils;
import redis.clients.jedis.util.RedisInputStream;
import redis.clients.jedis.util.RedisOutputStream;

/**
 * One connection, with one command in flight. It uses only the codec of Jedis, which neither reconnects nor repeats a command.
 * The socket belongs to a channel, so an interrupt closes it in a platform thread as it does in a virtual one.
 *
 * <p>An error reply is a ServerException. After a JedisConnectionException or an IOException, the caller must close the connection.
 */
final class Connection {
    /** The time within which a server with default settings replies, even without a quorum. */
    static final Duration REPLY_TIME = Duration.ofSeconds(6);
    /** A command of this size fits into the socket's buffer, so its transmission cannot block. */
    private static final int BUFFERED_BYTES = 8 << 10;
    /** The slowest network that the transmission of a larger command allows for. */
    private static final int BYTES_PER_MILLISECOND_MIN = 100;

    final InetSocketAddress node;
    /** The reply to HELLO, with the cluster's ID and the node's estimate for a reply. */
    final Reply hello;
    /** When the last reply arrived. */
    volatile Moment replied;
    private final Socket tcp = SocketChannel.open().socket();
    private final RedisInputStream in;
    private final RedisOutputStream out;

    /** Connects and logs in. Each step may take the timeout. */
    Connection(InetSocketAddress node, Settings settings, Duration timeout) throws IOException {
        this.node = node;
        try {
            tcp.setTcpNoDelay(true);
            tcp.connect(node, millis(timeout));
            tcp.setSoTimeout(millis(timeout));
            Socket socket = settings.tls() == null ? tcp : secure(settings);
            in = new RedisInputStream(socket.getInputStream());
            out = new RedisOutputStream(socket.getOutputStream());
            List<?> login = settings.password() == null ? List.of() : List.of("AUTH", settings.user(), settings.password().get());
            hello = exchange(timeout, "HELLO", 2, login, "SETNAME", settings.connectionName(), "REPLYTIME");
            if (settings.database() != 0) exchange(timeout, "SELECT", settings.database());
            ping(timeout); // A node without room for the connection still answers HELLO.
        } catch (IOException | RuntimeException e) { // That includes a failure of the function for the password or the certificates.
            close();
            if (e instanceof ServerException refusal) throw refusal;
            throw new IOException("cannot connect to " + node + ": " + e, e);
        }
    }

    private Socket secure(Settings settings) throws IOException {
        var socket = (SSLSocket) settings.tls().get().getSocketFactory().createSocket(tcp, node.getHostString(), node.getPort(), true);
        var parameters = socket.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("HTTPS");
        socket.setSSLParameters(parameters);
        return socket;
    }

    void ping(Duration timeout) throws IOException {
        try {
            exchange(timeout, "PING");
        } catch (ServerException e) {
            if (e.isTemporary()) throw e; // Any other refusal, such as NOPERM, shows that the node is alive.
        }
    }

    private Reply exchange(Duration timeout, Object... command) throws IOException {
        send(command);
        return read(timeout);
    }

    /** Sends a command. A list stands for its elements, and any other word but a byte array for its string form. */
    void send(Object... command) {
        List<byte[]> words = Stream.of(command).flatMap(Connection::encode).toList();
        var arguments = new CommandArguments(words::getFirst);
        words.stream().skip(1).forEach(arguments::add);
        long size = words.stream().mapToLong(word -> word.length).sum();
        var sent = new CompletableFuture<Void>();
        if (size > BUFFERED_BYTES) { // A socket has no timeout for writes.
            sent.orTimeout(REPLY_TIME.toMillis() + size / BYTES_PER_MILLISECOND_MIN, TimeUnit.MILLISECONDS).exceptionally(_ -> {
                close();
                return null;
            });
        }
        try {
            Protocol.sendCommand(out, arguments);
            out.flush();
        } catch (IOException e) {
            throw new JedisConnectionException(e);
        } finally {
            sent.complete(null);
        }
    }

    /** Reports whether a reply begins to arrive within the timeout. If none does, the connection stays usable. */
    boolean awaitReply(Duration timeout) throws IOException {
        tcp.setSoTimeout(millis(timeout));
        try {
            in.peek(Protocol.MINUS_BYTE);
            return true;
        } catch (JedisConnectionException e) {
            if (e.getCause() instanceof SocketTimeoutException) return false;
            throw e;
        }
    }

    /** Reads a reply. The timeout limits each silence, and not the whole transmission. */
    Reply read(Duration timeout) throws IOException {
        tcp.setSoTimeout(millis(timeout));
        try {
            return new Reply(Protocol.read(in, null)); // RESP2 has no push messages.
        } catch (JedisDataException e) {
            throw new ServerException(e.getMessage());
        } finally {
            replied = Moment.now();
        }
    }

    /** Closes the connection without blocking. Any thread may call it, and thus end the command in flight. */
    void close() {
        IOUtils.closeQuietly(tcp);
    }

    private static Stream<byte[]> encode(Object word) {
        if (word instanceof List<?> words) return words.stream().flatMap(Connection::encode);
        return Stream.of(word instanceof byte[] bytes ? bytes : word.toString().getBytes(UTF_8));
    }

    /** Converts a timeout for a socket, which takes 0 as no limit. */
    private static int millis(Duration timeout) {
        return Math.clamp(timeout.toMillis(), 1, Integer.MAX_VALUE);
    }
}

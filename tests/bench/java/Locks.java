// Runs the clients of the part "java". The argument is kahuna or curator. The program prints the port on which it listens.
//
// Each connection is one client with its own session. It names a node and a lock, and gets one byte once it is connected and
// then one for each hold that it has released. The client ends with its connection.

import kahuna.Kahuna;
import kahuna.Session;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

void main(String[] args) throws IOException {
    var listener = new ServerSocket(0, 1000, InetAddress.getLoopbackAddress());
    IO.println(listener.getLocalPort());
    Thread.ofPlatform().daemon().start(() -> accept(listener, args[0].equals("curator")));
    System.in.read(); // The program ends with the benchmark.
    System.exit(0);
}

void accept(ServerSocket listener, boolean curator) {
    try {
        while (true) {
            Socket socket = listener.accept();
            Thread.ofPlatform().daemon().start(() -> serve(socket, curator));
        }
    } catch (IOException e) {
        throw new UncheckedIOException(e);
    }
}

void serve(Socket socket, boolean curator) {
    try (socket) {
        socket.setTcpNoDelay(true);
        String[] request = new BufferedReader(new InputStreamReader(socket.getInputStream())).readLine().split(" ");
        if (curator) {
            runCurator(request[0], request[1], socket);
        } else {
            runKahuna(request[0], request[1], socket);
        }
    } catch (SocketException _) {
        // The round has ended.
    } catch (Exception e) {
        e.printStackTrace();
    }
}

void runKahuna(String node, String name, Socket socket) throws Exception {
    try (Kahuna kahuna = Kahuna.connect(node); Session session = kahuna.session(Duration.ofSeconds(15))) {
        repeat(socket, () -> session.lock(name));
    }
}

void runCurator(String node, String name, Socket socket) throws Exception {
    // Without its tracker, the client stays at the given node, as Kahuna's does.
    var builder = CuratorFrameworkFactory.builder().connectString(node).retryPolicy(new ExponentialBackoffRetry(1000, 3)).ensembleTracker(false);
    try (var client = builder.build()) {
        client.start();
        client.blockUntilConnected();
        var mutex = new InterProcessMutex(client, "/" + name);
        repeat(socket, () -> {
            mutex.acquire();
            return mutex::release;
        });
    }
}

/** Begins when the benchmark has connected all clients. */
void repeat(Socket socket, Callable<AutoCloseable> acquire) throws Exception {
    OutputStream out = socket.getOutputStream();
    out.write('.');
    socket.getInputStream().read();
    while (true) {
        acquire.call().close();
        out.write('.');
    }
}

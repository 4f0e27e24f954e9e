package kahuna;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;

/** The IP addresses of the nodes, in the order in which new connections try them. */
final class Nodes {
    final Settings settings;
    /** The last result for each address of the settings. Only the one running lookup changes it. */
    private final Map<InetSocketAddress, List<InetSocketAddress>> resolved = new LinkedHashMap<>();
    private final AtomicBoolean resolving = new AtomicBoolean();
    /** Guarded by this. */
    private final List<InetSocketAddress> order = new ArrayList<>();

    Nodes(Settings settings) {
        this.settings = settings;
        settings.addresses().forEach(address -> resolved.put(address, List.of()));
        resolve();
    }

    /** Returns the node for a new connection. It never waits for the name service, whose failure must not delay a renewal. */
    synchronized InetSocketAddress first() throws UnknownHostException {
        if (resolving.compareAndSet(false, true)) Thread.startVirtualThread(this::resolve);
        if (order.isEmpty()) throw new UnknownHostException("no IP address was found for " + settings.addresses());
        return order.getFirst();
    }

    /** Moves a node that has failed to the end. */
    synchronized void demote(InetSocketAddress node) {
        if (order.remove(node)) order.add(node);
    }

    private void resolve() {
        resolved.replaceAll(Nodes::lookUp);
        var found = new ArrayList<>(resolved.values().stream().flatMap(List::stream).distinct().toList());
        if (settings.spread()) Collections.shuffle(found);
        synchronized (this) {
            order.retainAll(found);
            found.removeAll(order);
            order.addAll(found);
        }
        resolving.set(false);
    }

    private static List<InetSocketAddress> lookUp(InetSocketAddress address, List<InetSocketAddress> previous) {
        try {
            return Stream.of(InetAddress.getAllByName(address.getHostString())).map(ip -> new InetSocketAddress(ip, address.getPort())).toList();
        } catch (UnknownHostException _) {
            return previous;
        }
    }
}

package kahuna;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.List;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;

/** The options of {@link Kahuna.Builder}. password and tls are null if they are not used. */
record Settings(List<InetSocketAddress> addresses, boolean spread, String user, Supplier<String> password, Supplier<SSLContext> tls,
        int database, String label) {
    private static final String HOST = hostName();
    /** The main class or the JAR file, without a directory. */
    private static final String PROGRAM = System.getProperty("sun.java.command", "java").split(" ", 2)[0].replaceAll(".*[/\\\\]", "");

    /** Returns the name for CLIENT LIST, which allows only printable ASCII without spaces. */
    String connectionName() {
        return (label.isEmpty() ? PROGRAM + "@" + HOST : label).replaceAll("[^!-~]", "_");
    }

    /** Returns LABEL@HOST:PID:, with which the owners of all Kahuna's clients begin. */
    String ownerPrefix() {
        return (label.isEmpty() ? "" : label + "@") + HOST + ":" + ProcessHandle.current().pid() + ":";
    }

    private static String hostName() {
        try {
            return InetAddress.getLocalHost().getHostName();
        } catch (UnknownHostException _) {
            return System.getenv().getOrDefault("HOSTNAME", "unknown");
        }
    }
}

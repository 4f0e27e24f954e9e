package kahuna;

import java.util.Set;

/** The server rejected the request or the credentials. The message is its reply. */
public final class ServerException extends KahunaException {
    private static final long serialVersionUID = 1;
    private static final Set<String> TEMPORARY = Set.of("TRYAGAIN", "CLUSTERDOWN", "LOADING");

    ServerException(String reply) {
        super(reply, null);
    }

    /** Returns the first word of the reply, such as {@code NOPERM}. */
    public String code() {
        return getMessage().split(" ", 2)[0];
    }

    /** Reports whether the command did not run, and may succeed later or on another node. */
    boolean isTemporary() {
        return TEMPORARY.contains(code()) || getMessage().startsWith("ERR max number of clients reached");
    }
}

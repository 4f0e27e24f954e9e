package kahuna;

/** No server completed the request in time. Nothing was changed. */
public final class UnavailableException extends KahunaException {
    private static final long serialVersionUID = 1;

    UnavailableException(String message, Throwable cause) {
        super(message, cause);
    }
}

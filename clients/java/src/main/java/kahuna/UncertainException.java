package kahuna;

/** The reply to a write was lost. The write may have taken effect, or may still do so. */
public final class UncertainException extends KahunaException {
    private static final long serialVersionUID = 1;

    UncertainException(String message, Throwable cause) {
        super(message, cause);
    }
}

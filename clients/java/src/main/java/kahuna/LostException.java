package kahuna;

/** A hold or a session has ended, or can end at any moment. A fenced write that throws this has changed nothing. */
public final class LostException extends KahunaException {
    private static final long serialVersionUID = 1;

    LostException(String message, Throwable cause) {
        super(message, cause);
    }
}

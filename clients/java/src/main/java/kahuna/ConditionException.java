package kahuna;

/** A key did not have the revision that a write required. Nothing was changed. */
public final class ConditionException extends KahunaException {
    private static final long serialVersionUID = 1;

    ConditionException(String message, Throwable cause) {
        super(message, cause);
    }
}

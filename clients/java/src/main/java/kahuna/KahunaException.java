package kahuna;

/** The failure of a request. Its class says whether anything was changed. */
public abstract sealed class KahunaException extends RuntimeException
        permits ConditionException, LostException, ServerException, UnavailableException, UncertainException {
    private static final long serialVersionUID = 1;

    KahunaException(String message, Throwable cause) {
        super(message, cause);
    }
}

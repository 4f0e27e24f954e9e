package kahuna;

/** The value of a key, and the revision for a conditional write. */
public record Entry(String value, long revision) {}

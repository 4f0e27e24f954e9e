/**
 * A client for the Kahuna coordination server. Begin with {@link kahuna.Kahuna}.
 *
 * <p>All public types are safe for concurrent use, by platform and virtual threads. Only the waits for a lock end at an interrupt.
 * Every other call completes and keeps the interrupt status, but a write that is interrupted in flight has an unknown outcome.
 * Names and values are UTF-8 text.
 */
package kahuna;

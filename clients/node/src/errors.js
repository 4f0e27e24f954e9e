// The class of an error states the outcome of the request.

/** The base class of all errors of this package. */
export class KahunaError extends Error {
  /**
   * @param {string} message
   * @param {{cause?: unknown}} [options]
   */
  constructor(message, options) {
    super(message, options);
    this.name = new.target.name;
  }
}

/** No server completed the request in time. Nothing was changed. */
export class UnavailableError extends KahunaError {}

/** The request may or may not take effect. Read before you repeat it. */
export class UncertainError extends KahunaError {}

/** The server rejected the request or the credentials. Repeating it usually fails again. */
export class ServerError extends KahunaError {}

/** The requested history is no longer retained. Start again from the current state. */
export class CollectedError extends ServerError {}

/** A transaction conflicted with other writers until its timeout. Nothing was changed. */
export class ConflictError extends ServerError {}

/** A condition of a write failed. Nothing was changed. */
export class ConditionError extends KahunaError {}

/** Another owner still held the lock at the end of the wait. */
export class LockHeldError extends KahunaError {
  /**
   * The holders just after the wait. It is empty if they have left or could not be read.
   * @type {import("./locks.js").Holder[]}
   */
  holders = [];
}

/** A lock or lease has ended, or could not be renewed in time. Stop the work that it protects. */
export class LostError extends KahunaError {}

/** The client is closed. */
export class ClosedError extends KahunaError {}

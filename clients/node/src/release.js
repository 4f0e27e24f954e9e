// How long a release runs, and how long its caller waits for it.

import { now } from "./clock.js";
import { UnavailableError, UncertainError } from "./errors.js";
import { Lifetime, onAbort, onTimeout } from "./lifetime.js";
import { REPEAT_RELEASE_MS } from "./patience.js";

/** The bounds of the time that a release has to find a server. In between, the remaining lease applies. */
export const RELEASE_MAX_MS = 2000;
export const RELEASE_MIN_MS = 200;

/**
 * Returns the limits of a command that ends a lock or a lease. A release that is repeated while the
 * server still works on it adds to the backlog that has delayed it. So only the search for a server has
 * a short timeout. The search starts over once after a slow failure, because that server may have frozen
 * or lost its majority.
 * @param {number} searchMs
 * @param {number} replyMs
 * @returns {import("./request.js").Limits}
 */
export const releaseLimits = (searchMs, replyMs) => ({
  deadline: now() + searchMs,
  attemptMs: searchMs / 2,
  replyMs,
  repeatMs: REPEAT_RELEASE_MS,
  extensionMs: searchMs,
});

/**
 * Returns the lifetime of a release. It ends when the client is closed, but not before the timeout.
 * The caller must end it after the release.
 * @param {import("./pool.js").Pool} pool
 * @param {number} timeoutMs
 * @returns {Lifetime}
 */
export function releaseScope(pool, timeoutMs) {
  const scope = new Lifetime();
  const end = () => scope.end(new UnavailableError(`the client is closed, and no server accepted the release within ${Math.round(timeoutMs)} ms`));
  const stopTimer = onTimeout(timeoutMs, () => {
    if (pool.lifetime.signal.aborted) end();
    else onAbort(scope.signal, onAbort(pool.lifetime.signal, end));
  });
  onAbort(scope.signal, stopTimer);
  return scope;
}

/**
 * Returns the result of a release. After the timeout, it throws UncertainError and lets the release go on.
 * @template T
 * @param {Promise<T>} release
 * @param {number} timeoutMs
 * @returns {Promise<T>}
 */
export function awaitBriefly(release, timeoutMs) {
  return new Promise((resolve, reject) => {
    const stopTimer = onTimeout(timeoutMs, () => {
      reject(new UncertainError(`the release is not confirmed after ${Math.round(timeoutMs)} ms, and may still take effect`));
    });
    release.finally(stopTimer).then(resolve, reject);
  });
}

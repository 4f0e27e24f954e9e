// How long a request waits for its reply.
//
// A silent connection and a slow cluster look the same to a request. So a request whose reply is overdue asks the
// server on another connection how long replies take now, and leaves its own connection once that time has passed.

import { CALL_TIMEOUT_MS } from "./pool.js";

export const CHECK_INTERVAL_MS = 4000;
/** The latest first check of a slice. If the check times out, the waiter still leaves a frozen server within 8 s. */
export const CHECK_SLICE_MS = 5750;
/** The time after the last check for a reply that is already on its way. */
export const CHECK_LEAD_MS = 250;
/** When the first attempt of a request is repeated on a fast cluster. */
export const REPEAT_LOCK_MS = 3000;
export const REPEAT_RELEASE_MS = 1000;
/** In bytes per millisecond. The estimates do not cover a request that is still on its way. */
export const SLOW_UPLOAD = 10;
/** The longest usual time at which a repetition causes no backlog. */
const FAST_CLUSTER_MS = 3000;

/**
 * The estimates of HELLO with REPLYTIME.
 * @typedef {{usualMs: number, longestMs: number}} ReplyTimes
 */

/**
 * The bounds of the time for one reply.
 * @typedef {object} Patience
 * @property {number} mostMs applies if the server gives no estimate
 * @property {number} extraMs is added to every bound, for a slice or a transfer
 * @property {number} [leastMs]
 * @property {number} [repeatMs] replaces leastMs on a fast cluster, if another attempt follows
 * @property {boolean} [standby] whether the request is a slice that another one follows
 */

/**
 * @param {Patience} patience
 * @param {ReplyTimes} [times]
 * @returns {number} the time for the reply under the server's estimates
 */
export function limitMs({ mostMs, extraMs, leastMs = CALL_TIMEOUT_MS, repeatMs }, times) {
  if (times === undefined) return extraMs + mostMs;
  const repeats = repeatMs !== undefined && times.usualMs <= FAST_CLUSTER_MS;
  const estimateMs = repeats ? Math.max(repeatMs, times.usualMs) : Math.max(leastMs, times.longestMs);
  return extraMs + Math.min(estimateMs, mostMs);
}

// The clock for all deadlines. performance.now() and the timers stop while the machine is suspended,
// but the TTL runs out on the server.

import os from "node:os";

/** The longest delay that a timer accepts. */
export const TIMER_MAX_MS = 2 ** 31 - 1;
/** How often the clock is read while there are alarms. */
const POLL_INTERVAL_MS = 250;
/** A smaller jump of the wall clock is no sign of a suspend. */
const JUMP_MIN_MS = 50;

/** How far the wall clock and the uptime were ahead of performance.now() at the last jump. */
let wallAhead = Date.now() - performance.now();
let uptimeAhead = os.uptime() * 1000 - performance.now();
let suspendedMs = 0;

/**
 * Returns the milliseconds on a clock that counts a suspend, and ignores steps of the wall clock. Both
 * make the wall clock jump, but only a suspend adds to the uptime, which takes longer to read.
 * @returns {number}
 */
export function now() {
  const time = performance.now();
  const ahead = Date.now() - time;
  if (Math.abs(ahead - wallAhead) >= JUMP_MIN_MS) {
    const before = uptimeAhead;
    wallAhead = ahead;
    uptimeAhead = os.uptime() * 1000 - time;
    if (uptimeAhead - before >= JUMP_MIN_MS / 2) suspendedMs += uptimeAhead - before;
  }
  return time + suspendedMs;
}

/**
 * For each alarm, the function that sets its timer.
 * @type {Set<() => void>}
 */
const alarms = new Set();
/** @type {NodeJS.Timeout | undefined} */
let poller;

/**
 * Sets the timers of all alarms again after each suspend.
 * @returns {void}
 */
function poll() {
  const known = suspendedMs;
  poller = setTimeout(() => {
    now();
    if (suspendedMs !== known) alarms.forEach((arm) => arm());
    poll();
  }, POLL_INTERVAL_MS).unref();
}

/**
 * Calls callback when now() has reached a time.
 * @param {number} time
 * @param {() => void} callback
 * @param {boolean} keepsAlive whether the alarm keeps the process from exiting
 * @returns {() => void} a function that undoes this
 */
export function setAlarm(time, callback, keepsAlive) {
  /** @type {NodeJS.Timeout | undefined} */
  let timer;
  const arm = () => {
    clearTimeout(timer);
    timer = setTimeout(ring, Math.max(0, Math.min(time - now(), TIMER_MAX_MS)));
    if (!keepsAlive) timer.unref();
  };
  const ring = () => {
    if (now() < time) return arm(); // a timer can fire a little early
    cancel();
    callback();
  };
  const cancel = () => {
    clearTimeout(timer);
    if (alarms.delete(arm) && alarms.size === 0) clearTimeout(poller);
  };
  arm();
  if (alarms.add(arm).size === 1) poll();
  return cancel;
}

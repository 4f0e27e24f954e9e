// The grid of the wall clock, on which an idle client repeats its renewals and slices.
//
// The requests of a fleet then arrive together, and share log entries and confirmed reads. The grid makes a request
// early and never late, so a wrong clock costs only that sharing.

const SLICE_STEP_MS = 100;
/** A log entry costs more than a read. */
export const RENEWAL_STEP_MS = 200;
/** An end this close before a step counts as on it, because timers can fire early. */
const TOLERANCE_MS = 10;
const INTERVAL_MIN_MS = 1000;

/**
 * Shortens an interval that began elapsedMs ago, so that it ends on the grid.
 * @param {number} intervalMs
 * @param {number} [elapsedMs]
 * @param {number} [stepMs]
 * @returns {number}
 */
export function onGrid(intervalMs, elapsedMs = 0, stepMs = SLICE_STEP_MS) {
  const excessMs = Math.floor(Date.now() - elapsedMs + intervalMs) % stepMs;
  const offGrid = excessMs > 0 && excessMs < stepMs - TOLERANCE_MS; // a mocked clock can make it negative or NaN
  return offGrid && intervalMs >= INTERVAL_MIN_MS ? intervalMs - excessMs : intervalMs;
}

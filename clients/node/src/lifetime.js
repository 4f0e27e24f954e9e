import { setMaxListeners } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { LostError } from "./errors.js";

/** The longest delay that a timer accepts. */
const TIMER_MAX_MS = 2 ** 31 - 1;

/** @returns {number} the monotonic clock, in milliseconds */
export const now = () => performance.now();

/**
 * Waits until ms have passed or the signal is aborted.
 * @param {number} ms
 * @param {AbortSignal} signal
 * @returns {Promise<boolean>} false if the signal is aborted
 */
export async function sleep(ms, signal) {
  await delay(Math.max(0, Math.min(ms, TIMER_MAX_MS)), undefined, { signal }).catch(() => {});
  return !signal.aborted;
}

/** A state that ends once: explicitly, at a deadline, with its parent or with a caller's signal. */
export class Lifetime {
  /** The message of the error at the deadline. */
  overdue = "";
  #controller = new AbortController();
  #parent;
  #deadline = Infinity;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /**
   * @param {Lifetime} [parent]
   * @param {AbortSignal} [signal]
   */
  constructor(parent, signal) {
    this.#parent = parent;
    const own = this.#controller.signal;
    setMaxListeners(0, own);
    for (const source of [signal, parent?.signal]) {
      if (source === undefined) continue;
      const follow = () => this.end(source.reason);
      if (source.aborted) follow();
      if (own.aborted) break;
      source.addEventListener("abort", follow);
      own.addEventListener("abort", () => source.removeEventListener("abort", follow));
    }
  }

  /**
   * The signal of the end. The getter reads the clock, because a process that resumes after a pause
   * can run before its overdue timers.
   * @returns {AbortSignal}
   */
  get signal() {
    if (this.#parent?.signal.aborted) this.#controller.abort(this.#parent.signal.reason);
    if (now() >= this.#deadline && !this.#controller.signal.aborted) this.#controller.abort(new LostError(this.overdue));
    return this.#controller.signal;
  }

  /** @returns {number} */
  get deadline() {
    return this.#deadline;
  }

  /** @param {number} deadline */
  set deadline(deadline) {
    this.#deadline = deadline;
    clearTimeout(this.#timer);
    if (this.signal.aborted) return;
    // A timer can fire a little early, so it sets the deadline again.
    this.#timer = setTimeout(() => (this.deadline = deadline), Math.min(deadline - now(), TIMER_MAX_MS)).unref();
  }

  /**
   * Ends the lifetime. An earlier reason takes precedence.
   * @param {unknown} [reason]
   * @returns {void}
   */
  end(reason) {
    clearTimeout(this.#timer);
    if (!this.signal.aborted) this.#controller.abort(reason);
  }
}

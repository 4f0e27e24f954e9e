import { setMaxListeners } from "node:events";
import { now, setAlarm, TIMER_MAX_MS } from "./clock.js";
import { LostError } from "./errors.js";

/**
 * The callbacks of each signal. They share one listener, because Node.js warns of more than ten.
 * @type {WeakMap<AbortSignal, {callbacks: Set<() => void>, listener: () => void}>}
 */
const watchers = new WeakMap();

/**
 * Calls callback when a signal is aborted that is not aborted yet.
 * @param {AbortSignal} signal
 * @param {() => void} callback
 * @returns {() => void} a function that undoes this
 */
export function onAbort(signal, callback) {
  const callbacks = watchers.get(signal)?.callbacks ?? new Set();
  const listener = watchers.get(signal)?.listener ?? (() => callbacks.forEach((call) => call()));
  watchers.set(signal, { callbacks, listener });
  if (callbacks.size === 0) signal.addEventListener("abort", listener);
  callbacks.add(callback);
  return () => {
    callbacks.delete(callback);
    if (callbacks.size === 0) signal.removeEventListener("abort", listener);
  };
}

/**
 * Waits until ms have passed or the signal is aborted.
 * @param {number} ms
 * @param {AbortSignal} signal
 * @returns {Promise<boolean>} false if the signal is aborted
 */
export function sleep(ms, signal) {
  if (signal.aborted) return Promise.resolve(false);
  return new Promise((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      unwatch();
      resolve(!signal.aborted);
    };
    const timer = setTimeout(wake, Math.max(0, Math.min(ms, TIMER_MAX_MS)));
    const unwatch = onAbort(signal, wake);
  });
}

/**
 * Calls callback when a server has had ms to reply. The time for which the event loop was blocked is
 * not the server's fault, so a timer that fires late starts again for that long.
 * @param {number} ms
 * @param {() => void} callback
 * @returns {() => void} a function that undoes this
 */
export function onTimeout(ms, callback) {
  const deadline = now() + ms;
  let timer = setTimeout(() => (timer = setTimeout(callback, Math.max(0, Math.min(now() - deadline, ms)))), ms);
  return () => clearTimeout(timer);
}

/** A state that ends once: explicitly, at a deadline, with its parent or with a caller's signal. */
export class Lifetime {
  /** The message of the error at the deadline. */
  overdue = "";
  #controller = new AbortController();
  #parent;
  #deadline = Infinity;
  #cancelAlarm = () => {};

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
      onAbort(own, onAbort(source, follow));
    }
  }

  /**
   * The signal of the end. The getter reads the clock, because a process that resumes after a pause
   * can run before its overdue timers.
   * @returns {AbortSignal}
   */
  get signal() {
    if (this.#parent?.signal.aborted) this.#abort(this.#parent.signal.reason);
    if (now() >= this.#deadline && !this.#controller.signal.aborted) this.#abort(new LostError(this.overdue));
    return this.#controller.signal;
  }

  /** @returns {number} */
  get deadline() {
    return this.#deadline;
  }

  /** @param {number} deadline */
  set deadline(deadline) {
    this.#deadline = deadline;
    this.#cancelAlarm();
    if (!this.signal.aborted && deadline < Infinity) this.#cancelAlarm = setAlarm(deadline, () => this.end(), false);
  }

  /**
   * Ends the lifetime. An earlier reason takes precedence.
   * @param {unknown} [reason]
   * @returns {void}
   */
  end(reason) {
    if (!this.signal.aborted) this.#abort(reason);
  }

  /**
   * @param {unknown} reason
   * @returns {void}
   */
  #abort(reason) {
    this.#cancelAlarm();
    this.#controller.abort(reason);
  }
}

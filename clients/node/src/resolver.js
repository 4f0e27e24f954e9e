// The IP addresses of a host name.

import { randomInt } from "node:crypto";
import dns from "node:dns";
import { now } from "./clock.js";
import { onAbort, onTimeout } from "./lifetime.js";

/** The least time between two lookups. */
const LOOKUP_INTERVAL_MS = 1000;
/** How long a lookup may delay a connection if earlier addresses are known. */
const LOOKUP_PATIENCE_MS = 50;

/**
 * Puts items in a random order. It avoids Math.random, for which the processes of a fleet may all have the same seed.
 * @param {unknown[]} items
 * @returns {void}
 */
export function shuffle(items) {
  for (let left = items.length; left > 0; left--) items.push(...items.splice(randomInt(left), 1));
}

/**
 * Keeps the addresses of a name in the order in which connections try them.
 *
 * An address that fails goes to the end. The last addresses stay in use while lookups fail or are slow, so a
 * holder depends neither on the name service nor on the thread pool of Node.js, which the program can fill.
 */
export class Resolver {
  /** @type {string[]} */
  addresses = [];
  #host;
  #family;
  #spread;
  /** When the last lookup began. */
  #began = -Infinity;
  /**
   * The error of the last lookup.
   * @type {Error | null}
   */
  #error = null;
  /**
   * The callers that wait for the lookup. It is undefined unless one is running.
   * @type {Set<() => void> | undefined}
   */
  #waiters;

  /**
   * @param {string} host
   * @param {number} family 4, 6, or 0 for both
   * @param {boolean} [spread]
   */
  constructor(host, family, spread) {
    this.#host = host;
    this.#family = family;
    this.#spread = spread;
  }

  /**
   * Starts a lookup, unless one is running or recent.
   * @returns {void}
   */
  refresh() {
    if (this.#waiters || (this.addresses.length > 0 && now() - this.#began < LOOKUP_INTERVAL_MS)) return;
    /** @type {Set<() => void>} */
    const waiters = new Set();
    this.#waiters = waiters;
    this.#began = now();
    const hints = this.#family === 0 ? dns.ADDRCONFIG : 0;
    dns.lookup(this.#host, { all: true, family: this.#family, hints }, (error, results) => {
      this.#error = error;
      this.#waiters = undefined;
      if (!error) {
        const found = results.map(({ address }) => address);
        if (this.#spread) {
          const prefersIPv6 = found[0]?.includes(":");
          shuffle(found);
          found.sort((a, b) => Number(a.includes(":") !== prefersIPv6) - Number(b.includes(":") !== prefersIPv6));
        }
        this.addresses = [...new Set([...this.addresses.filter((address) => found.includes(address)), ...found])];
      }
      waiters.forEach((wake) => wake());
    });
  }

  /**
   * Prepares the addresses for a new connection, or throws if there are none.
   * @param {number} timeoutMs
   * @param {AbortSignal} signal
   * @returns {Promise<void>}
   */
  async resolve(timeoutMs, signal) {
    this.refresh();
    const waiters = this.#waiters;
    const waitMs = this.addresses.length > 0 ? this.#began + LOOKUP_PATIENCE_MS - now() : timeoutMs;
    if (waiters && waitMs > 0 && !signal.aborted) {
      await new Promise((resolve) => {
        const wake = () => {
          waiters.delete(wake);
          stopTimer();
          unwatch();
          resolve(undefined);
        };
        const stopTimer = onTimeout(waitMs, wake);
        const unwatch = onAbort(signal, wake);
        waiters.add(wake);
      });
    }
    if (this.addresses.length === 0) throw this.#error ?? new Error(`the lookup of ${this.#host} timed out`);
  }

  /**
   * Makes new connections try an address last.
   * @param {string | undefined} failed
   * @returns {void}
   */
  demote(failed) {
    this.addresses = [...this.addresses].sort((a, b) => Number(a === failed) - Number(b === failed));
  }
}

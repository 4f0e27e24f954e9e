// Locks, leases, elections, watches and sequences for Kahuna. Tokens, revisions, timestamps, IDs and
// the numbers of a sequence are bigints.

import { Election } from "./election.js";
import { Keys } from "./keys.js";
import { Lock } from "./locks.js";
import { checkOptions, Pool } from "./pool.js";
import { checkTtl, grantLease } from "./renewal.js";
import { Sequence } from "./sequence.js";

export * from "./errors.js";
export { Election, Leadership } from "./election.js";
export { Hold, Lock } from "./locks.js";
export { Lease } from "./renewal.js";
export { Sequence } from "./sequence.js";

/** @typedef {import("./keys.js").Change} Change */
/** @typedef {import("./keys.js").Commit} Commit */
/** @typedef {import("./keys.js").Entry} Entry */
/** @typedef {import("./keys.js").Fence} Fence */
/** @typedef {import("./locks.js").LockOptions} LockOptions */
/** @typedef {import("./locks.js").WaitOptions} WaitOptions */

/**
 * HOST:PORT, a redis:// or rediss:// URL, or an ioredis client whose connection settings are copied.
 * @typedef {string | import("ioredis").Redis} Address
 */

/** A client for any number of concurrent requests. It connects on first use and fails over. */
export class Client extends Keys {
  #pool;

  /**
   * @param {Address | Address[]} [addresses]
   * @param {import("ioredis").RedisOptions & {timeoutMs?: number}} [options] Those of ioredis, such as
   * username, password, db and tls. A request is retried for timeoutMs, by default 10 s.
   */
  constructor(addresses = "127.0.0.1:6379", { timeoutMs = 10_000, ...options } = {}) {
    const pool = new Pool([addresses].flat(), timeoutMs, options);
    super(pool);
    this.#pool = pool;
  }

  /**
   * Returns an exclusive lock.
   * @param {string} name
   * @param {LockOptions} [options]
   * @returns {Lock}
   */
  mutex(name, options = {}) {
    return new Lock(this.#pool, name, options, []);
  }

  /**
   * Returns a lock for one writer or any number of readers, who are served in arrival order.
   * @param {string} name
   * @param {LockOptions} [options]
   * @returns {{read: Lock, write: Lock}}
   */
  rwlock(name, options = {}) {
    return { read: new Lock(this.#pool, name, options, ["SHARED"]), write: this.mutex(name, options) };
  }

  /**
   * Returns a lock for up to permits holders. All its users must pass the same number.
   * @param {string} name
   * @param {number} permits
   * @param {LockOptions} [options]
   * @returns {Lock}
   */
  semaphore(name, permits, options = {}) {
    if (!(permits >= 1)) throw new RangeError(`semaphore ${JSON.stringify(name)} has ${permits} permits; it needs at least 1`);
    return new Lock(this.#pool, name, options, ["PERMITS", permits]);
  }

  /**
   * Grants a lease that outlives this process by ttlMs, by default 15 s.
   * @param {{ttlMs?: number, signal?: AbortSignal}} [options]
   * @returns {Promise<import("./renewal.js").Lease>}
   */
  async lease(options = {}) {
    checkOptions(options, "ttlMs", "signal");
    return grantLease(this.#pool, checkTtl(options.ttlMs), options.signal);
  }

  /**
   * Returns an election in which a dead leader stays elected for ttlMs, by default 15 s.
   * @param {string} name
   * @param {{ttlMs?: number}} [options]
   * @returns {Election}
   */
  election(name, options = {}) {
    checkOptions(options, "ttlMs");
    return new Election(this.#pool, name, options.ttlMs);
  }

  /**
   * Returns a sequence.
   * @param {string} name
   * @returns {Sequence}
   */
  sequence(name) {
    return new Sequence(this.#pool, name);
  }

  /**
   * Interrupts all requests and stops all renewals, so that the process can exit. What was not
   * released expires on the server.
   * @returns {void}
   */
  close() {
    this.#pool.close();
  }

  /** @returns {void} */
  [Symbol.dispose]() {
    this.close();
  }
}

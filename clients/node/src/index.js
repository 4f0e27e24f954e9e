// Locks, leases, elections, watches, sequences and transactions for Kahuna. Tokens, revisions, timestamps, IDs and
// the numbers of a sequence are bigints.

import { Election } from "./election.js";
import { Keys } from "./keys.js";
import { checkLabel, Lock } from "./locks.js";
import { Mirror } from "./mirror.js";
import { Pool } from "./pool.js";
import { adoptLease, checkTtl, grantLease } from "./renewal.js";
import { Renewer } from "./renewer.js";
import { checkOptions } from "./request.js";
import { Sequence } from "./sequence.js";
import { transact } from "./transaction.js";
import { WatchMux } from "./watchmux.js";

export * from "./errors.js";
export { Election, Leadership } from "./election.js";
export { Hold, Lock } from "./locks.js";
export { Mirror } from "./mirror.js";
export { Lease } from "./renewal.js";
export { Sequence } from "./sequence.js";
export { Transaction } from "./transaction.js";

/** @typedef {import("./keys.js").Change} Change */
/** @typedef {import("./keys.js").Commit} Commit */
/** @typedef {import("./keys.js").Entry} Entry */
/** @typedef {import("./keys.js").Fence} Fence */
/** @typedef {import("./locks.js").Holder} Holder */
/** @typedef {import("./locks.js").Waiter} Waiter */
/** @typedef {import("./locks.js").LockOptions} LockOptions */
/** @typedef {import("./locks.js").WaitOptions} WaitOptions */
/** @typedef {import("./transaction.js").TransactionOptions} TransactionOptions */

/**
 * HOST:PORT, a redis:// or rediss:// URL, or an ioredis client whose connection settings are copied.
 * @typedef {string | import("ioredis").Redis} Address
 */

/** A client for any number of concurrent requests. It connects on first use and fails over. */
export class Client extends Keys {
  #pool;
  #label;

  /**
   * @param {Address | Address[]} [addresses]
   * @param {import("./connection.js").Settings & {timeoutMs?: number, label?: string, spread?: boolean}} [options] Those of
   * ioredis, such as username, password, db and tls. password can be a function, which each new connection
   * calls. tlsFiles names PEM files that each new connection reads. A request is retried for timeoutMs, by default 10 s. label names this client in the owners of its
   * locks, unless a lock or election has its own. With spread, the client tries the addresses and a host name's
   * IP addresses in a random order.
   */
  constructor(addresses = "127.0.0.1:6379", { timeoutMs, ...options } = {}) {
    const label = checkLabel(options.label);
    const pool = new Pool([addresses].flat(), timeoutMs, options, (created) => new Renewer(created), (created) => new WatchMux(created, true));
    super(pool);
    this.#pool = pool;
    this.#label = label;
  }

  /**
   * Returns an exclusive lock.
   * @param {string} name
   * @param {LockOptions} [options]
   * @returns {Lock}
   */
  mutex(name, options = {}) {
    return new Lock(this.#pool, name, options, [], this.#label);
  }

  /**
   * Returns a lock for one writer or any number of readers, who are served in arrival order.
   * @param {string} name
   * @param {LockOptions} [options]
   * @returns {{read: Lock, write: Lock}}
   */
  rwlock(name, options = {}) {
    return { read: new Lock(this.#pool, name, options, ["SHARED"], this.#label), write: this.mutex(name, options) };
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
    return new Lock(this.#pool, name, options, ["PERMITS", permits], this.#label);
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
   * Continues a lease, or throws LostError. Its previous holder loses it at its next renewal.
   * @param {bigint} id
   * @param {{signal?: AbortSignal}} [options]
   * @returns {Promise<import("./renewal.js").Lease>}
   */
  async adopt(id, options = {}) {
    checkOptions(options, "signal");
    return adoptLease(this.#pool, BigInt(id), options.signal);
  }

  /**
   * Returns an election in which a dead leader stays elected for ttlMs, by default 15 s, or until the lease ends.
   * @param {string} name
   * @param {import("./locks.js").LockOptions} [options]
   * @returns {Election}
   */
  election(name, options = {}) {
    checkOptions(options, "ttlMs", "lease", "label");
    return new Election(this.#pool, name, options.ttlMs, options.lease, options.label ?? this.#label);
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
   * Returns a local copy of the keys with a prefix, once it has listed them. signal aborts only this call. onChange is called
   * with the mirror after each listing and each commit, the first time before the promise is resolved.
   * @param {string} prefix
   * @param {{onChange?: (mirror: Mirror) => unknown, signal?: AbortSignal}} [options]
   * @returns {Promise<Mirror>}
   */
  async mirror(prefix, options = {}) {
    checkOptions(options, "onChange", "signal");
    return Mirror.open(new Mirror(this, this.#pool, prefix, options.onChange), options.signal);
  }

  /**
   * Calls work in a serializable transaction, commits it at most once, and returns the result. An error rolls
   * back. After a conflict or a server failure, work runs again, so it must have no other effects.
   * @template T
   * @param {(tx: import("./transaction.js").Transaction) => T | Promise<T>} work
   * @param {TransactionOptions} [options]
   * @returns {Promise<T>}
   */
  transaction(work, options = {}) {
    return transact(this.#pool, work, options);
  }

  /**
   * Ends all waits and other requests, and stops all renewals, so that the process can exit. What is
   * not released expires on the server.
   * @returns {Promise<void>} It is resolved when the waits have released what they were granted, and
   * is never rejected.
   */
  close() {
    return this.#pool.close();
  }

  /** @returns {void} */
  [Symbol.dispose]() {
    void this.close();
  }
}

// Mutexes, read-write locks and semaphores.

import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { ConditionError, LockHeldError, LostError, UnavailableError, UncertainError } from "./errors.js";
import { Keys } from "./keys.js";
import { now, sleep } from "./lifetime.js";
import { CALL_TIMEOUT_MS, checkOptions, fields, Request } from "./pool.js";
import { checkTtl, RELEASE_MAX_MS, RELEASE_MIN_MS, Renewable, Renewal, renewalOf, runWith } from "./renewal.js";

/** @typedef {import("./keys.js").Value} Value */
/** @typedef {import("./pool.js").Limits} Limits */

/**
 * @typedef {object} LockOptions
 * @property {number} [ttlMs] how long a hold outlives its process; the default is 15 s
 * @property {import("./renewal.js").Lease} [lease] replaces ttlMs: a hold ends with this lease
 */

/**
 * @typedef {object} WaitOptions
 * @property {number} [timeoutMs] how long to wait for other owners; 0 tries once; the default is forever
 * @property {AbortSignal} [signal] aborts the wait, but does not affect the hold
 */

/** The time added to a wait, for its final reply. */
const WAIT_SLACK_MS = 3000;

/**
 * @param {WaitOptions} options
 * @returns {number | undefined} the end of a wait, or undefined for a single try
 */
export function deadlineOf(options) {
  checkOptions(options, "timeoutMs", "signal");
  const { timeoutMs = Infinity } = options;
  if (typeof timeoutMs !== "number" || !(timeoutMs >= 0)) throw new RangeError(`timeoutMs is ${timeoutMs}; give a number that is not negative`);
  return timeoutMs > 0 ? now() + timeoutMs : undefined;
}

/**
 * The requests of one acquisition. No other acquisition ever has the same owner. So each request can
 * be repeated, and one that arrives late cannot affect a later hold.
 */
export class Claim {
  owner = `${hostname()}:${process.pid}:${randomBytes(8).toString("hex")}`;
  /** The token of the last grant, or 0n. */
  token = 0n;
  #lease;
  #mode;
  #scope;
  /** Whether a LOCK may still be granted. */
  #unanswered = false;

  /**
   * @param {import("./pool.js").Pool} pool
   * @param {string} name
   * @param {LockOptions} options
   * @param {Value[]} mode the options of LOCK that select a shared lock or a semaphore
   */
  constructor(pool, name, { ttlMs, lease }, mode) {
    this.pool = pool;
    this.name = name;
    this.what = `lock ${JSON.stringify(name)}`;
    this.ttlMs = lease ? renewalOf(lease).ttlMs : checkTtl(ttlMs);
    this.#lease = lease;
    this.#mode = mode;
    this.#scope = lease ? renewalOf(lease).lifetime : pool.lifetime;
  }

  /**
   * Acquires the lock and starts to renew it. After an error it releases what may have been granted.
   * @param {number | undefined} until
   * @param {AbortSignal | undefined} signal
   * @param {Partial<import("./renewal.js").Subject>} [leadership] replaces the commands of the
   * renewal, the first of which is then sent at once
   * @returns {Promise<Renewal>}
   */
  async acquire(until, signal, leadership) {
    const request = new Request(this.pool, { scope: this.#scope, signal });
    const args = ["LOCK", this.name, this.owner, ...(this.#lease ? [0, "LEASE", this.#lease.id] : [this.ttlMs]), ...this.#mode];
    try {
      do {
        const token = await request.run("grant", args, until === undefined ? {} : { deadline: until + WAIT_SLACK_MS, wait: ["WAIT", until] });
        this.#unanswered = request.unanswered;
        if (token === null) continue;
        this.token = token;
        const renewal = new Renewal(this.pool, this.#scope, {
          what: this.what,
          ttlMs: this.ttlMs,
          renew: (request, limits) => this.#renew(request, limits),
          free: (timeoutMs) => this.#release(timeoutMs),
          ...leadership,
        });
        try {
          return await renewal.start(leadership ? -Infinity : request.sent, signal);
        } catch (error) {
          if (!(error instanceof LostError)) throw error; // otherwise the hold has expired since its grant
        }
      } while (until !== undefined && now() < until);
      throw new LockHeldError(`${this.what} is held by another owner; it was not acquired`);
    } catch (error) {
      this.#unanswered = request.unanswered;
      if (this.token !== 0n || this.#unanswered) await this.#release(RELEASE_MAX_MS).catch(() => {});
      signal?.throwIfAborted();
      this.#scope.signal.throwIfAborted();
      throw error;
    }
  }

  /** @returns {LostError} */
  taken() {
    return new LostError(`${this.what} is no longer held with token ${this.token}`);
  }

  /**
   * Throws LostError unless the server lists this hold.
   * @param {Request} request
   * @param {Limits} [limits]
   * @returns {Promise<void>}
   */
  async confirm(request, limits) {
    const reply = await request.run("read", ["LOCKINFO", this.name], limits);
    /** @type {any[][]} */
    const holders = reply === null ? [] : fields(reply).holders;
    if (!holders.some((holder) => fields(holder).token === this.token)) throw this.taken();
  }

  /**
   * @param {Request} request
   * @param {Limits} limits
   * @returns {Promise<void>}
   */
  async #renew(request, limits) {
    if (this.#lease) return this.confirm(request, limits); // LOCKEXTEND would detach the hold from its lease
    const args = ["LOCKEXTEND", this.name, this.owner, this.ttlMs];
    if ((await request.run("idempotent", args, { ...limits, newOptions: ["TOKEN", this.token] })) !== this.token) throw this.taken();
  }

  /**
   * Releases the lock, and goes on in the background if it can still be held or granted.
   * @param {number} timeoutMs
   * @returns {Promise<boolean>}
   */
  async #release(timeoutMs) {
    let again = this.#unanswered;
    try {
      return await this.#unlock(timeoutMs, this.token === 0n ? [] : ["TOKEN", this.token]);
    } catch (error) {
      again ||= error instanceof UnavailableError || error instanceof UncertainError;
      throw error;
    } finally {
      if (again) void this.#releaseLate();
    }
  }

  /**
   * @param {number} timeoutMs
   * @param {Value[]} newOptions
   * @returns {Promise<boolean>}
   */
  async #unlock(timeoutMs, newOptions) {
    const request = new Request(this.pool, { holder: this.token !== 0n });
    const limits = { deadline: now() + timeoutMs, attemptMs: timeoutMs / 2, newOptions };
    return (await request.run("idempotent", ["UNLOCK", this.name, this.owner], limits)) === 1n || request.unanswered;
  }

  /**
   * Repeats the release until one succeeds after the server's request timeout. It names no token,
   * because a late grant has a new one. It gives up when the lock has expired.
   * @returns {Promise<void>}
   */
  async #releaseLate() {
    const timedOut = now() + CALL_TIMEOUT_MS;
    const expired = this.#lease ? Infinity : timedOut + this.ttlMs;
    for (let pause = RELEASE_MIN_MS; (await sleep(pause, this.#scope.signal)) && now() < expired; pause = Math.min(2 * pause, CALL_TIMEOUT_MS)) {
      const last = now() >= timedOut;
      try {
        await this.#unlock(RELEASE_MAX_MS, []);
        if (last) return;
      } catch {
        // The next round tries again.
      }
    }
  }
}

/** The possession of a lock. It is renewed until its release. */
export class Hold extends Renewable {
  #claim;
  #lifetime;

  /**
   * @param {Renewal} renewal
   * @param {Claim} claim
   */
  constructor(renewal, claim) {
    super(renewal);
    this.#claim = claim;
    this.#lifetime = renewal.lifetime;
    /** @readonly */
    this.name = claim.name;
    /** @readonly */
    this.owner = claim.owner;
    /**
     * The fencing token. Every later grant of the lock has a larger one.
     * @readonly
     */
    this.token = claim.token;
  }

  /**
   * Writes a key only while this hold has the lock, and returns its revision. After LostError and
   * ConditionError, nothing was changed.
   * @param {string} key
   * @param {Value} value
   * @param {{ifRevision?: bigint, signal?: AbortSignal}} [options]
   * @returns {Promise<bigint>}
   */
  async set(key, value, options = {}) {
    this.signal.throwIfAborted();
    try {
      return await new Keys(this.#claim.pool).set(key, value, { ...options, ifHeld: this });
    } catch (error) {
      if (!(error instanceof ConditionError)) throw error;
      if (options.ifRevision === undefined) this.#lifetime.end(this.#claim.taken());
      await this.#confirm(options.signal);
      throw error;
    }
  }

  /**
   * Deletes a key only while this hold has the lock, or throws LostError. Returns false if the key
   * does not exist or has another revision.
   * @param {string} key
   * @param {{ifRevision?: bigint, signal?: AbortSignal}} [options]
   * @returns {Promise<boolean>}
   */
  async delete(key, options = {}) {
    this.signal.throwIfAborted();
    const deleted = await new Keys(this.#claim.pool).delete(key, { ...options, ifHeld: this });
    if (!deleted) await this.#confirm(options.signal);
    return deleted;
  }

  /**
   * Throws LostError, and ends the hold, unless it still has the lock.
   * @param {AbortSignal | undefined} signal
   * @returns {Promise<void>}
   */
  async #confirm(signal) {
    try {
      await this.#claim.confirm(new Request(this.#claim.pool, { scope: this.#lifetime, signal }));
    } catch (error) {
      if (error instanceof LostError && error !== signal?.reason) this.#lifetime.end(error);
      throw error;
    }
  }
}

/** A lock with a fair queue. It is not reentrant: each acquisition is a separate owner. */
export class Lock {
  #claim;

  /**
   * @param {import("./pool.js").Pool} pool
   * @param {string} name
   * @param {LockOptions} options
   * @param {Value[]} mode
   */
  constructor(pool, name, options, mode) {
    checkOptions(options, "ttlMs", "lease");
    checkTtl(options.ttlMs);
    this.#claim = () => new Claim(pool, name, options, mode);
  }

  /**
   * Waits for the lock, or throws LockHeldError after the timeout. After an error or an abort,
   * whatever may have been granted is released.
   * @param {WaitOptions} [options]
   * @returns {Promise<Hold>}
   */
  async acquire(options = {}) {
    const claim = this.#claim();
    return new Hold(await claim.acquire(deadlineOf(options), options.signal), claim);
  }

  /**
   * Acquires the lock, runs work and releases the lock. It throws LostError if the lock was lost
   * meanwhile. work should stop when the signal of the hold is aborted.
   * @template T
   * @param {(hold: Hold) => T | Promise<T>} work
   * @param {WaitOptions} [options]
   * @returns {Promise<T>}
   */
  async run(work, options) {
    return runWith(await this.acquire(options), work);
  }
}

// Leader election.

import { now } from "./clock.js";
import { CollectedError, LostError, ServerError, UnavailableError, UncertainError } from "./errors.js";
import { Keys } from "./keys.js";
import { onAbort, sleep } from "./lifetime.js";
import { checkLabel, Claim, deadlineOf, Hold } from "./locks.js";
import { awaitBriefly, RELEASE_MAX_MS } from "./release.js";
import { checkTtl, grantLease, renewalOf, runWith } from "./renewal.js";
import { checkArg, fields, isTransient, Request } from "./request.js";

/** @typedef {import("./keys.js").Value} Value */
/** @typedef {import("./keys.js").Entry} Entry */
/** @typedef {import("./locks.js").WaitOptions} WaitOptions */

/** The longest interval at which a leader checks its lock and key. */
const KEY_CHECK_INTERVAL_MS = 1000;
const REJOIN_PAUSE_MS = 100;

/**
 * @param {Value} value
 * @returns {Buffer}
 */
function toBuffer(value) {
  checkArg(value);
  return Buffer.isBuffer(value) ? Buffer.from(value) : Buffer.from(String(value));
}

/** The key of a leader. */
class Publication {
  #claim;
  #lease;

  /**
   * @param {Claim} claim
   * @param {bigint} lease
   * @param {Buffer} value
   */
  constructor(claim, lease, value) {
    this.#claim = claim;
    this.#lease = lease;
    this.value = value;
  }

  /**
   * Writes the value. The write names the version that it replaces, so a late one cannot undo a later
   * proclaim.
   * @param {boolean} always whether to write even if the key has the value already
   * @param {() => void} [missing] is called if the key is not attached to the leader's lease
   * @returns {import("./request.js").Dialogue}
   */
  *publish(always, missing) {
    const { name, token } = this.#claim;
    for (; ; always = false) {
      yield* this.#claim.confirm();
      const key = fields((yield { effect: "read", args: ["KGET", name, "META"] }) ?? []);
      if (key.lease !== this.#lease) missing?.();
      else if (!always && Buffer.isBuffer(key.value) && key.value.equals(this.value)) return;
      const condition = key.timestamp === undefined ? ["NX"] : ["IFTS", key.timestamp];
      const args = ["KSET", name, this.value, ...condition, "LEASE", this.#lease, "IFHELD", name, token];
      if ((yield { effect: "idempotent", args }) !== null) return;
    }
  }
}

/** The time for which one candidate leads. Its release elects the next candidate. */
export class Leadership extends Hold {
  #request;
  #publication;

  /**
   * @param {import("./renewal.js").Renewal} renewal
   * @param {Claim} claim
   * @param {Publication} publication
   */
  constructor(renewal, claim, publication) {
    super(renewal, claim);
    this.#request = () => new Request(claim.pool, { scope: renewal.lifetime });
    this.#publication = publication;
  }

  /**
   * Publishes a new value. After UncertainError, the leader goes on trying in the background.
   * @param {Value} value
   * @returns {Promise<void>}
   */
  async proclaim(value) {
    const previous = this.#publication.value;
    this.#publication.value = toBuffer(value);
    try {
      await this.#request().follow(this.#publication.publish(true));
    } catch (cause) {
      if (cause instanceof ServerError) this.#publication.value = previous;
      if (!(cause instanceof UnavailableError)) throw cause;
      throw new UncertainError(`the new value of election ${JSON.stringify(this.name)} is not confirmed yet`, { cause });
    }
  }
}

/**
 * An election of one leader among its candidates, in arrival order. The leader holds the lock with
 * the election's name and publishes its value in the key with that name. Both are attached to one
 * lease, so they disappear together.
 */
export class Election {
  #pool;
  #name;
  #ttlMs;
  #label;

  /**
   * @param {import("./pool.js").Pool} pool
   * @param {string} name
   * @param {number} [ttlMs]
   * @param {string} [label]
   */
  constructor(pool, name, ttlMs, label) {
    this.#pool = pool;
    this.#name = name;
    this.#ttlMs = checkTtl(ttlMs);
    this.#label = checkLabel(label);
  }

  /**
   * Waits until this candidate leads, and publishes value. Throws LockHeldError after the timeout.
   * @param {Value} value
   * @param {WaitOptions} [options]
   * @returns {Promise<Leadership>}
   */
  async campaign(value, options = {}) {
    return this.#pool.track(this.#campaign(toBuffer(value), deadlineOf(options), options.signal));
  }

  /**
   * @param {Buffer} value
   * @param {number | undefined} until
   * @param {AbortSignal | undefined} signal
   * @returns {Promise<Leadership>}
   */
  async #campaign(value, until, signal) {
    let joined = false;
    for (;;) {
      try {
        const lease = await grantLease(this.#pool, this.#ttlMs, signal, this.#name);
        joined = true;
        return await this.#stand(lease, value, until, signal);
      } catch (error) {
        signal?.throwIfAborted();
        // A candidate whose lease has ended joins the queue again, however long the outage is.
        const passing = error instanceof LostError || isTransient(error);
        if (!joined || !passing || until === undefined || now() >= until) throw error;
      }
      await sleep(REJOIN_PAUSE_MS, this.#pool.lifetime.signal);
    }
  }

  /**
   * @param {import("./renewal.js").Lease} lease
   * @param {Buffer} value
   * @param {number | undefined} until
   * @param {AbortSignal | undefined} signal
   * @returns {Promise<Leadership>}
   */
  async #stand(lease, value, until, signal) {
    const claim = new Claim(this.#pool, this.#name, { lease, label: this.#label }, []);
    const publication = new Publication(claim, lease.id, value);
    try {
      const renewal = await claim.acquire(until, signal, {
        intervalMs: Math.min(this.#ttlMs / 6, KEY_CHECK_INTERVAL_MS),
        publishes: true,
        renew: (doubt) => publication.publish(false, doubt),
        free: () => renewalOf(lease).release(),
      });
      // After a loss, the lease expires. To revoke it would leave the leader's work no time to stop.
      const { signal: ended } = renewal.lifetime;
      const stopLease = () => renewalOf(lease).lifetime.end(ended.reason);
      if (ended.aborted) stopLease();
      else onAbort(ended, stopLease);
      return new Leadership(renewal, claim, publication);
    } catch (error) {
      await awaitBriefly(lease.release(), RELEASE_MAX_MS).catch(() => {}); // after an error it expires
      throw error;
    }
  }

  /**
   * Campaigns, runs work as the leader and resigns. It throws LostError if the leadership was lost
   * meanwhile. work should stop when the signal of the leadership is aborted.
   * @template T
   * @param {Value} value
   * @param {(leadership: Leadership) => T | Promise<T>} work
   * @param {WaitOptions} [options]
   * @returns {Promise<T>}
   */
  async run(value, work, options) {
    return runWith(await this.campaign(value, options), work);
  }

  /**
   * Returns the key that the leader has published, or null while there is no leader.
   * @param {{signal?: AbortSignal}} [options]
   * @returns {Promise<Entry | null>}
   */
  leader({ signal } = {}) {
    return new Keys(this.#pool).get(this.#name, { signal });
  }

  /**
   * Yields the current leader and then every change. An observer that falls behind the retained
   * history continues with the current leader.
   * @param {{signal?: AbortSignal}} [options]
   * @returns {AsyncGenerator<Entry | null, void>}
   */
  async *observe({ signal } = {}) {
    const keys = new Keys(this.#pool);
    for (;;) {
      try {
        const at = await keys.timestamp({ signal });
        yield await keys.get(this.#name, { at, signal });
        for await (const { changes } of keys.watch(this.#name, { since: at, exact: true, signal })) {
          for (const change of changes) yield change.deleted ? null : change;
        }
      } catch (error) {
        if (!(error instanceof CollectedError)) throw error;
      }
    }
  }
}

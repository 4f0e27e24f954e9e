// Leader election.

import { now } from "./clock.js";
import { CollectedError, LostError, ServerError, UnavailableError, UncertainError } from "./errors.js";
import { Keys } from "./keys.js";
import { onAbort, sleep } from "./lifetime.js";
import { checkLabel, Claim, deadlineOf, Hold, holdersOf } from "./locks.js";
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

  /** @returns {Partial<import("./renewer.js").Subject>} the checks that keep the key published */
  checks() {
    const intervalMs = Math.min(this.#claim.ttlMs / 6, KEY_CHECK_INTERVAL_MS);
    return { intervalMs, publishes: true, renew: (doubt) => this.publish(false, doubt) };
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

  /**
   * Deletes the key from a lease that outlasts the leadership. It waits for the release of the lock, after which
   * no late write of this leader can restore the key. A later leader on the same lease keeps the key.
   * @param {import("./lifetime.js").Lifetime} scope the lifetime of the lease
   * @returns {Promise<void>}
   */
  async withdraw(scope) {
    const { pool, name, token } = this.#claim;
    const request = () => new Request(pool, { scope });
    do {
      try {
        const holder = holdersOf(await request().run("read", ["LOCKINFO", name])).find(({ lease }) => lease === this.#lease);
        if (holder?.token === token) continue;
        const key = holder ? {} : fields((await request().run("read", ["KGET", name, "META"])) ?? []);
        if (key.lease === this.#lease) await request().run("idempotent", ["KDEL", name, "IFTS", key.timestamp]);
        return;
      } catch (error) {
        if (!isTransient(error)) return; // the key ends with the lease
      }
    } while (await sleep(KEY_CHECK_INTERVAL_MS, scope.signal));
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
 * lease, so they disappear together. Each campaign grants that lease, unless the election has the
 * caller's. A leadership on such a lease must be released even after its loss.
 */
export class Election {
  #pool;
  #name;
  #ttlMs;
  #lease;
  #label;

  /**
   * @param {import("./pool.js").Pool} pool
   * @param {string} name
   * @param {number} [ttlMs]
   * @param {import("./renewal.js").Lease} [lease]
   * @param {string} [label]
   */
  constructor(pool, name, ttlMs, lease, label) {
    this.#pool = pool;
    this.#name = name;
    this.#ttlMs = checkTtl(ttlMs);
    this.#lease = lease;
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
    if (this.#lease) return this.#standOn(this.#lease, value, until, signal);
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
      const renewal = await claim.acquire(until, signal, { ...publication.checks(), free: () => renewalOf(lease).release() });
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
   * Is #stand on the caller's lease, which outlasts the leadership.
   * @param {import("./renewal.js").Lease} lease
   * @param {Buffer} value
   * @param {number | undefined} until
   * @param {AbortSignal | undefined} signal
   * @returns {Promise<Leadership>}
   */
  async #standOn(lease, value, until, signal) {
    const claim = new Claim(this.#pool, this.#name, { lease, label: this.#label }, []);
    const publication = new Publication(claim, lease.id, value);
    const withdraw = () => publication.withdraw(renewalOf(lease).lifetime);
    /** @param {unknown} error */
    const fail = (error) => {
      if (claim.token !== 0n) void withdraw(); // the key may have been written
      throw error;
    };
    /** @param {number} timeoutMs */
    const free = async (timeoutMs) => {
      const held = await claim.release(timeoutMs).catch(fail);
      await awaitBriefly(withdraw(), RELEASE_MAX_MS).catch(() => {}); // it goes on in the background
      return held;
    };
    return new Leadership(await claim.acquire(until, signal, { ...publication.checks(), free }).catch(fail), claim, publication);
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

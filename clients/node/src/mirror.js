// A local copy of the keys with a prefix.

import { detached } from "./caller.js";
import { now } from "./clock.js";
import { Lifetime, onAbort, sleep } from "./lifetime.js";
import { jittered, PAUSE_MAX_MS, Request } from "./request.js";

/** @typedef {import("./keys.js").Entry} Entry */

/**
 * The longest time between two questions whether the copy is current. The reply to an idle watch does not answer that,
 * because it involves no other node.
 */
const CONFIRM_INTERVAL_MS = 3000;

/**
 * A local copy of the keys with a prefix, which changes one whole commit at a time. Reads never wait for a server. The
 * mirror lists the keys again whenever it cannot follow their changes: after it has fallen behind the history, and after
 * the cluster was restored, recreated or replaced. It keeps the process alive until it is closed.
 */
export class Mirror {
  #keys;
  #pool;
  #prefix;
  #onChange;
  #lifetime;
  /** It is aborted when the cluster of the last listing is replaced. */
  #cluster;
  /** @type {Map<string, Entry>} */
  #entries = new Map();
  /** The copy has every change up to this timestamp. */
  #position = 0n;
  /** It has every change that was committed before this time. */
  #current = -Infinity;
  /**
   * A timestamp, and when it was requested. A later commit confirms that time.
   * @type {{timestamp: bigint, time: number} | undefined}
   */
  #goal;
  /** @type {unknown} */
  #error = null;

  /**
   * Use Client.mirror.
   * @param {import("./keys.js").Keys} keys
   * @param {import("./pool.js").Pool} pool
   * @param {string} prefix
   * @param {(mirror: Mirror) => unknown} [onChange]
   */
  constructor(keys, pool, prefix, onChange) {
    this.#keys = keys;
    this.#pool = pool;
    this.#cluster = pool.cluster.signal;
    this.#prefix = prefix;
    this.#onChange = onChange;
    this.#lifetime = new Lifetime(pool.lifetime);
  }

  /**
   * Lists the keys of a new mirror, and begins to follow them. signal aborts only this call.
   * @param {Mirror} mirror
   * @param {AbortSignal} [signal]
   * @returns {Promise<Mirror>}
   */
  static async open(mirror, signal) {
    const unwatch = signal && onAbort(signal, () => mirror.#lifetime.end(signal.reason));
    try {
      signal?.throwIfAborted();
      await mirror.#list();
      await mirror.#confirm(); // the user may lack the permission for the feed
    } catch (error) {
      mirror.close();
      throw error;
    } finally {
      unwatch?.();
    }
    mirror.#changed();
    void detached(() => Promise.all([mirror.#follow(), mirror.#keepConfirming()]));
    return mirror;
  }

  /**
   * Returns a key as snapshot does, or null if it does not exist.
   * @param {string} key
   * @returns {Entry | null}
   */
  get(key) {
    return this.#entries.get(key) ?? null;
  }

  /** @returns {Entry[]} all keys in order */
  entries() {
    const sortable = [...this.#entries.values()].map((entry) => ({ entry, bytes: Buffer.from(entry.key) }));
    return sortable.sort((a, b) => a.bytes.compare(b.bytes)).map(({ entry }) => entry);
  }

  /** @returns {number} the time since a server last confirmed that the copy is current. The copy has every older change. */
  get ageMs() {
    return now() - this.#current;
  }

  /** @returns {unknown} the last error since that confirmation, or null */
  get error() {
    return this.#error;
  }

  /**
   * Stops following the keys. The copy stays readable.
   * @returns {void}
   */
  close() {
    this.#lifetime.end();
  }

  /** @returns {void} */
  [Symbol.dispose]() {
    this.close();
  }

  /** @returns {Promise<void>} */
  async #list() {
    const began = now();
    const { timestamp, entries } = await this.#keys.snapshot(this.#prefix, { signal: this.#lifetime.signal });
    this.#entries = new Map(entries.map((entry) => [entry.key, Object.freeze(entry)]));
    this.#cluster = this.#pool.cluster.signal;
    this.#position = timestamp;
    this.#goal = undefined;
    this.#markCurrent(began);
  }

  /** @returns {Promise<void>} */
  async #follow() {
    const listAndWatch = async () => {
      await this.#list();
      this.#changed();
      await this.#watch();
    };
    await this.#attempt(this.#watch());
    while (await sleep(jittered(PAUSE_MAX_MS), this.#lifetime.signal)) await this.#attempt(listAndWatch());
  }

  /**
   * Applies commits until one lacks a value, as that of a NOREV key does that has been replaced since. A key that the copy
   * has as a collection needs none.
   * @returns {Promise<void>}
   */
  async #watch() {
    this.#cluster.throwIfAborted();
    for await (const { timestamp, changes } of this.#keys.watch(this.#prefix, { since: this.#position, signal: this.#lifetime.signal })) {
      if (changes.some(({ key, bytes, deleted }) => !bytes && !deleted && this.#entries.get(key)?.bytes !== null)) return;
      for (const { key, value, bytes, revision, deleted } of changes) {
        if (deleted) this.#entries.delete(key);
        else this.#entries.set(key, Object.freeze({ key, value, bytes, revision }));
      }
      this.#position = timestamp;
      if (this.#goal && timestamp > this.#goal.timestamp) this.#markCurrent(this.#goal.time);
      this.#changed();
    }
  }

  /** @returns {Promise<void>} */
  async #keepConfirming() {
    for (let began = now(); await sleep(began + jittered(CONFIRM_INTERVAL_MS) - now(), this.#lifetime.signal); ) {
      began = now();
      await this.#attempt(this.#confirm());
    }
  }

  /**
   * Asks whether the copy lacks a change. Under steady writes it always does, and a goal is set instead.
   * @returns {Promise<void>}
   */
  async #confirm() {
    const [began, cluster, since, { signal }] = [now(), this.#cluster, this.#position, this.#lifetime];
    const [position, page] = await new Request(this.#pool, { signal }).run("read", ["KCHANGES", this.#prefix, "SINCE", since, "COUNT", 1, "KEYSONLY"]);
    cluster.throwIfAborted();
    if (page.length > 0) {
      this.#goal = { timestamp: await this.#keys.timestamp({ signal }), time: began };
      return;
    }
    if (this.#position === since) this.#position = position; // an idle position would fall behind the history
    this.#markCurrent(began);
  }

  /**
   * @param {Promise<void>} work
   * @returns {Promise<void>} It is never rejected.
   */
  #attempt(work) {
    return work.catch((error) => {
      if (!this.#lifetime.signal.aborted) this.#error = error;
    });
  }

  /**
   * @param {number} time
   * @returns {void}
   */
  #markCurrent(time) {
    if (time <= this.#current) return;
    this.#current = time;
    this.#error = null;
  }

  /**
   * Calls onChange. Its error does not stop the mirror, but is an unhandled rejection.
   * @returns {void}
   */
  #changed() {
    void Promise.try(() => this.#onChange?.(this));
  }
}

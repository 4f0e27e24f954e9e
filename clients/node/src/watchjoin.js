// The check of the shared connection for the watches that join it.

import { detached } from "./caller.js";
import { onTimeout } from "./lifetime.js";
import { Request } from "./request.js";

/** How long the connection may be silent for a joining watch before a PING checks it. */
export const JOIN_MS = 500;

/**
 * Gives the joining watches a backup if their connection stalls. The server may have frozen before such a watch came, and a poll
 * finds another one long before the READ is overdue.
 *
 * The connection has stalled if a PING on a new connection ends before the next byte arrives. The PING begins JOIN_MS later than
 * that wait, so it ends later on a link that is only slow. An idle connection could be silent too.
 */
export class JoinMonitor {
  #pool;
  #backUp;
  #received;
  /** The result of #received at the start of the silence. */
  #lastByte = -Infinity;
  /**
   * The tags of the joining watches whose ADD has no reply.
   * @type {Set<number>}
   */
  #waiting = new Set();
  /** Identifies the time since the last reply. */
  #silence = 0;
  #stopTimer = () => {};
  /**
   * Ends the PING in flight.
   * @type {AbortController | undefined}
   */
  #ping;
  /** Whether all new requests have a backup. */
  #stalled = false;

  /**
   * @param {import("./pool.js").Pool} pool
   * @param {(tag: number) => unknown} backUp
   * @param {() => number} received returns when the last byte arrived
   */
  constructor(pool, backUp, received) {
    this.#pool = pool;
    this.#backUp = backUp;
    this.#received = received;
  }

  /**
   * Notes a request that begins on an existing connection.
   * @param {number} tag
   * @param {boolean} joins
   * @returns {void}
   */
  add(tag, joins) {
    this.#noteBytes();
    if (this.#stalled) {
      detached(() => this.#backUp(tag));
    } else if (joins) {
      if (this.#waiting.size === 0) this.#startTimer();
      this.#waiting.add(tag);
    }
  }

  /**
   * Ends a silence. The other requests go on waiting, because the reply may be older than they are.
   * @param {number} [tag]
   * @returns {void}
   */
  noteReply(tag) {
    if (tag !== undefined) this.#waiting.delete(tag);
    this.#silence++;
    this.#lastByte = this.#received();
    this.#stalled = false;
    this.#stopTimer();
    if (this.#waiting.size > 0) this.#startTimer();
  }

  /**
   * Keeps a large page from counting as silence. A backup would compete with it for the link.
   * @returns {boolean} whether bytes have ended the silence
   */
  #noteBytes() {
    const arrived = this.#received() !== this.#lastByte;
    if (arrived) this.noteReply();
    return arrived;
  }

  /**
   * Forgets a connection that has ended.
   * @returns {void}
   */
  reset() {
    this.#waiting.clear();
    this.noteReply();
  }

  /**
   * Ends the PING in flight, if there is one.
   * @returns {void}
   */
  interrupt() {
    this.#ping?.abort();
  }

  /** @returns {void} */
  #startTimer() {
    this.#stopTimer = detached(() => onTimeout(JOIN_MS, () => void this.#check()));
  }

  /**
   * Sends the PING. It is never rejected.
   * @returns {Promise<void>}
   */
  async #check() {
    if (this.#noteBytes()) return;
    if (this.#ping) return this.#startTimer(); // That PING began too early for this silence.
    const silence = this.#silence;
    this.#ping = new AbortController();
    const request = new Request(this.#pool, { signal: this.#ping.signal });
    request.fresh = true;
    try {
      await request.run("read", ["PING"]);
      // Its connection replaces an idle one. The abort of all watches closes only one for each, and the rest keep the process running.
      this.#pool.servers[request.index].closeIdle(1, 1);
    } catch {
      // The backups go on searching.
    }
    this.#ping = undefined;
    if (this.#noteBytes() || silence !== this.#silence) return;
    this.#stalled = true;
    this.#waiting.forEach((tag) => this.#backUp(tag));
    this.#waiting.clear();
  }
}

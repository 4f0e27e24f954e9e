// The refusal of writes that a transaction's function would repeat.
//
// If the function writes one of its transaction's names outside that transaction, the write commits at once and makes the
// attempt conflict, so every further attempt would write again. One rule prevents that: if an attempt has used a name
// through tx and has also written it outside, later attempts may not write it outside again. In doubt, a write is allowed.

import { AsyncLocalStorage } from "node:async_hooks";

/** @typedef {import("./keys.js").Value} Value */
/** @typedef {import("./pool.js").Pool} Pool */

/** The commands that have written their first argument unless their reply is nil or an empty array. */
const WRITES = new Set([
  "MSET", "SETEX", "PSETEX", "GETSET", "APPEND", "INCR", "INCRBY", "INCRBYFLOAT", "DECR", "DECRBY", "HSET", "HMSET", "HINCRBY",
  "HINCRBYFLOAT", "LPUSH", "RPUSH", "LPOP", "RPOP", "LSET", "LMOVE", "RPOPLPUSH", "SPOP", "ZINCRBY", "ZPOPMIN", "ZPOPMAX", "XADD",
]);
/** A deletion bars no name. It is refused for a barred one, because "delete, then set" would otherwise lose the key. */
const DELETIONS = /^(KDEL|DEL)$/;

/** @type {AsyncLocalStorage<symbol[]>} The IDs of the attempts around the caller. Timers and connections keep them after their end. */
const storage = new AsyncLocalStorage();
/** @type {Map<symbol, Guard>} The attempts whose functions are running, by their IDs. */
const running = new Map();

/** @type {(args: Value[]) => string[]} */
const words = (args) => args.map((arg) => String(arg).toUpperCase());

/** @type {(command: Value[]) => boolean} Reports whether a command depends on the present state of a key or sequence. */
function uses([verb, name, ...options]) {
  const historical = verb === "KGET" && words(options).includes("ASOF");
  return name !== undefined && !historical && !/^(LOCK|UNLOCK|LEASE)/.test(String(verb));
}

/** @type {(command: Value[]) => boolean} Reports whether a command is a known write whose repetition would change its name again. */
function writes([verb, , ...args]) {
  if (verb === "SEQNEXT") return !words(args).includes("IDEM");
  if (verb !== "SET" && verb !== "KSET") return WRITES.has(String(verb));
  const options = words(args.slice(1));
  const creates = options.some((option, i) => option === "NX" || (option === "IFREV" && options[i + 1] === "0"));
  const hidesFailure = options.includes("GET") && (options.includes("IFEQ") || options.includes("IFNE"));
  return !creates && !hidesFailure;
}

/** Records the names of one attempt, and checks its writes against the attempts whose functions have started it. */
export class Guard {
  #pool;
  #outerIds = (storage.getStore() ?? []).filter((id) => running.has(id));
  #used = new Set();
  #uncommitted = new Set();
  #writtenOutside = new Set();
  #barred = new Set();

  /**
   * @param {Pool} pool
   * @param {Guard} [previous] that of the attempt before
   */
  constructor(pool, previous) {
    this.#pool = pool;
    if (!previous) return;
    const causes = [...previous.#writtenOutside].filter((name) => previous.#used.has(name));
    this.#barred = new Set([...previous.#barred, ...causes]);
  }

  /** @returns {Guard[]} those of the same client whose functions are still running */
  get #outer() {
    return this.#outerIds.flatMap((id) => running.get(id) ?? []).filter((guard) => guard.#pool === this.#pool);
  }

  /**
   * Calls the function of the attempt.
   * @template T
   * @param {() => T | Promise<T>} work
   * @returns {Promise<T>}
   */
  async run(work) {
    const id = Symbol();
    running.set(id, this);
    try {
      return await storage.run([...this.#outerIds, id], work);
    } finally {
      running.delete(id);
    }
  }

  /**
   * Calls send for a command of the attempt, or throws TypeError if it would write a barred name.
   * @param {Value[]} command
   * @param {() => Promise<any>} send
   * @returns {Promise<any>}
   */
  async send(command, send) {
    if (!uses(command)) return send();
    const [verb, text] = command;
    const kind = String(verb).startsWith("SEQ") ? "sequence" : "key";
    const name = `${kind} ${(Buffer.isBuffer(text) ? text : Buffer.from(String(text))).toString("latin1")}`;
    const barred = this.#outer.some((guard) => guard.#barred.has(name));
    if (barred && (writes(command) || DELETIONS.test(String(verb)))) {
      throw new TypeError(
        `an earlier attempt of the transaction used ${kind} ${JSON.stringify(String(text))} and also wrote it outside; ` +
          "that write remains, and this one was refused; write through its tx, or after the transaction",
      );
    }
    this.#used.add(name);
    const reply = await send();
    const empty = reply === null || (Array.isArray(reply) && reply.length === 0);
    if (!empty && writes(command)) this.#uncommitted.add(name);
    return reply;
  }

  /**
   * Counts the writes of the attempt as outside writes of the surrounding ones.
   * @returns {void}
   */
  recordCommit() {
    for (const guard of this.#outer) this.#uncommitted.forEach((name) => guard.#writtenOutside.add(name));
  }
}

/**
 * Calls send for a command that belongs to no transaction. It counts as a transaction of its own.
 * @param {Pool} pool
 * @param {Value[]} command
 * @param {() => Promise<any>} send
 * @returns {Promise<any>}
 */
export async function sendGuarded(pool, command, send) {
  if (running.size === 0) return send();
  const guard = new Guard(pool);
  const reply = await guard.send(command, send);
  guard.recordCommit();
  return reply;
}

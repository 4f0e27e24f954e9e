// The refusal of writes that a transaction's function would repeat.
//
// If the function writes one of its transaction's keys outside that transaction, the write commits at once and makes the
// attempt conflict. Each further attempt would do the same.

import { AsyncLocalStorage } from "node:async_hooks";
import { ServerError } from "./errors.js";
import { Request } from "./request.js";

/** @typedef {import("./keys.js").Value} Value */
/** @typedef {import("./pool.js").Pool} Pool */

/** @type {AsyncLocalStorage<Guard[]>} */
const running = new AsyncLocalStorage();
/** The number of running functions. Before Node.js 24, an enabled storage slows down all promises of the process. */
let functions = 0;

/** @type {(arg: Value) => string} */
const bytesOf = (arg) => (Buffer.isBuffer(arg) ? arg : Buffer.from(String(arg))).toString("latin1");
/** @type {(command: Value[]) => boolean} */
const concernsLocks = ([name]) => /^(LOCK|UNLOCK|LEASE)/.test(String(name));
/** @type {(command: Value[]) => boolean} */
const concernsSequence = ([name]) => String(name).startsWith("SEQ");
/** @type {(command: Value[], first: number) => string[]} */
const optionsOf = (command, first) => command.slice(first).map((arg) => String(arg).toUpperCase());

/**
 * @param {Value[]} command
 * @returns {boolean}
 */
function takesEffectOnce(command) {
  const name = String(command[0]);
  if (name === "SET" || name === "KSET") return optionsOf(command, 3).some((word, i, all) => word === "NX" || (word === "IFREV" && all[i + 1] === "0"));
  if (name === "SEQNEXT") return optionsOf(command, 2).includes("IDEM");
  return /^([MH]?SETNX|SEQCREATE)$/.test(name);
}

/**
 * @param {Pool} pool
 * @param {Value[]} command
 * @returns {Promise<{key: Value, written: boolean}[]>} its keys, and whether it may write each
 */
async function keysOf(pool, command) {
  const written = command[0] === "KSET" || command[0] === "KDEL";
  if (!written && command[0] !== "KGET") {
    try {
      /** @type {[Buffer, Buffer[]][]} */
      const keys = await new Request(pool).run("read", ["COMMAND", "GETKEYSANDFLAGS", ...command]);
      return keys.map(([key, flags]) => ({ key, written: !flags.map(String).includes("RO") }));
    } catch (error) {
      if (!(error instanceof ServerError)) throw error;
      if (!error.message.startsWith("NOPERM")) return []; // the command has no keys
    }
  }
  return [{ key: command[1], written }];
}

/** What one attempt of a transaction has used. It asks for the keys of a command only if an argument recurs. */
export class Guard {
  /** Whether the function of another transaction has begun this one. */
  nested = false;
  #pool;
  /** The timestamp of the attempt while its function is running, and otherwise 0n. */
  #start = 0n;
  /** Whether the function has sent a command around the transaction. */
  #bypassed = false;
  /**
   * The commands that are not in #byArgument yet.
   * @type {Value[][]}
   */
  #commands = [];
  /**
   * For each argument, one command for each name and position with which it has occurred.
   * @type {Map<string, Map<string, Value[]>>}
   */
  #byArgument = new Map();

  /**
   * A write before the key's first use makes an optimistic attempt conflict too. Only the next one can refuse it.
   * @param {Pool} pool
   * @param {Guard} [previous] that of the last optimistic attempt
   */
  constructor(pool, previous) {
    this.#pool = pool;
    if (previous && previous.#bypassed) this.#byArgument = previous.#index();
  }

  /**
   * @template T
   * @param {bigint} start
   * @param {() => T | Promise<T>} work the function
   * @returns {Promise<T>}
   */
  async run(start, work) {
    const outer = (running.getStore() ?? []).filter((guard) => guard.#start !== 0n);
    this.nested = outer.length > 0;
    this.#start = start;
    functions++;
    try {
      return await running.run([...outer, this], work);
    } finally {
      this.#start = 0n;
      functions--;
      if (functions === 0) running.disable();
    }
  }

  /**
   * Notes a command of the transaction.
   * @param {Value[]} command
   * @returns {void}
   */
  record(command) {
    const historical = command[0] === "KGET" && optionsOf(command, 2).includes("ASOF");
    if (!historical && !concernsLocks(command)) this.#commands.push(command);
  }

  /** @returns {Map<string, Map<string, Value[]>>} #byArgument with all commands */
  #index() {
    for (const command of this.#commands.splice(0)) {
      for (const [position, arg] of command.slice(1).map(bytesOf).entries()) {
        const commands = this.#byArgument.get(arg) ?? new Map();
        this.#byArgument.set(arg, commands.set(`${command[0]} ${position}`, command));
      }
    }
    return this.#byArgument;
  }

  /**
   * @param {string} name the result of bytesOf
   * @param {boolean} sequence
   * @returns {Promise<boolean>}
   */
  async #hasUsed(name, sequence) {
    for (const command of this.#byArgument.get(name)?.values() ?? []) {
      if (concernsSequence(command) === sequence && (await keysOf(this.#pool, command)).some(({ key }) => bytesOf(key) === name)) return true;
    }
    return false;
  }

  /**
   * @param {Value} key
   * @param {bigint} at
   * @returns {Promise<boolean>}
   */
  async #wasMissing(key, at) {
    try {
      return (await new Request(this.#pool).run("read", ["KGET", key, "META", "ASOF", at])) === null;
    } catch (error) {
      if (error instanceof ServerError) return false;
      throw error;
    }
  }

  /**
   * @param {Value[]} command
   * @returns {Promise<Value[]>}
   */
  async #conflicts(command) {
    this.#bypassed = true;
    const start = this.#start;
    const known = this.#index();
    if (concernsLocks(command) || takesEffectOnce(command) || !command.slice(1).some((arg) => known.has(bytesOf(arg)))) return [];
    const sequence = concernsSequence(command);
    const keys = [];
    for (const { key, written } of await keysOf(this.#pool, command)) {
      const used = written && (await this.#hasUsed(bytesOf(key), sequence));
      if (used && (sequence || !(await this.#wasMissing(key, start)))) keys.push(key);
    }
    return this.#start === 0n ? [] : keys; // A function that has ended did not await this write.
  }

  /**
   * Returns the keys that a command must not write, because a transaction around it, or around own, has used them.
   * @param {Pool} pool
   * @param {Value[]} command
   * @param {Guard} [own]
   * @returns {Promise<Value[]>}
   */
  static async conflictingKeys(pool, command, own) {
    const keys = [];
    for (const guard of running.getStore() ?? []) {
      if (guard === own) break;
      if (guard.#pool === pool && guard.#start !== 0n) keys.push(...(await guard.#conflicts(command)));
    }
    return keys;
  }
}

/** @type {(key: Value) => TypeError} */
export const refusal = (key) =>
  new TypeError(`the surrounding transaction uses ${JSON.stringify(String(key))}, so each of its attempts would repeat this write; use its tx instead`);

/**
 * Calls send for a write that belongs to no transaction, or throws its refusal.
 * @param {Pool} pool
 * @param {Value[]} command
 * @param {() => Promise<any>} send
 * @returns {Promise<any>}
 */
export async function guarded(pool, command, send) {
  const keys = running.getStore() ? await Guard.conflictingKeys(pool, command) : [];
  if (keys.length > 0) throw refusal(keys[0]);
  return send();
}

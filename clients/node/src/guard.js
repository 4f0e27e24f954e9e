// The refusal of writes that a transaction's function would repeat.
//
// If the function writes one of its transaction's keys outside that transaction, the write commits at once and makes the
// attempt conflict. Each further attempt would do the same.

import { callerMarks, mayBeMarked, runMarkedFunction } from "./caller.js";
import { ServerError } from "./errors.js";
import { Request } from "./request.js";

/** @typedef {import("./keys.js").Value} Value */
/** @typedef {import("./pool.js").Pool} Pool */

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
  if (name === "GETEX") return command.length === 2;
  return /^([MH]?SETNX|SEQCREATE)$/.test(name);
}

/**
 * @param {Value[]} command
 * @returns {boolean}
 */
function alwaysChanges(command) {
  const name = String(command[0]);
  if (name === "SET" || name === "KSET") return !optionsOf(command, 3).some((word) => /^IF(EQ|NE|REV|TS)$/.test(word));
  return /^(H?INCR|DECR|MSET|[LR]PUSH|XADD|SEQNEXT)/.test(name);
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

/** The commands of one attempt. It asks for the keys of a command only if an argument recurs. */
class Usage {
  /** @type {Value[][]} */
  unindexed = [];
  /**
   * For each argument, one command for each name and position with which it has occurred.
   * @type {Map<string, Map<string, Value[]>>}
   */
  #byArgument = new Map();
  /** @type {Map<Value[], Set<string>>} */
  #keys = new Map();

  /**
   * @param {Pool} pool
   * @param {Value[]} command
   * @returns {Promise<Value[]>} the used keys or sequences that another command may write
   */
  async writtenBy(pool, command) {
    for (const used of this.unindexed.splice(0)) {
      for (const [position, arg] of used.slice(1).map(bytesOf).entries()) {
        const commands = this.#byArgument.get(arg) ?? new Map();
        this.#byArgument.set(arg, commands.set(`${used[0]} ${position}`, used));
      }
    }
    if (!command.slice(1).some((arg) => this.#byArgument.has(bytesOf(arg)))) return [];
    const names = [];
    for (const { key, written } of await keysOf(pool, command)) {
      if (written && (await this.#has(pool, bytesOf(key), concernsSequence(command)))) names.push(key);
    }
    return names;
  }

  /**
   * @param {Pool} pool
   * @param {string} name the result of bytesOf
   * @param {boolean} sequence
   * @returns {Promise<boolean>}
   */
  async #has(pool, name, sequence) {
    for (const used of this.#byArgument.get(name)?.values() ?? []) {
      const keys = this.#keys.get(used) ?? new Set((await keysOf(pool, used)).map(({ key }) => bytesOf(key)));
      this.#keys.set(used, keys);
      if (concernsSequence(used) === sequence && keys.has(name)) return true;
    }
    return false;
  }
}

/** Compares the attempts of one transaction with the commands that its function sends around it. */
export class Guard {
  #pool;
  #running = false;
  #start = 0n;
  #usage = new Usage();
  /**
   * This attempt's certain writes outside the transaction.
   * @type {Value[][]}
   */
  #outside = [];

  /**
   * @param {Pool} pool
   * @param {Guard[]} outer those of the transactions whose functions await this one
   */
  constructor(pool, outer) {
    this.#pool = pool;
    this.outer = outer;
  }

  /**
   * @template T
   * @param {bigint} start
   * @param {() => T | Promise<T>} work the function
   * @returns {Promise<T>}
   */
  async run(start, work) {
    this.#start = start;
    this.#running = true;
    try {
      return await runMarkedFunction([...this.outer, this], work);
    } finally {
      this.#running = false;
    }
  }

  /**
   * Notes a command of the transaction.
   * @param {Value[]} command
   * @returns {void}
   */
  record(command) {
    const historical = command[0] === "KGET" && optionsOf(command, 2).includes("ASOF");
    if (!historical && !concernsLocks(command)) this.#usage.unindexed.push(command);
  }

  /**
   * Forgets the commands. A connection that the function has opened keeps the guard in its context.
   * @returns {void}
   */
  clear() {
    this.#usage = new Usage();
    this.#outside = [];
  }

  /**
   * Finds the writes that preceded their key's first use, and makes the next attempt refuse them.
   * @param {boolean} optimisticConflict
   * @returns {Promise<void>}
   */
  async prepareRetry(optimisticConflict) {
    const usage = this.#usage;
    const outside = optimisticConflict ? this.#outside : [];
    this.clear();
    for (const command of outside) {
      for (const name of await this.#existing(usage, command)) this.record([concernsSequence(command) ? "SEQGET" : "KGET", name]);
    }
  }

  /**
   * @param {Usage} usage
   * @param {Value[]} command
   * @returns {Promise<Value[]>} the result of writtenBy, without the keys that were missing when the attempt began
   */
  async #existing(usage, command) {
    const names = [];
    for (const name of await usage.writtenBy(this.#pool, command)) {
      if (concernsSequence(command) || (await this.#existed(name))) names.push(name);
    }
    return names;
  }

  /**
   * @param {Value} key
   * @returns {Promise<boolean>}
   */
  async #existed(key) {
    try {
      return (await new Request(this.#pool).run("read", ["KGET", key, "META", "ASOF", this.#start])) !== null;
    } catch (error) {
      if (error instanceof ServerError) return true;
      throw error;
    }
  }

  /**
   * Returns the keys that a command must not write, because the transactions around it have used them.
   * @param {Guard[]} guards
   * @param {Pool} pool
   * @param {Value[]} command
   * @returns {Promise<Value[]>}
   */
  static async conflictingKeys(guards, pool, command) {
    if (concernsLocks(command) || takesEffectOnce(command)) return [];
    const keys = [];
    for (const guard of guards.filter((guard) => guard.#pool === pool && guard.#running)) {
      if (alwaysChanges(command)) guard.#outside.push(command);
      keys.push(...(await guard.#existing(guard.#usage, command)));
    }
    return keys;
  }
}

/** @type {(key: Value) => TypeError} */
export const refusal = (key) =>
  new TypeError(
    `the surrounding transaction uses ${JSON.stringify(String(key))}, so this write could conflict with each of its attempts; use its tx instead, or write after it has ended`,
  );

/**
 * Calls send for a write that belongs to no transaction, or throws its refusal.
 * @param {Pool} pool
 * @param {Value[]} command
 * @param {() => Promise<any>} send
 * @returns {Promise<any>}
 */
export async function guarded(pool, command, send) {
  const keys = mayBeMarked() ? await Guard.conflictingKeys(await callerMarks(), pool, command) : [];
  if (keys.length > 0) throw refusal(keys[0]);
  return send();
}

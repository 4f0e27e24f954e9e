// The refusal of writes that a transaction's function would repeat.
//
// If the function writes one of its transaction's keys outside that transaction, the write commits at once and makes the
// attempt conflict. Later attempts must not change that key in this way again. In doubt, the guard allows a write.

import { callerMarks, mayBeMarked, runMarkedFunction } from "./caller.js";
import { fields, Request } from "./request.js";

/** @typedef {import("./keys.js").Value} Value */
/** @typedef {import("./pool.js").Pool} Pool */
/** @typedef {{kind: "key" | "sequence", text: Buffer}} Name */

/**
 * A successful request outside the transaction.
 * @typedef {object} Write
 * @property {Name[]} names
 * @property {number} position the number of the attempt's commands before it
 * @property {boolean} always see alwaysChanges
 * @property {bigint} [commit] the timestamp of a nested transaction, which may only have read its keys
 */

/** How much of a name an error reply shows. */
const QUOTED_BYTES = 128;

/** @type {(arg: Value) => Buffer} */
const bytesOf = (arg) => (Buffer.isBuffer(arg) ? arg : Buffer.from(String(arg)));
/** @type {(names: Name[], name: Name) => boolean} */
const includes = (names, { kind, text }) => names.some((other) => other.kind === kind && other.text.equals(text));
/** @type {(name: Name, error: string) => boolean} */
const isNamedBy = ({ kind, text }, error) => error.startsWith(`CONFLICT ${kind} '${text.toString("utf8", 0, QUOTED_BYTES).replace(/[\r\n]/g, " ")}' `);
/** @type {(name: Name) => TypeError} */
const refusal = ({ kind, text }) =>
  new TypeError(
    `an earlier attempt wrote ${kind} ${JSON.stringify(String(text))} outside its transaction and then conflicted; ` +
      "that write remains, and this repetition was refused; use its tx instead, or write after it has ended",
  );

/**
 * @param {Value[]} command
 * @returns {Name[]} the names that it may write each time that it runs; any argument may be a key
 */
function candidates([command, ...args]) {
  if (String(command).endsWith("SETNX")) return [];
  if (command !== "SEQNEXT") return args.map((arg) => ({ kind: "key", text: bytesOf(arg) }));
  const idempotent = args.slice(1).some((option) => String(option).toUpperCase() === "IDEM");
  return idempotent ? [] : [{ kind: "sequence", text: bytesOf(args[0]) }];
}

/**
 * @param {Value[]} command
 * @returns {boolean} whether it is known to change its key each time that it runs
 */
function alwaysChanges([name, , , ...options]) {
  if (name === "SET" || name === "KSET") return !options.some((option) => /^(NX|IF(EQ|NE|REV|TS))$/i.test(String(option)));
  return /^(H?INCR|DECR|MSET$|[LR]PUSH|XADD|SEQNEXT)/.test(String(name));
}

/**
 * @param {Value[]} command
 * @returns {Name["kind"] | undefined} the kind of the names whose present state it may use
 */
function kindUsedBy([name, , ...options]) {
  const historical = name === "KGET" && options.some((option) => /^ASOF$/i.test(String(option)));
  if (historical || /^(LOCK|UNLOCK|LEASE)/.test(String(name))) return undefined;
  return String(name).startsWith("SEQ") ? "sequence" : "key";
}

/** Finds the outside writes that have made the attempts of one transaction conflict. */
export class Guard {
  /** @type {Value[][]} those of the attempt */
  commands = [];
  #pool;
  #outer;
  #running = false;
  #start = 0n;
  /** @type {Write[]} those of the attempt */
  #writes = [];
  /** @type {Name[]} the names whose outside writes have caused a conflict */
  #causes = [];
  /** @type {Name[]} the causes that preceded their first use; they last for one attempt */
  #early = [];

  /**
   * @param {Pool} pool
   * @param {Guard[]} outer those of the transactions whose functions await this one
   */
  constructor(pool, outer) {
    this.#pool = pool;
    this.#outer = outer;
  }

  /**
   * @template T
   * @param {bigint} start
   * @param {() => T | Promise<T>} work the function
   * @returns {Promise<T>}
   */
  async run(start, work) {
    this.clear();
    this.#start = start;
    this.#running = true;
    try {
      return await runMarkedFunction([...this.#outer, this], work);
    } finally {
      this.#running = false;
    }
  }

  /**
   * Forgets the attempt. A connection that the function has opened keeps the guard in its context.
   * @returns {void}
   */
  clear() {
    this.commands = [];
    this.#writes = [];
  }

  /**
   * Notes the name in the attempt's error, if an outside write of it has caused that error.
   * @param {string} error
   * @param {boolean} [pessimistic]
   * @returns {Promise<void>}
   */
  async findCause(error, pessimistic) {
    this.#causes = this.#causes.filter((name) => !includes(this.#early, name));
    this.#early = [];
    for (const { names, position, always, commit } of this.#writes) {
      for (const name of names) {
        if (!isNamedBy(name, error) || includes(this.#causes, name)) continue;
        // A pessimistic attempt sees the writes that precede its lock. An early write with a condition may be a
        // repair that is safe to repeat, such as the refill of a bucket.
        const commands = always && !pessimistic ? this.commands : this.commands.slice(0, position);
        if (!(await this.#uses(commands, name))) continue;
        if (name.kind === "key" && (await this.#version(name, this.#start)).revision === undefined) continue;
        const changed = commit === undefined || name.kind === "sequence" || (await this.#version(name, commit)).timestamp === commit;
        if (!changed) continue;
        this.#causes.push(name);
        if (!(await this.#uses(this.commands.slice(0, position), name))) this.#early.push(name);
      }
    }
  }

  /**
   * @param {Value[][]} commands
   * @param {Name} name
   * @returns {Promise<boolean>} whether the name is a key of some command; it asks the server once for each command and position
   */
  async #uses(commands, { kind, text }) {
    const asked = new Set();
    for (const command of commands.filter((command) => kindUsedBy(command) === kind)) {
      const position = command.slice(1).findIndex((arg) => text.equals(bytesOf(arg)));
      const place = `${command[0]} ${position}`;
      if (position < 0 || asked.has(place)) continue;
      asked.add(place);
      const used = await new Request(this.#pool).run("read", ["COMMAND", "GETKEYSANDFLAGS", ...command]).then(
        (/** @type {[Buffer][]} */ keys) => keys.some(([key]) => text.equals(key)),
        (/** @type {Error} */ error) => position === 0 && error.message.startsWith("NOPERM"),
      );
      if (used) return true;
    }
    return false;
  }

  /**
   * @param {Name} key
   * @param {bigint} at
   * @returns {Promise<{timestamp?: bigint, revision?: bigint}>} no fields if the key is missing or unreadable
   */
  async #version(key, at) {
    const reply = await new Request(this.#pool).run("read", ["KGET", key.text, "META", "ASOF", at]).catch(() => null);
    return fields(reply ?? []);
  }

  /**
   * @param {Name} name
   * @param {Value} [ifRevision]
   * @returns {Promise<boolean>} whether a write would repeat a cause; one that creates its key or fails its condition does not
   */
  async #repeats(name, ifRevision) {
    if (!includes(this.#causes, name)) return false;
    if (name.kind === "sequence") return true;
    const { revision } = await this.#version(name, this.#start);
    return revision !== undefined && String(ifRevision ?? revision) === String(revision);
  }

  /** @type {(guards: Guard[], pool: Pool) => Guard[]} */
  static #active = (guards, pool) => guards.filter((guard) => guard.#pool === pool && guard.#running);

  /**
   * Throws a refusal if the commit would repeat a write that has made a surrounding transaction conflict.
   * @param {(key: Buffer) => Promise<boolean>} hasWritten
   * @returns {Promise<void>}
   */
  async checkCommit(hasWritten) {
    for (const guard of Guard.#active(this.#outer, this.#pool)) {
      for (const name of guard.#causes) {
        const suspect = includes(this.commands.flatMap(candidates), name) && (await guard.#repeats(name));
        if (suspect && (name.kind === "sequence" || (await hasWritten(name.text)))) throw refusal(name);
      }
    }
  }

  /**
   * Tells the surrounding transactions of the commit.
   * @param {bigint} commit its timestamp
   * @returns {void}
   */
  recordCommit(commit) {
    for (const guard of Guard.#active(this.#outer, this.#pool)) {
      const position = guard.commands.length;
      guard.#writes.push({ names: this.commands.filter(alwaysChanges).flatMap(candidates), position, always: true, commit });
      guard.#writes.push({ names: this.commands.flatMap(candidates), position, always: false, commit });
    }
  }

  /**
   * Calls send for a KSET, KDEL or SEQNEXT that belongs to no transaction, or throws its refusal. A deletion is never a
   * cause, but must not precede a write that will be refused.
   * @param {Pool} pool
   * @param {Value[]} command IFREV must be its first option
   * @param {() => Promise<any>} send
   * @returns {Promise<any>}
   */
  static async send(pool, command, send) {
    if (!mayBeMarked()) return send();
    const guards = Guard.#active(await callerMarks(), pool);
    const [name] = candidates(command.slice(0, 2));
    const [option, value] = command.slice(command[0] === "KSET" ? 3 : 2);
    for (const guard of guards) {
      if (await guard.#repeats(name, option === "IFREV" ? value : undefined)) throw refusal(name);
    }
    const reply = await send();
    if (reply !== null && command[0] !== "KDEL") {
      for (const guard of guards) guard.#writes.push({ names: [name], position: guard.commands.length, always: alwaysChanges(command) });
    }
    return reply;
  }
}

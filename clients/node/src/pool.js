// Connections, failover and retries.

import { Connection, settingsFor } from "./connection.js";
import { ClosedError, CollectedError, LostError, ServerError, UnavailableError, UncertainError } from "./errors.js";
import { Lifetime, now, sleep } from "./lifetime.js";

/** @typedef {import("./connection.js").Arg} Arg */

/** The time for one reply. A server replies within 5 s even without a quorum. */
export const CALL_TIMEOUT_MS = 6000;
/** Longer waits are split, because servers accept at most a day. */
const WAIT_MAX_MS = 12 * 3_600_000;
/** The additional time that a server gives a large request. */
const MS_PER_BYTE = 8000 / 2 ** 20;
/** The time to connect and get the reply to PING, if there is another address to try. */
const PROBE_TIMEOUT_MS = 2000;
/** How long after its last reply a connection is used without a PING first. */
const IDLE_TRUSTED_MS = 500;
/** The interval between checks of a server at which requests wait. */
const ALIVE_INTERVAL_MS = 3000;
/** How long an option is left out after a server has refused it. */
const UNSUPPORTED_RECHECK_MS = 60_000;
const IDLE_MAX = 64;
const RESERVED_MAX = 8;
const PAUSE_FIRST_MS = 20;
const PAUSE_MAX_MS = 1000;

const TEMPORARY = /^(TRYAGAIN|CLUSTERDOWN|MASTERDOWN|LOADING|ERR max number of clients reached)/;
const UNSUPPORTED = /wrong number of arguments|syntax error|requires cluster version/;

/**
 * Converts a map, which RESP2 sends as a flat array.
 * @param {any[]} reply
 * @returns {Record<string, any>}
 */
export function fields(reply) {
  return Object.fromEntries(reply.flatMap((name, i) => (i % 2 === 0 ? [[String(name), reply[i + 1]]] : [])));
}

/**
 * @param {unknown} arg
 * @returns {number} the size of an argument, or 0 for a number
 */
export function checkArg(arg) {
  if (typeof arg === "string" || Buffer.isBuffer(arg)) return Buffer.byteLength(arg);
  if (typeof arg === "bigint" || Number.isSafeInteger(arg)) return 0;
  throw new TypeError(`cannot send ${arg}; use a string, a Buffer, a bigint or a safe integer`);
}

/**
 * Rejects a misspelled option, which would otherwise drop a condition or a time limit silently.
 * @param {object | undefined} options
 * @param {...string} known
 * @returns {void}
 */
export function checkOptions(options, ...known) {
  if (options !== undefined && typeof options !== "object") throw new TypeError(`the options are ${options}; pass an object with ${known.join(", ")}`);
  const unknown = Object.keys(options ?? {}).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new TypeError(`the option ${unknown} is unknown; use ${known.join(", ")}`);
}

/**
 * @param {Error} error
 * @returns {boolean} whether the error is a server's reply
 */
const isReply = (error) => error.name === "ReplyError";

/**
 * Converts an error of a connection.
 * @param {string} address
 * @param {Error} cause
 * @param {boolean} sent whether the request may have reached the server
 * @returns {Error}
 */
function classify(address, cause, sent) {
  const text = cause.message;
  if (!isReply(cause)) return new (sent ? UncertainError : UnavailableError)(`${address} did not answer: ${text}`, { cause });
  if (text.startsWith("UNCERTAIN")) return new UncertainError(`${address}: ${text}`);
  if (TEMPORARY.test(text)) return new UnavailableError(`${address}: ${text}`);
  if (/^ERR lease \S+ has ended/.test(text)) return new LostError(text);
  return /^ERR the .*was collected/.test(text) ? new CollectedError(text) : new ServerError(text);
}

/**
 * The connections to one address. Each request in flight has its own.
 *
 * Waiters, in this process or in others, can use up the connections that a server accepts. So the
 * connection on which a lock or lease was granted is reserved for renewals and releases.
 */
class Server {
  #settings;
  #lifetime;
  /** @type {Connection[]} */
  #idle = [];
  /** @type {Connection[]} */
  #reserved = [];
  /** @type {Set<Connection>} */
  #waiting = new Set();
  #monitored = false;

  /**
   * @param {import("ioredis").RedisOptions} settings
   * @param {Lifetime} lifetime
   */
  constructor(settings, lifetime) {
    this.#settings = settings;
    this.#lifetime = lifetime;
    this.address = `${settings.host}:${settings.port}`;
    lifetime.signal.addEventListener("abort", () => [...this.#idle, ...this.#reserved].forEach((c) => c.close()));
  }

  /**
   * @param {boolean} holder whether the request may use a reserved connection
   * @returns {Connection}
   */
  take(holder) {
    for (;;) {
      const connection = (holder ? this.#reserved.pop() : undefined) ?? this.#idle.pop() ?? new Connection(this.#settings);
      if (!connection.closed) return connection;
    }
  }

  /**
   * Takes a connection back.
   * @param {Connection} connection
   * @param {number} reservedMax if positive, the connection is reserved, and this many are kept
   * @returns {void}
   */
  put(connection, reservedMax) {
    this.#waiting.delete(connection);
    if (this.#lifetime.signal.aborted) connection.close();
    if (connection.closed) return;
    let spare = [connection];
    if (reservedMax > 0) {
      this.#reserved.push(connection);
      spare = this.#reserved.splice(0, this.#reserved.length - reservedMax);
    }
    this.#idle.push(...spare);
    this.#idle.splice(IDLE_MAX).forEach((c) => c.close());
  }

  /**
   * Closes the idle connections, after another connection has broken.
   * @returns {void}
   */
  closeIdle() {
    this.#idle.splice(0).forEach((c) => c.close());
  }

  /**
   * Interrupts the blocking request of a connection if the server stops responding. The connection
   * alone does not reveal a frozen server, because its kernel keeps the socket open.
   * @param {Connection} connection
   * @returns {Promise<void>}
   */
  async monitor(connection) {
    this.#waiting.add(connection);
    if (this.#monitored) return;
    this.#monitored = true;
    while ((await sleep(ALIVE_INTERVAL_MS, this.#lifetime.signal)) && this.#waiting.size > 0) {
      const waiting = [...this.#waiting];
      if (await this.#silent()) {
        waiting.filter((c) => this.#waiting.has(c)).forEach((c) => c.close(new Error("the server stopped responding")));
      }
    }
    this.#monitored = false;
  }

  /** @returns {Promise<boolean>} whether the server sends no reply to PING; an error reply counts */
  async #silent() {
    const deadline = now() + CALL_TIMEOUT_MS;
    // The first connection may have broken while it was idle.
    for (let attempt = 1; attempt <= 2 && now() < deadline; attempt++) {
      const connection = this.take(false);
      try {
        await connection.call(["PING"], deadline - now(), this.#lifetime.signal);
        this.put(connection, 0);
        return false;
      } catch (error) {
        connection.close();
        if (isReply(/** @type {Error} */ (error))) return false;
        this.closeIdle();
      }
    }
    return true;
  }
}

/** The state that the requests of a client share. */
export class Pool {
  lifetime = new Lifetime();
  /** The index of the server that new requests try first. */
  current = 0;
  /**
   * When a server last refused the new options of a command.
   * @type {Map<Arg, number>}
   */
  refused = new Map();

  /**
   * @param {(string | import("ioredis").Redis)[]} addresses
   * @param {number} timeoutMs
   * @param {import("ioredis").RedisOptions} options
   */
  constructor(addresses, timeoutMs, options) {
    if (addresses.length === 0) throw new RangeError("the list of addresses is empty; give at least one HOST:PORT");
    if (!(timeoutMs > 0)) throw new RangeError(`timeoutMs is ${timeoutMs}; give a positive number`);
    this.timeoutMs = timeoutMs;
    this.probeTimeoutMs = addresses.length > 1 ? PROBE_TIMEOUT_MS : CALL_TIMEOUT_MS;
    this.servers = addresses.map((address) => new Server(settingsFor(address, options), this.lifetime));
  }

  /** @returns {void} */
  close() {
    this.lifetime.end(new ClosedError("the client is closed; its locks and leases are no longer renewed"));
  }
}

/**
 * What a command does, which decides whether it is repeated when its outcome is unknown. A "grant"
 * is idempotent, and its connection is reserved after a reply other than nil. A "write" is never
 * repeated if it may have taken effect.
 * @typedef {"read" | "idempotent" | "grant" | "write"} Effect
 */

/**
 * @typedef {object} Limits
 * @property {number} [deadline] no attempt starts after this time
 * @property {number} [attemptMs] the time for one reply
 * @property {[keyword: string, until: number]} [wait] a blocking option, and until when it blocks
 * @property {Arg[]} [newOptions] options that are left out if the cluster is too old for them
 */

/** Sends commands for one caller. After a failure it continues at the next server. */
export class Request {
  /** When the last attempt was sent. */
  sent = 0;
  /** Whether an attempt may still take effect. */
  unanswered = false;
  #pool;
  #scope;
  #signal;
  #holder;
  #index;
  /** Whether any server has replied. */
  #reached = false;

  /**
   * @param {Pool} pool
   * @param {{scope?: Lifetime, signal?: AbortSignal, holder?: boolean}} [options] The request ends
   * with scope and signal. That of a holder may use reserved connections.
   */
  constructor(pool, { scope = pool.lifetime, signal, holder = false } = {}) {
    this.#pool = pool;
    this.#scope = scope;
    this.#signal = signal;
    this.#holder = holder;
    this.#index = pool.current;
  }

  /**
   * Sends a command until it succeeds, must not be repeated, or the deadline has passed.
   * @param {Effect} effect
   * @param {Arg[]} args
   * @param {Limits} [limits]
   * @returns {Promise<any>}
   */
  async run(effect, args, limits = {}) {
    const lifetime = new Lifetime(this.#scope, this.#signal);
    try {
      return await this.#retry(effect, args, limits, lifetime.signal);
    } finally {
      lifetime.end(null);
    }
  }

  /**
   * @param {Effect} effect
   * @param {Arg[]} args
   * @param {Limits} limits
   * @param {AbortSignal} signal
   * @returns {Promise<any>}
   */
  async #retry(effect, args, limits, signal) {
    const pool = this.#pool;
    const patience = now() + pool.timeoutMs;
    const { deadline = patience, wait, newOptions = [] } = limits;
    const attemptMs = args.map(checkArg).reduce((ms, bytes) => ms + bytes * MS_PER_BYTE, limits.attemptMs ?? CALL_TIMEOUT_MS);
    /** @type {Error | undefined} */ let failure;
    /** @type {Error | undefined} */ let uncertain;
    for (let pause = PAUSE_FIRST_MS; !signal.aborted; pause = Math.min(2 * pause, PAUSE_MAX_MS, attemptMs / 2)) {
      const optional = now() - (pool.refused.get(args[0]) ?? -Infinity) > UNSUPPORTED_RECHECK_MS ? newOptions : [];
      const blockMs = wait ? Math.ceil(Math.max(0, Math.min(wait[1] - now(), WAIT_MAX_MS))) : 0;
      const command = [...args, ...optional, ...(wait && blockMs > 0 ? [wait[0], blockMs] : [])];
      // Giving up early would make a write uncertain.
      const timeoutMs = effect === "write" ? attemptMs : Math.min(attemptMs + blockMs, Math.max(deadline - now(), attemptMs / 2));
      try {
        return await this.#attempt(command, effect, timeoutMs, blockMs > 0, signal);
      } catch (error) {
        if (error instanceof ServerError && optional.length > 0 && UNSUPPORTED.test(error.message)) {
          pool.refused.set(args[0], now());
          continue;
        }
        if (error instanceof ServerError && uncertain) break; // the earlier attempt can still take effect
        if (!(error instanceof UnavailableError || error instanceof UncertainError)) throw error;
        failure = error;
      }
      if (failure instanceof UncertainError && effect !== "read") uncertain = failure;
      if (signal.aborted) break;
      this.#failOver();
      // A long wait must not hide a wrong address.
      const left = (this.#reached || !wait ? deadline : Math.min(deadline, patience)) - now();
      if (left <= 0 || (uncertain && effect === "write")) break;
      // Jitter keeps the clients of a failed server from reconnecting all at once.
      await sleep(Math.min((pause * (1 + Math.random())) / 2, left), signal);
    }
    const what = args.length > 1 ? `${args[0]} ${JSON.stringify(String(args[1]).slice(0, 100))}` : args[0];
    if (uncertain) {
      throw new UncertainError(`${what} may or may not take effect: ${uncertain.message}`, { cause: signal.reason ?? uncertain.cause });
    }
    signal.throwIfAborted();
    throw new UnavailableError(`${what} failed, and nothing was changed: ${failure?.message}`, { cause: failure?.cause });
  }

  /** @returns {void} */
  #failOver() {
    const following = (this.#index + 1) % this.#pool.servers.length;
    if (this.#pool.current === this.#index) this.#pool.current = following;
    this.#index = following;
  }

  /**
   * @param {Arg[]} command
   * @param {Effect} effect
   * @param {number} timeoutMs
   * @param {boolean} blocks
   * @param {AbortSignal} callerSignal
   * @returns {Promise<any>}
   */
  async #attempt(command, effect, timeoutMs, blocks, callerSignal) {
    // To interrupt a request is to close its connection, and other holds may need a reserved one.
    const signal = this.#holder ? this.#pool.lifetime.signal : callerSignal;
    const server = this.#pool.servers[this.#index];
    const connection = server.take(this.#holder);
    let reservedMax = this.#holder ? RESERVED_MAX : 0;
    let sent = false;
    try {
      // PING detects a dead or frozen server before a write is sent to it, whose outcome would be
      // unknown. A user without permission for PING gets a reply too.
      if (connection.replied === -Infinity || (!this.#holder && now() - connection.replied > IDLE_TRUSTED_MS)) {
        await connection.call(["PING"], Math.min(timeoutMs, this.#pool.probeTimeoutMs), signal).catch((error) => {
          if (!/^NOPERM .*'ping'/.test(error.message)) throw error;
        });
      }
      this.#reached = true;
      if (blocks) void server.monitor(connection);
      sent = true;
      this.sent = now();
      const reply = await connection.call(command, timeoutMs, signal);
      connection.replied = now();
      // After a grant, its connection replaces the reserved ones, which may have broken while idle.
      if (effect === "grant" && reply !== null) reservedMax = 1;
      return reply;
    } catch (caught) {
      const error = /** @type {Error} */ (caught);
      this.#reached ||= isReply(error);
      if (!sent || !isReply(error)) connection.close();
      if (connection.closed && !signal.aborted) server.closeIdle();
      const failure = classify(server.address, error, sent);
      this.unanswered ||= failure instanceof UncertainError;
      throw failure;
    } finally {
      server.put(connection, reservedMax);
    }
  }
}

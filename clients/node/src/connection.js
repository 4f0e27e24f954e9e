import { Redis } from "ioredis";

/** @typedef {string | Buffer | bigint | number} Arg */

/**
 * This package decides about retries, timeouts and the form of replies.
 * @type {import("ioredis").RedisOptions}
 */
const FIXED_OPTIONS = {
  lazyConnect: true,
  retryStrategy: () => null,
  reconnectOnError: null,
  autoResendUnfulfilledCommands: false,
  enableOfflineQueue: false,
  enableReadyCheck: false,
  enableAutoPipelining: false,
  disableClientInfo: true,
  commandTimeout: undefined,
  socketTimeout: undefined,
  disconnectTimeout: 0,
  keepAlive: 5000, // ends a wait if the server's machine has forgotten the connection
  stringNumbers: true,
  ...{ protocol: 2, replyMapping: "legacy" }, // only ioredis 6 has these
};

/**
 * Lets ioredis interpret an address and its options. This opens no connection.
 * @param {string | Redis} address
 * @param {import("ioredis").RedisOptions} options
 * @returns {import("ioredis").RedisOptions}
 */
export function settingsFor(address, options) {
  let settings;
  if (typeof address === "string" && /^rediss?:\/\/|^[^,/]+:\d+$/.test(address)) {
    const url = address.includes("://") ? address : `redis://${address}`;
    settings = new Redis(url, { ...options, lazyConnect: true }).options;
  } else if (typeof address === "object" && address?.isCluster === false) {
    settings = { ...address.options, ...options };
  } else {
    throw new TypeError(`the address ${address} is not HOST:PORT, a URL or a Redis; pass several as an array`);
  }
  if (settings.keyPrefix) {
    throw new TypeError(`ioredis does not add the keyPrefix ${settings.keyPrefix} to Kahuna's commands; set it to "" and prefix the names`);
  }
  return { ...settings, ...FIXED_OPTIONS };
}

/**
 * Replaces the integers of a reply, which ioredis delivers as strings, by bigints.
 * @param {unknown} reply
 * @returns {unknown}
 */
function convert(reply) {
  if (Array.isArray(reply)) return reply.map(convert);
  return typeof reply === "string" ? BigInt(reply) : reply;
}

/** A connection with one request at a time. It connects on first use and never reconnects. */
export class Connection {
  /** When the last reply arrived. */
  replied = -Infinity;
  #redis;
  /** @type {Error | undefined} */
  #failure;
  /** @type {((error: Error) => void) | undefined} */
  #reject;

  /** @param {import("ioredis").RedisOptions} settings */
  constructor(settings) {
    this.#redis = new Redis(settings);
    // ioredis reports a failed SELECT only here, and would continue in database 0.
    this.#redis.on("error", (error) => this.close(error));
    this.#redis.on("end", () => this.close(new Error("the server closed the connection")));
  }

  /** @returns {boolean} */
  get closed() {
    return this.#failure !== undefined;
  }

  /**
   * Sends a command. Strings in the reply are Buffers, and integers are bigints. Every error other
   * than an error reply closes the connection.
   * @param {Arg[]} args
   * @param {number} timeoutMs
   * @param {AbortSignal} signal
   * @returns {Promise<any>}
   */
  async call(args, timeoutMs, signal) {
    const abort = () => this.close(new Error("the request was interrupted"));
    // After a blocked event loop, timers run before sockets are read. setImmediate runs after both.
    /** @type {NodeJS.Immediate | undefined} */
    let expiry;
    const timer = setTimeout(() => {
      expiry = setImmediate(() => this.close(new Error(`no reply within ${Math.round(timeoutMs)} ms`)));
    }, timeoutMs);
    signal.addEventListener("abort", abort);
    try {
      if (signal.aborted) abort();
      if (this.#failure) throw this.#failure;
      return await new Promise((resolve, reject) => {
        this.#reject = reject;
        this.#exchange(args).then(resolve, reject);
      });
    } finally {
      clearTimeout(timer);
      clearImmediate(expiry);
      signal.removeEventListener("abort", abort);
    }
  }

  /**
   * @param {Arg[]} args
   * @returns {Promise<unknown>}
   */
  async #exchange([name, ...args]) {
    if (this.#redis.status === "wait") await this.#redis.connect();
    const encoded = args.map((arg) => (typeof arg === "bigint" ? String(arg) : arg));
    return convert(await this.#redis.callBuffer(String(name), encoded));
  }

  /**
   * Closes the connection and fails the current call.
   * @param {Error} [reason]
   * @returns {void}
   */
  close(reason = new Error("the connection was closed")) {
    if (this.#failure) return;
    this.#failure = reason;
    this.#reject?.(reason);
    if (this.#redis.status !== "end") this.#redis.disconnect();
  }
}

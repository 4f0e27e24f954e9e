// A fake clock and a scripted server, for tests that need neither a network nor real time.

import assert from "node:assert/strict";
import dns from "node:dns";
import os from "node:os";
import { setImmediate as settle } from "node:timers/promises";
import { test } from "node:test";
import { now } from "../src/clock.js";
import { Connection, errorReply, OverdueError } from "../src/connection.js";
import { Client } from "../src/index.js";
import { Pool } from "../src/pool.js";

/** As a reply: this command, and those behind it on the connection, get none. */
export const SILENCE = Symbol("silence");
export const TOKEN = 7n;
export const LEASE = 42n;

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
export { errorReply };

// Each connection gets the address of its server, and the IP address that it would try first.
const serverPrototype = Object.getPrototypeOf(new Pool(["any:1"], 1, {}, () => undefined, () => undefined).servers[0]);
const { take } = serverPrototype;
serverPrototype.take = async function (...args) {
  const connection = await take.apply(this, args);
  connection.peer ??= this.resolver.addresses[0];
  return Object.assign(connection, { address: this.address });
};

class Clock {
  now = 1_000_000;
  timers = new Set();

  setTimeout = (callback, ms) => {
    const timer = { at: this.now + Math.max(ms, 1), callback, unref: () => timer };
    this.timers.add(timer);
    return timer;
  };

  /** Fires the timers in order until work has ended. */
  async run(work) {
    let ended = false;
    work.finally(() => (ended = true)).catch(() => {});
    for (await settle(); !ended; await settle()) {
      assert(this.timers.size > 0 && this.now < 100_000_000, "the test does not end");
      const timers = [...this.timers];
      this.now = Math.max(this.now, Math.min(...timers.map(({ at }) => at)));
      for (const timer of timers) {
        if (timer.at <= this.now && this.timers.delete(timer)) timer.callback();
      }
    }
    return work;
  }
}

/** Grants and renews everything, unless script returns something else than undefined. */
class Server {
  script = () => undefined;
  /** The delay of each reply. */
  delayMs = 1;
  /** Replaces delayMs, by the first two words of a command. */
  delaysMs = {};
  /** The commands that were sent together, with their time and connection. */
  calls = [];
  connections = new Set();
  silent = new Set();
  /** The IP addresses of names. Other names have the first one. */
  names = { all: ["10.0.0.1", "10.0.0.2", "10.0.0.3"], second: ["10.0.0.2"] };
  lookupsHang = false;
  /** How far the wall clock has been stepped, and how long the machine has slept with its timers stopped. */
  steppedMs = 0;
  suspendedMs = 0;
  /** The tag of the last watch of each prefix. */
  tags = new Map();
  /** For each connection, the function that answers its READ. */
  #reads = new Map();
  #clock;
  /** When each connection has had its last reply, or will have it. */
  #answered = new Map();

  constructor(clock) {
    this.#clock = clock;
  }

  #answer(command, connection) {
    const scripted = this.script(command, connection);
    if (scripted !== undefined) return scripted;
    const replies = {
      LOCK: TOKEN,
      LOCKEXTEND: TOKEN,
      LOCKINFO: ["holders", [["owner", "app@host:1:ab", "token", TOKEN, "ttl-ms", 1500n]]],
      "LEASE GRANT": LEASE,
      "LEASE ADOPT": ["holder", 9n, "ttl-ms", 6000n],
      "LEASE REVOKE": 2n, // the lock and the key of a leader
      KGET: null,
      UNLOCK: command.includes("TOKEN") ? 1n : 0n, // an unanswered LOCK is not granted
    };
    const name = [command.slice(0, 2).join(" "), command[0]].find((key) => key in replies);
    return name === undefined ? 1n : replies[name];
  }

  /** Replaces Connection.call. */
  call(connection, sent, timeoutMs, signal, replies) {
    const commands = sent.map((command) => command.map(String));
    this.connections.add(connection);
    this.calls.push({ at: this.#clock.now, connection, commands });
    const answers = commands.map((command) => (this.silent.has(connection) ? SILENCE : this.#answer(command, connection)));
    const [first] = commands;
    const blockedMs = first.includes("WAIT") && answers[0] === null ? Number(first[first.indexOf("WAIT") + 1]) : 0;
    // A server may hold back the replies before a missing one too.
    const queuedMs = Math.max((this.#answered.get(connection) ?? 0) - this.#clock.now, 0);
    const delayMs = answers.includes(SILENCE) ? Infinity : queuedMs + blockedMs + (this.delaysMs[first.slice(0, 2).join(" ")] ?? this.delayMs);
    this.#answered.set(connection, this.#clock.now + delayMs);
    connection.owed = new Promise((resolve) => {
      if (delayMs > timeoutMs && delayMs < Infinity) setTimeout(() => resolve(answers), delayMs);
    });
    return new Promise((resolve, reject) => {
      const end = () => {
        clearTimeout(timer);
        signal.removeEventListener("abort", end);
        if (signal.aborted || delayMs > timeoutMs) reject(new (signal.aborted ? Error : OverdueError)("no reply"));
        else resolve(replies.push(...answers));
      };
      const timer = setTimeout(end, Math.min(delayMs, timeoutMs));
      signal.addEventListener("abort", end);
      connection.expire = () => reject(new OverdueError("no reply"));
    });
  }

  /** Replaces Connection.send, which carries KWATCH. A READ blocks until its time has passed, a command follows, or emit ends it. */
  send(connection, sent) {
    const commands = sent.map((command) => command.map(String));
    this.calls.push({ at: this.#clock.now, connection, commands });
    this.#reads.get(connection)?.([]);
    return commands.map(async (command) => {
      const [, verb, argument, prefix, , since] = command;
      let reply = this.script(command, connection);
      if (verb === "ADD") this.tags.set(prefix, argument);
      if (verb === "READ") reply ??= await this.#block(connection, Number(argument));
      await sleep(this.delayMs);
      if (reply === SILENCE || this.silent.has(connection)) await new Promise(() => {});
      connection.received = now();
      return reply ?? BigInt(since ?? 1);
    });
  }

  #block(connection, ms) {
    return new Promise((resolve) => {
      this.#reads.set(connection, resolve);
      setTimeout(() => resolve([]), ms);
    });
  }

  /** Answers the blocked READ with an event for the last watch of a prefix. */
  emit(prefix, position, changes = [], error = null) {
    this.#reads.forEach((answer) => answer([[Buffer.from(this.tags.get(prefix)), position, changes, error && Buffer.from(error)]]));
  }

  /** Answers the next commands that begin with some words. */
  on(prefix, reply, times = Infinity) {
    const previous = this.script;
    this.script = (command) => (begins(command, prefix) && times-- > 0 ? reply : previous(command));
  }

  /** Gives all commands at some IP addresses one reply. */
  failAt(peers, reply) {
    this.script = (_, { peer }) => (peers.includes(peer) ? reply : undefined);
  }

  /** Replaces dns.lookup. */
  lookup = (host, _, done) => {
    if (!this.lookupsHang) done(null, (this.names[host] ?? ["10.0.0.1"]).map((address) => ({ address })));
  };

  received(prefix) {
    return this.calls.flatMap(({ commands }) => commands.filter((command) => begins(command, prefix)));
  }

  /** Makes the open connections silent, as a load balancer does that has forgotten them. */
  dropConnections() {
    this.silent = new Set(this.connections);
  }

  /** Lets time pass without firing any timer. */
  pauseClient(ms) {
    this.#clock.now += ms;
  }
}

const begins = (command, prefix) => prefix.split(" ").every((word, i) => command[i] === word);

let tests = 0;

/** Declares a test that gets a client of a scripted server, and runs in virtual time. */
export function simulated(name, run, addresses = ["first:1", "second:1"]) {
  test(name, async (t) => {
    const clock = new Clock();
    const server = new Server(clock);
    const epoch = ++tests * 1e10;
    const original = { setTimeout, clearTimeout, dateNow: Date.now, call: Connection.prototype.call };
    performance.now = () => clock.now;
    // The wall clock jumps at the start, so that the package reads the uptime of this test.
    Date.now = () => clock.now + server.steppedMs + server.suspendedMs + epoch;
    t.mock.method(os, "uptime", () => (clock.now + server.suspendedMs) / 1000);
    t.mock.method(dns, "lookup", server.lookup);
    globalThis.setTimeout = clock.setTimeout;
    globalThis.clearTimeout = (timer) => clock.timers.delete(timer);
    Connection.prototype.call = function (...args) {
      return server.call(this, ...args);
    };
    t.mock.method(Connection.prototype, "send", function (commands) {
      return server.send(this, commands);
    });
    const client = new Client(addresses);
    try {
      await clock.run(run(client, server, t).finally(() => client.close()));
    } finally {
      delete performance.now;
      Date.now = original.dateNow;
      globalThis.setTimeout = original.setTimeout;
      globalThis.clearTimeout = original.clearTimeout;
      Connection.prototype.call = original.call;
    }
  });
}

// The rules for renewal, loss, waits and retries. These tests need no server.

import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { createServer } from "node:net";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { now } from "../src/clock.js";
import { Connection, OverdueError, settingsFor } from "../src/connection.js";
import { Client, ClosedError, UncertainError } from "../src/index.js";
import { Check, slotOf } from "../src/renewer.js";
import { errorReply, LEASE, SILENCE, simulated, sleep, TOKEN } from "./simulation.js";
import "./fleet-rules.js";
import "./watch-rules.js";

const PUBLISHED = ["value", Buffer.from("me"), "lease", LEASE, "timestamp", 1n];
const ADOPTED = errorReply("ERR lease 42 has another holder, which has adopted or bound it");

const acquireMany = (client, length, ttlMs) => Promise.all(Array.from({ length }, (_, i) => client.mutex(`lock/${i}`, { ttlMs }).acquire()));
const releaseAll = (holds) => Promise.all(holds.map((hold) => hold.release()));
const renewalCalls = (server) => server.calls.filter(({ commands }) => commands[0][0] === "LOCKEXTEND").length;

async function lostWithin(held, ms) {
  await sleep(ms);
  return held.signal.aborted;
}

simulated("a release reports a loss that it finds", async (client, server) => {
  for (const [grant, release, gone] of [
    [() => client.mutex("a").acquire(), "UNLOCK", 0n],
    [() => client.lease(), "LEASE REVOKE", null],
    [() => client.lease(), "LEASE REVOKE", ADOPTED],
    [() => client.election("e").campaign("me"), "LEASE REVOKE", 1n],
  ]) {
    const held = await grant();
    server.on(release, gone, 1);
    await assert.rejects(held.release(), { name: "LostError", message: /had ended before its release/ });
    await held.release();
  }
});

simulated("a repeated release is no loss", async (client, server) => {
  for (const [held, release, gone] of [[await client.mutex("a").acquire(), "UNLOCK", 0n], [await client.lease(), "LEASE REVOKE", null]]) {
    server.on(release, gone);
    server.on(release, errorReply("UNCERTAIN timed out"), 1);
    await held.release();
  }
});

simulated("a release does not repeat a loss", async (client, server) => {
  server.on("LOCKEXTEND", null);
  server.on("UNLOCK", 0n);
  const hold = await client.mutex("a").acquire();
  await once(hold.signal, "abort");
  await hold.release();
});

simulated("a hold is lost if its renewer throws", async (client, server, t) => {
  const lease = await client.lease({ ttlMs: 3000 });
  const hold = await client.mutex("a", { lease }).acquire(); // Its check has no deadline.
  t.mock.method(Check.prototype, "request", () => assert.fail("a bug"));
  assert(await lostWithin(hold, 1100));
  assert.match(hold.signal.reason.message, /was stopped: .*a bug/);
  assert(!lease.signal.aborted);
});

simulated("the TTL counts from before the grant was requested", async (client, server) => {
  await client.get("opens a connection");
  server.delayMs = 1000;
  server.on("LOCKEXTEND", SILENCE);
  const sent = performance.now();
  await once((await client.mutex("a", { ttlMs: 9000 }).acquire()).signal, "abort");
  assert.equal(performance.now() - sent, 9000 - 900);
});

simulated("the TTL counts from before the renewal was sent", async (client, server) => {
  for (const grant of [() => client.mutex("a", { ttlMs: 30_000 }).acquire(), () => client.lease({ ttlMs: 30_000 })]) {
    Object.assign(server, { script: () => undefined, delayMs: 1 });
    const held = await grant();
    server.delayMs = 1500;
    await sleep(13_000);
    const sent = server.calls.at(-1).at;
    server.script = () => SILENCE;
    await once(held.signal, "abort");
    assert.equal(performance.now() - sent, 30_000 - 1000);
  }
});

simulated("a pause shows before any timer has fired", async (client, server) => {
  const lease = await client.lease({ ttlMs: 10_000 });
  const held = [await client.mutex("b", { lease }).acquire(), lease, await client.mutex("a", { ttlMs: 10_000 }).acquire()];
  server.pauseClient(9000);
  assert(held.every(({ signal }) => signal.aborted));
});

simulated("another token or none ends the hold", async (client, server) => {
  for (const reply of [null, TOKEN + 1n]) {
    const hold = await client.mutex("a", { ttlMs: 9000 }).acquire();
    server.on("LOCKEXTEND", reply, 1);
    assert(await lostWithin(hold, 3100));
  }
  assert.deepEqual(server.received("LOCKEXTEND")[0].slice(3), ["9000", "TOKEN", "7"]);
});

simulated("a hold on a lease is checked and never extended", async (client, server) => {
  const lease = await client.lease({ ttlMs: 9000 });
  const hold = await client.mutex("a", { lease }).acquire();
  assert(!(await lostWithin(hold, 20_000)));
  server.on("LOCKINFO", null);
  assert((await lostWithin(hold, 3100)) && !lease.signal.aborted);
  assert.deepEqual(server.received("LOCKEXTEND"), []);
});

simulated("a lost leadership lets its lease expire", async (client, server) => {
  const leadership = await client.election("e", { ttlMs: 6000 }).campaign("me");
  server.on("LOCKINFO", null);
  assert(await lostWithin(leadership, 1100));
  server.calls = [];
  await sleep(20_000);
  assert.equal(server.calls.length, 0);
});

simulated("an adopted lease is lost to the next holder", async (client, server) => {
  const lease = await client.adopt(LEASE);
  server.on("LEASE", ADOPTED);
  assert(await lostWithin(lease, 2100));
  await lease.release();
  assert.deepEqual(server.received("LEASE").slice(1), ["RENEW", "REVOKE"].map((verb) => ["LEASE", verb, "42", "HOLDER", "9"]));
});

simulated("a slow reply at the limit keeps the connection", async (client, server) => {
  const hold = await client.mutex("a", { ttlMs: 15_000 }).acquire();
  const reserved = server.calls.at(-1).connection;
  const delays = { LOCKEXTEND: [2600, 1, 1, 6000], UNLOCK: [1500] };
  server.script = ([name], connection) => {
    server.delayMs = delays[name]?.shift() ?? 1;
    return connection === reserved ? undefined : errorReply("ERR max number of clients reached");
  };
  assert(!(await lostWithin(hold, 60_000)));
  await hold.release();
  assert.deepEqual(delays, { LOCKEXTEND: [], UNLOCK: [] });
});

simulated("an overdue connection is closed", async (client, server) => {
  const open = () => [...server.connections].filter(({ closed }) => !closed).length;
  const hold = await client.mutex("a", { ttlMs: 15_000 }).acquire();
  server.dropConnections();
  assert(!(await lostWithin(hold, 60_000)));
  assert.equal(open(), 1);
  server.script = () => SILENCE;
  assert(await lostWithin(hold, 60_000));
  await client.close();
  assert.equal(open(), 0);
});

test("a connection discards a late reply", async (t) => {
  // The refusal of CLIENT SETINFO is late too, and the first call does not wait for it.
  const replies = { first: "$5\r\nfirst\r\n", last: "-ERR unknown\r\n$4\r\nlate\r\n$4\r\nlast\r\n" };
  const listener = createServer((socket) => createInterface(socket).on("line", (line) => socket.write(replies[line] ?? "")));
  t.after(() => listener.close());
  await once(listener.listen(0, "127.0.0.1"), "listening");
  const connection = new Connection(settingsFor(`127.0.0.1:${listener.address().port}`, {}));
  t.after(() => connection.close());
  const { signal } = new AbortController();
  const received = [];
  await connection.call([["ECHO", "first"]], 60_000, signal, received);
  await assert.rejects(connection.call([["ECHO", "late"]], 10, signal, []), OverdueError);
  await connection.call([["ECHO", "last"]], 60_000, signal, received);
  assert.deepEqual(received.map(String), ["first", "last"]);
});

simulated("LOCK and UNLOCK name the holder", async (client, server) => {
  const lock = client.rwlock("a", { lease: await client.adopt(LEASE) }).read;
  server.on("UNLOCK", ADOPTED);
  await assert.rejects(lock.run(() => {}, { timeoutMs: 0 }), { name: "LostError" });
  assert.deepEqual(server.received("LOCK")[0].slice(3), ["0", "SHARED", "LEASE", "42", "HOLDER", "9"]);
  assert.deepEqual(server.received("UNLOCK").map((command) => command.slice(3)), [["TOKEN", "7", "LEASE", "42", "HOLDER", "9"]]);
});

simulated("a refused argument changes no later request", async (client, server) => {
  const lock = client.mutex("a", { lease: await client.lease({ ttlMs: 600_000 }) });
  for (const message of ["ERR value is not an integer or out of range", "ERR syntax error"]) {
    server.calls = [];
    server.on("LOCK", errorReply(message), 1);
    await assert.rejects(lock.acquire(), { name: "ServerError", message });
    await lock.run(() => {});
    assert.equal(server.received("LOCK").length, 2);
    for (const command of server.received("LOCK")) assert.match(command.join(" "), / 0 LEASE 42 HOLDER 0 WAIT \d+ KEEP$/);
    assert.deepEqual(server.received("UNLOCK").map((command) => command.slice(3).join(" ")), ["TOKEN 7 LEASE 42 HOLDER 0"]);
  }
});

simulated("a check names its owner", async (client, server) => {
  const hold = await client.mutex("a", { lease: await client.lease({ ttlMs: 9000 }) }).acquire();
  assert(!(await lostWithin(hold, 4000)));
  assert.deepEqual(server.received("LOCKINFO"), [["LOCKINFO", "a", "OWNER", hold.owner]]);
});

simulated("checks share no batch with renewals", async (client, server) => {
  await client.mutex("a", { lease: await client.lease({ ttlMs: 9000 }) }).acquire();
  await sleep(10_000);
  assert(server.calls.every(({ commands }) => commands.length === 1));
});

simulated("slow checks delay and end nothing", async (client, server) => {
  server.on("KGET", ["value", Buffer.from("me"), "lease", LEASE, "timestamp", 1n]);
  const lease = await client.lease({ ttlMs: 6000 });
  const held = [lease, await client.election("e", { ttlMs: 6000 }).campaign("me")];
  server.on("LOCKINFO", SILENCE);
  server.on("LOCK", null, 1);
  held.push(await client.mutex("a", { lease }).acquire(), await client.mutex("b", { ttlMs: 6000 }).acquire());
  server.calls = [];
  await sleep(61_000);
  assert(held.every(({ signal }) => !signal.aborted));
  const addresses = (name) => new Set(server.calls.filter(({ commands }) => commands[0][0] === name).map(({ connection }) => connection.address));
  assert.deepEqual([addresses("LEASE"), addresses("LOCKINFO")], [new Set(["first:1"]), new Set(["first:1", "second:1"])]);
  server.on("LOCKINFO", null);
  assert(await lostWithin(held[2], 5000));
});

simulated("a check borrows the reserved connection only at the limit", async (client, server) => {
  const hold = await client.mutex("a", { lease: await client.lease({ ttlMs: 9000 }) }).acquire();
  const reserved = server.calls.at(-1).connection;
  await sleep(20_000);
  assert(!server.calls.some(({ connection, commands }) => connection === reserved && commands[0][0] === "LOCKINFO"));
  server.on("LOCKINFO", null);
  const broken = server.script;
  server.script = (command) => (server.calls.at(-1).connection === reserved ? broken(command) : errorReply("ERR max number of clients reached"));
  assert(await lostWithin(hold, 5000));
  assert.match(hold.signal.reason.message, /no longer held/);
});

simulated("a leader that cannot publish steps down", async (client, server) => {
  for (const [key, write] of [[null, SILENCE], [errorReply("NOPERM no permission"), 1n]]) {
    server.script = () => undefined;
    const leadership = await client.election("e", { ttlMs: 6000 }).campaign("me");
    server.on("KGET", key);
    server.on("KSET", write);
    assert.deepEqual([await lostWithin(leadership, 6000), await lostWithin(leadership, 1100)], [false, true]);
  }
});

simulated("many holds share a connection", async (client, server) => {
  const holds = await acquireMany(client, 1000);
  await sleep(31_000);
  assert(holds.every(({ signal }) => !signal.aborted));
  assert.equal(renewalCalls(server), 6);
  assert([...server.connections].filter(({ closed }) => !closed).length <= 5);
});

simulated("connections are opened a few at a time", async (client, server) => {
  server.delayMs = 1000;
  const acquiring = acquireMany(client, 100, 600_000);
  await sleep(500);
  assert.equal(server.connections.size, 4);
  await acquiring;
});

simulated("a wait for a connection is no sign of a wrong address", async (client, server) => {
  server.delayMs = 1500;
  const acquiring = acquireMany(client, 300, 600_000);
  await sleep(11_000);
  server.on("PING", SILENCE, 4);
  await acquiring;
});

simulated("a blocked event loop does not count against the server", async (client, server) => {
  const calls = Array.from({ length: 20 }, () => client.set("k", "v"));
  server.pauseClient(20_000);
  await Promise.all(calls);
});

simulated("an unavailable partition costs only its own holds", async (client, server) => {
  const holds = (await acquireMany(client, 1000)).sort((a, b) => slotOf(a.name) - slotOf(b.name));
  const down = new Set();
  for (const [reply, unavailable] of [
    [SILENCE, holds.slice(500, 501)],
    [SILENCE, [...holds.slice(100, 250), ...holds.slice(610, 800)]],
    [errorReply("TRYAGAIN no leader"), holds.slice(900, 930)],
  ]) {
    unavailable.forEach(({ name }) => down.add(name));
    server.script = (command) => (down.has(command[1]) ? reply : undefined);
    await sleep(15_000);
    assert.deepEqual(new Set(holds.filter(({ signal }) => signal.aborted).map(({ name }) => name)), down);
  }
});

simulated("slow disks cost no hold", async (client, server) => {
  const holds = await acquireMany(client, 1000);
  server.script = ([name]) => {
    server.delayMs = name === "LOCKEXTEND" ? 4500 : 1;
    return name === "TIMESTAMP" ? errorReply("NOPERM no 'timestamp'") : undefined;
  };
  await sleep(60_000);
  assert(holds.every(({ signal }) => !signal.aborted));
});

simulated("servers without a majority get no more time", async (client, server) => {
  const [hold] = await acquireMany(client, 1);
  server.calls = [];
  server.script = ([name]) => (name !== "PING" && new Set(server.calls.map(({ connection }) => connection)).size <= 3 ? SILENCE : undefined);
  assert(!(await lostWithin(hold, 30_000)));
});

test("names are ordered as in the cluster", () => {
  const slots = ["123456789", "a{123456789}b", "{}123456789", "{123456789"].map(slotOf);
  assert.deepEqual(slots.map((slot) => slot === 0x31c3), [true, true, false, false]);
});

simulated("a stuck renewal does not delay a later one", async (client, server) => {
  server.on("LOCKEXTEND stuck", SILENCE);
  await client.mutex("stuck", { ttlMs: 36_000 }).acquire();
  assert(!(await lostWithin(await client.mutex("short", { ttlMs: 1000 }).acquire(), 40_000)));
});

simulated(
  "dead connections cost one attempt",
  async (client, server) => {
    for (const count of [1, 100]) {
      const holds = await acquireMany(client, count + 50);
      await releaseAll(holds.slice(count));
      server.dropConnections();
      server.calls = [];
      assert(!(await lostWithin(holds[0], 8000)));
      assert.equal(server.calls.filter(({ connection }) => server.silent.has(connection)).length, 1);
      assert.equal(renewalCalls(server), count === 1 ? 2 : 1);
      await releaseAll(holds);
    }
  },
  "balancer:1",
);

simulated("slices keep the place through silence", async (client, server) => {
  [null, SILENCE, null].forEach((reply) => server.on("LOCK", reply, 1));
  await client.mutex("a").acquire({ timeoutMs: 16_000 });
  const locks = server.received("LOCK");
  assert.equal(new Set(locks.map((lock) => lock[2])).size, 1);
  assert.deepEqual(locks[0].slice(4), ["WAIT", "3000", "KEEP"]);
  assert.deepEqual(locks.slice(1).map((lock) => Math.floor(lock[7] / 1000)), [3, 11, 14]);
  assert.deepEqual(locks.map((lock) => lock.at(-1) === "KEEP"), [true, true, true, false]);
});

simulated("a grant after a wait is renewed before its use", async (client, server) => {
  server.on("LOCK", null, 2);
  await client.mutex("a").acquire();
  assert.equal(server.calls.at(-1).commands[0][0], "LOCKEXTEND");
});

simulated("the error names the holder", async (client, server) => {
  server.on("LOCK", null);
  const holders = [{ owner: "app@host:1:ab", label: "app", token: TOKEN, ttlMs: 1500, lease: null }];
  await assert.rejects(client.mutex("a").acquire({ timeoutMs: 0 }), { message: /held by "app@host:1:ab"/, holders });
  server.on("LOCKINFO", errorReply("NOPERM no permission"));
  await assert.rejects(client.mutex("a").acquire({ timeoutMs: 0 }), { name: "LockHeldError", message: /held by another owner/ });
});

simulated("an interrupted wait closes its connection and releases", async (client, server) => {
  server.on("LOCK", SILENCE);
  const controller = new AbortController();
  for (const [options, interrupt, error] of [
    [{ signal: controller.signal }, () => sleep(100, controller.abort()), { name: "AbortError" }],
    [{}, () => client.close(), ClosedError],
  ]) {
    const candidate = assert.rejects(client.election("e").campaign("me", options), error);
    await sleep(1000);
    const campaign = server.calls.at(-1);
    const waiter = assert.rejects(acquireAs("lease", client, options), error);
    await sleep(1000);
    const wait = server.calls.at(-1);
    server.calls = [];
    await interrupt();
    assert(wait.connection.closed && campaign.connection.closed);
    assert.deepEqual(server.received("UNLOCK")[0], ["UNLOCK", "a", wait.commands[0][2], "LEASE", "42", "HOLDER", "0"]);
    assert.equal(server.received("LEASE REVOKE").length, 1);
    await Promise.all([candidate, waiter]);
    await sleep(20_000); // the repeated releases end
  }
});

simulated("waits that share a signal add one listener to it", async (client, server) => {
  server.on("LOCK", null);
  const { signal } = new AbortController();
  const waits = Promise.allSettled(Array.from({ length: 20 }, () => client.mutex("a").acquire({ signal, timeoutMs: 2000 })));
  await sleep(1000);
  assert.equal(getEventListeners(signal, "abort").length, 1);
  await waits;
  assert.equal(getEventListeners(signal, "abort").length, 0);
});

simulated("a release is repeated while a grant can be late", async (client, server) => {
  server.on("LOCK", SILENCE);
  const controller = new AbortController();
  setTimeout(() => controller.abort(), 1000);
  await assert.rejects(client.mutex("a").acquire({ signal: controller.signal }));
  const aborted = performance.now();
  await sleep(60_000);
  const { at, commands } = server.calls.at(-1);
  assert(commands[0][0] === "UNLOCK" && at - aborted >= 6000 && at - aborted < 15_000);
});

simulated("an unanswered LOCK is given up", async (client, server) => {
  for (const failure of [SILENCE, errorReply("UNCERTAIN no quorum")]) {
    for (const [retry, firstOptions] of [[null, []], [TOKEN, ["TOKEN", "7"]]]) {
      server.calls = [];
      server.on("LOCK", retry);
      server.on("LOCK", failure, 1);
      server.on("UNLOCK", 1n, 2);
      const run = client.mutex("a").run(() => {}, { timeoutMs: 10_000 });
      await (retry === null ? assert.rejects(run, { name: "LockHeldError" }) : run);
      assert(server.calls.find(({ commands }) => commands[0][0] === "LOCK").connection.closed);
      assert.deepEqual(server.received("UNLOCK").map((command) => command.slice(3)), [firstOptions, [], []]);
      await sleep(60_000);
    }
  }
});

simulated("a lost hold still gives up its unanswered LOCK", async (client, server) => {
  server.on("LOCK", SILENCE, 1);
  server.on("UNLOCK", 1n, 1); // the late grant
  server.on("UNLOCK", 0n, 1);
  await assert.rejects(client.mutex("a").run(() => {}), { name: "LostError" });
  assert.deepEqual(server.received("UNLOCK").map((command) => command.slice(3)), [["TOKEN", "7"], [], []]);
});

simulated("a write is repeated only if it changed nothing", async (client, server) => {
  for (const reply of [SILENCE, errorReply("UNCERTAIN no quorum")]) {
    server.on("KSET", reply, 1);
    await assert.rejects(client.set("k", "v"), UncertainError);
  }
  assert.equal(server.received("KSET").length, 2);
  server.on("KSET", errorReply("TRYAGAIN no leader"), 1);
  assert.equal(await client.set("k", "v"), 1n);
});

simulated("a write is not sent on a dead connection", async (client, server) => {
  await client.get("k");
  await sleep(1000);
  server.dropConnections();
  assert.equal(await client.set("k", "v"), 1n);
});

simulated("a refusal leaves an earlier attempt uncertain", async (client, server) => {
  server.on("SEQNEXT", errorReply("NOPERM no permission"));
  server.on("SEQNEXT", SILENCE, 1);
  await assert.rejects(client.sequence("s").next(), UncertainError);
  assert.deepEqual(...server.received("SEQNEXT"));
});

simulated("a retry after the expiry of its key is uncertain", async (client, server) => {
  const call = (replies, pauseMs) => {
    server.script = ([name]) => {
      if (name !== "SEQNEXT") return undefined;
      if (replies.length === 1) server.suspendedMs += pauseMs;
      return replies.shift();
    };
    return client.sequence("s").next();
  };
  assert.equal(await call([errorReply("UNCERTAIN"), 5n], 609_000), 5n);
  assert.equal(await call([5n], 611_000), 5n);
  await assert.rejects(call([errorReply("UNCERTAIN"), 5n], 611_000), { name: "UncertainError", message: /may have a gap/ });
});

simulated("only a made-up key has an expiry", async (client, server) => {
  await client.sequence("s").next({ key: "own" });
  await client.sequence("s").next();
  assert.deepEqual(server.received("SEQNEXT").map((sent) => sent.slice(4)), [[], ["PX", "610000"]]);
});

simulated("a long suspend shows before any timer has fired", async (client, server) => {
  const lease = await client.lease();
  const held = [await client.mutex("b", { lease }).acquire(), lease, await client.mutex("a").acquire()];
  server.suspendedMs += 14_000;
  assert(held.every(({ signal }) => signal.aborted));
});

simulated("a suspend counts against the TTL", async (client, server) => {
  for (const [suspendedMs, lostMs] of [[3_600_000, 250], [10_000, 4000]]) {
    server.script = () => undefined;
    const { signal } = await client.mutex("a").acquire();
    const sent = server.calls.at(-1).at;
    server.script = () => SILENCE;
    server.suspendedMs += suspendedMs;
    await once(signal, "abort");
    assert(Math.abs(performance.now() - sent - lostMs) <= 2);
  }
});

simulated("a hold outlasts short suspends and steps of the wall clock", async (client, server) => {
  const hold = await client.mutex("a").acquire();
  for (const steppedMs of [3_600_000, -3_600_000, 0]) {
    Object.assign(server, { steppedMs, suspendedMs: server.suspendedMs + 11_000 });
    assert(!(await lostWithin(hold, 1000)));
  }
  assert.equal(renewalCalls(server), 3);
});

simulated("requests and renewals fail over within a name", async (_, server) => {
  for (const reply of [SILENCE, errorReply("CLUSTERDOWN no majority")]) {
    const [holder, newcomer] = [new Client("all:1"), new Client("all:1")];
    server.failAt([], reply);
    const hold = await holder.mutex("a").acquire();
    server.failAt(["10.0.0.1", "10.0.0.2"], reply);
    await newcomer.set("k", "v");
    assert(!(await lostWithin(hold, 60_000)));
    await Promise.all([holder.close(), newcomer.close()]);
  }
});

simulated("a holder needs no name service", async (client, server) => {
  const hold = await client.mutex("a").acquire();
  server.lookupsHang = true;
  server.failAt(["10.0.0.1"], SILENCE);
  assert(!(await lostWithin(hold, 60_000)));
});

simulated(
  "a holder follows a changed name",
  async (client, server) => {
    const hold = await client.mutex("a").acquire();
    server.names.second = ["10.0.0.9"];
    server.failAt(["10.0.0.2"], SILENCE);
    assert(!(await lostWithin(hold, 60_000)));
  },
  "second:1",
);

simulated("a name without addresses is reported", async (client, server) => {
  server.lookupsHang = true;
  await assert.rejects(client.get("k"), { name: "UnavailableError", message: /the lookup of \w+ timed out/ });
});

simulated("an election grants its lease near its lock", async (client, server) => {
  await client.election("e", { ttlMs: 6000 }).run("me", () => {});
  assert.deepEqual(server.received("LEASE").map((command) => command.slice(1).join(" ")), ["GRANT 6000 NEAR e", "REVOKE 42 HOLDER 0"]);
});

simulated("run refuses a generator, whose body would run after the release", async (client, server) => {
  for (const work of [function* () {}, async function* () {}]) await assert.rejects(client.mutex("a").run(work), TypeError);
  assert.equal(server.received("UNLOCK").length, 2);
});

// The tests below check each timeout with the slowest healthy cluster, and with the fault that it detects.

const SLOWEST_WRITE_MS = 4500;
const SLOWEST_TRANSACTION_MS = 25_000;

/** Acquires the lock a with a "ttl", on a "lease" or in an "election". */
async function acquireAs(kind, client, options) {
  const ttlMs = 3_600_000;
  if (kind === "election") return client.election("a", { ttlMs }).campaign("me", options);
  return client.mutex("a", kind === "lease" ? { lease: await client.lease({ ttlMs }) } : {}).acquire(options);
}

async function takes(ms, work) {
  const began = performance.now();
  await work;
  const took = performance.now() - began;
  assert(Math.abs(took - ms) < 600, `it took ${took} ms instead of ${ms}`);
}

for (const [kind, command, timeoutMs, delayMs, requests] of [
  ["ttl", "LOCK a", 100_000, 3000 + SLOWEST_WRITE_MS, 1],
  ["ttl", "LOCK a", 1000, 1000 + SLOWEST_WRITE_MS, 1],
  ["ttl", "LOCK a", 0, SLOWEST_WRITE_MS, 1],
  ["ttl", "UNLOCK a", 0, SLOWEST_WRITE_MS, 1],
  ["ttl", "KSET k", 0, SLOWEST_TRANSACTION_MS, 1],
  ["lease", "LOCK a", 100_000, 3000 + SLOWEST_TRANSACTION_MS, 1],
  ["lease", "LOCK a", 1000, 1000 + SLOWEST_TRANSACTION_MS, 1],
  ["lease", "LOCK a", 0, SLOWEST_TRANSACTION_MS, 1],
  ["lease", "UNLOCK a", 0, SLOWEST_TRANSACTION_MS, 1],
  ["election", "LOCK a", 100_000, 3000 + SLOWEST_WRITE_MS, 1],
  ["election", "LEASE REVOKE", 0, SLOWEST_TRANSACTION_MS, 1],
  // Only an overdue reply reveals these transactions.
  ["election", "LOCK a", 100_000, 3000 + SLOWEST_TRANSACTION_MS, 2],
  ["election", "KSET a", 0, SLOWEST_TRANSACTION_MS, 2],
  ["ttl", "LOCK a", 0, SLOWEST_TRANSACTION_MS, 2],
  ["ttl", "KGET k", 0, SLOWEST_TRANSACTION_MS, 2],
]) {
  simulated(`${command} may take ${delayMs} ms (${kind}, wait of ${timeoutMs} ms)`, async (client, server) => {
    server.delaysMs = { [command]: delayMs };
    const hold = await acquireAs(kind, client, { timeoutMs });
    server.on("KGET a", PUBLISHED);
    await hold.set("k", "v");
    await client.get("k");
    await hold.release();
    await sleep(20_000);
    assert.equal(server.received(command).length, requests);
  });
}

simulated("holds outlast slow writes", async (client, server) => {
  server.delayMs = SLOWEST_WRITE_MS;
  server.delaysMs = { PING: 1, TIMESTAMP: 1 };
  server.on("KGET", PUBLISHED);
  server.on("KGET", null, 1);
  await client.mutex("b").run(() => client.election("a").run("me", () => sleep(60_000)));
});

simulated("only a wait on a lease keeps the long slack", async (client, server) => {
  for (const [kind, seconds] of Object.entries({ ttl: 8 + 3 + 8, election: 8 + 3 + 33, lease: 33 + 3 + 33 })) {
    for (const reply of [SILENCE, null, SILENCE]) server.on("LOCK", reply, 1);
    await takes(seconds * 1000, acquireAs(kind, client).then((hold) => hold.release()));
  }
});

simulated("a write leaves a silent server", async (client, server) => {
  for (const [ping, ms] of [[1n, 30_000], [errorReply("ERR max number of clients reached"), 30_000], [SILENCE, 6000]]) {
    server.on("PING", 1n);
    await client.get("opens a connection");
    server.dropConnections();
    server.on("PING", ping);
    await takes(ms, assert.rejects(client.set("k", "v"), UncertainError));
  }
});

simulated("a release leaves a silent server", async (client, server) => {
  for (const [kind, frozen, idleMs, ms] of [
    ["ttl", false, 1000, 1000],
    ["ttl", false, 0, 6000],
    ["election", false, 0, 30_000],
    ["lease", true, 1000, 2000],
    ["lease", true, 0, 6000 + 2000],
  ]) {
    server.on("PING", 1n);
    const hold = await acquireAs(kind, client);
    await sleep(idleMs);
    server.dropConnections();
    server.on("PING", frozen ? SILENCE : 1n);
    await takes(ms, frozen ? assert.rejects(hold.release()) : hold.release());
  }
});

for (const kind of ["lease", "election"]) {
  simulated(`an aborted wait leaves a slow release (${kind})`, async (client, server) => {
    server.delaysMs = { "LOCK a": 3000, "UNLOCK a": SLOWEST_TRANSACTION_MS, "LEASE REVOKE": SLOWEST_TRANSACTION_MS };
    const controller = new AbortController();
    setTimeout(() => controller.abort(), 1000);
    await takes(1000 + 2000, assert.rejects(acquireAs(kind, client, { signal: controller.signal }), { name: "AbortError" }));
    await sleep(20_000);
    assert.equal(server.received("UNLOCK").length + server.received("LEASE REVOKE").length, 1);
  });
}

simulated("close ends a slow release", async (client, server) => {
  server.delaysMs = { "UNLOCK a": SLOWEST_TRANSACTION_MS };
  const before = await acquireAs("lease", client);
  const after = await acquireAs("lease", client);
  setTimeout(() => client.close(), 5000);
  await takes(5000, assert.rejects(before.release(), UncertainError));
  await takes(2000, assert.rejects(after.release(), UncertainError));
});

const WHOLE_TRANSACTION = "BEGIN KSET KSET COMMIT";

/**
 * @param {import("../src/index.js").Transaction} tx
 * @returns {Promise<string>}
 */
async function ignoreErrors(tx) {
  await Promise.allSettled([tx.set("a", 1), tx.set("b", 1)]);
  return "result";
}

/**
 * @param {{calls: {commands: string[][]}[]}} server
 * @returns {string} the names of the commands since the last call, without PING
 */
function drain(server) {
  const names = server.calls.splice(0).map(({ commands }) => commands[0][0]);
  return names.filter((name) => name !== "PING").join(" ");
}

simulated("an aborted transaction is repeated from its start", async (client, server) => {
  server.on("TXNSTATUS", ["aborted", null]);
  for (const [command, reply, first, moves] of [
    ["BEGIN", SILENCE, "BEGIN", true],
    ["KSET", errorReply("CONFLICT any cause"), "BEGIN KSET ROLLBACK", false],
    ["KSET", errorReply("UNCERTAIN"), "BEGIN KSET", true],
    ["KSET", errorReply("TRYAGAIN"), "BEGIN KSET", true],
    ["COMMIT", errorReply("CONFLICT"), WHOLE_TRANSACTION, false],
    ["COMMIT", errorReply("CLUSTERDOWN"), WHOLE_TRANSACTION, true],
    ["COMMIT", errorReply("UNCERTAIN"), `${WHOLE_TRANSACTION} TXNSTATUS`, true],
  ]) {
    server.on(command, reply, 1);
    assert.equal(await client.transaction(ignoreErrors, { pessimistic: true, timeoutMs: 40_000 }), "result");
    assert.deepEqual(server.received("BEGIN")[1], ["BEGIN", "PESSIMISTIC", "TIMEOUT", "40000"]);
    assert.equal(server.calls[0].connection.address !== server.calls.at(-1).connection.address, moves);
    assert.equal(drain(server), `${first} ${WHOLE_TRANSACTION}`);
  }
});

simulated("an uncertain commit is not repeated", async (client, server) => {
  server.on("COMMIT", errorReply("UNCERTAIN"));
  server.on("TXNSTATUS 1", ["committed", 2n]);
  server.on("TXNSTATUS 1", ["pending", null], 250); // for longer than the client's timeout
  assert.equal(await client.transaction(ignoreErrors), "result");
  for (const status of [["pending", null], ["unknown", null], errorReply("NOPERM"), errorReply("CLUSTERDOWN")]) {
    server.on("TXNSTATUS", status);
    await assert.rejects(client.transaction(ignoreErrors), /UncertainError.*ask TXNSTATUS 1/);
  }
  assert.equal(server.received("BEGIN").length, 5);
});

simulated("conflicts end at the timeout", async (client, server) => {
  server.on("COMMIT", errorReply("CONFLICT"));
  for (const timeoutMs of [undefined, 3000]) {
    const began = performance.now();
    await assert.rejects(client.transaction(ignoreErrors, { timeoutMs }), /ConflictError/);
    assert(Math.abs(performance.now() - began - (timeoutMs ?? 10_000)) < 100);
  }
});

simulated("an ignored error rolls a transaction back", async (client, server) => {
  for (const [name, reply] of Object.entries({ ServerError: errorReply("WRONGTYPE"), ConditionError: null })) {
    server.on("KSET a", reply);
    await assert.rejects(client.transaction(ignoreErrors), { name });
    assert.equal(drain(server), "BEGIN KSET ROLLBACK");
  }
  await assert.rejects((await client.transaction((tx) => tx)).set("b", 1), /has ended/);
});

simulated("a connection that may be in a transaction is closed", async (client, server) => {
  server.on("COMMIT", errorReply("NOPERM"));
  server.on("ROLLBACK", errorReply("NOPERM"));
  for (const [work, error, sent] of [
    [ignoreErrors, /NOPERM/, WHOLE_TRANSACTION],
    [(tx) => tx.call("commit"), RangeError, "BEGIN ROLLBACK"],
    [function* () {}, /generator/, "BEGIN ROLLBACK"],
    [(tx) => void ignoreErrors(tx), /await them all/, "BEGIN KSET"],
  ]) {
    await assert.rejects(client.transaction(work), error);
    assert(server.calls.at(-1).connection.closed);
    assert.equal(drain(server), sent);
  }
});

simulated("an aborted signal makes a transaction uncertain only during the commit", async (client, server) => {
  for (const [command, name] of Object.entries({ KSET: "AbortError", COMMIT: "UncertainError" })) {
    server.on(command, SILENCE, 1);
    const controller = new AbortController();
    setTimeout(() => controller.abort(), 1000);
    await assert.rejects(client.transaction(ignoreErrors, { signal: controller.signal }), { name });
    assert(server.calls.at(-1).connection.closed);
    assert(drain(server).endsWith(command));
  }
});

const FAST_HELLO = ["usual-reply-ms", 40n, "longest-reply-ms", 6000n];
const SLOW_HELLO = ["usual-reply-ms", 36_000n, "longest-reply-ms", 77_000n];
/** The timeouts of this server are long. */
const PATIENT_HELLO = ["usual-reply-ms", 40n, "longest-reply-ms", 26_000n];

/** Makes a "write" or a "transaction", or acquires and releases a lock as acquireAs does. */
async function perform(kind, client, timeoutMs) {
  if (kind === "write") await client.set("a", 1);
  else if (kind === "transaction") await client.transaction((tx) => tx.set("a", 1), { timeoutMs, totalTimeoutMs: 30_000 });
  else await (await acquireAs(kind, client, { timeoutMs })).release();
}

simulated("a silent connection costs seconds on a fast cluster", async (client, server) => {
  server.on("HELLO", FAST_HELLO);
  for (const [kind, command, timeoutMs, wantMs] of [
    ["write", "KSET", undefined, 6000],
    ["ttl", "LOCK", undefined, 8000],
    ["ttl", "UNLOCK", 0, 1000],
    ["lease", "LOCK", 0, 6000],
    ["lease", "LOCK", 1000, 4000],
    ["lease", "UNLOCK", 0, 1000],
    ["election", "LOCK", undefined, 8000],
    ["election", "LEASE REVOKE", undefined, 1000],
    ["transaction", "KSET", 5000, 6000],
    ["transaction", "KSET", 20_000, 21_000],
  ]) {
    server.on(command, SILENCE, 1);
    await sleep(1000 - (Date.now() % 1000)); // a slice that begins on the grid has its full length
    const began = performance.now();
    const call = perform(kind, client, timeoutMs);
    await (kind === "write" ? assert.rejects(call, UncertainError) : call);
    const tookMs = performance.now() - began;
    assert(tookMs >= wantMs && tookMs < wantMs + 100, `${kind} without a reply to ${command} took ${tookMs} ms`);
    await sleep(20_000);
  }
});

simulated("estimates keep slow requests alive", async (client, server) => {
  for (const hello of [SLOW_HELLO, PATIENT_HELLO, errorReply("ERR max number of clients reached")]) {
    server.on("HELLO", hello);
    for (const [command, kind] of Object.entries({ "KSET a": "write", COMMIT: "transaction", "LOCK a": "lease", "UNLOCK a": "lease" })) {
      server.calls = [];
      server.delaysMs = { [command]: SLOWEST_TRANSACTION_MS };
      await perform(kind, client, 1000);
      assert.equal(server.received(command).length, kind === "lease" && hello === PATIENT_HELLO ? 2 : 1, command);
      await sleep(20_000);
    }
  }
});

simulated("silence counts from the last byte of a reply", async (client, server) => {
  server.on("HELLO", FAST_HELLO);
  for (const [delayMs, attempts] of [
    [15_000, 1],
    [17_000, 2],
  ]) {
    server.calls = [];
    server.delaysMs = { "KSET a": delayMs };
    const receive = () => {
      server.calls.find(({ commands }) => commands[0][0] === "KSET").connection.received = now();
      server.delaysMs = {};
    };
    for (const ms of [5000, 10_000]) setTimeout(receive, ms);
    await perform("transaction", client);
    assert.equal(server.received("KSET").length, attempts);
  }
});

simulated("a write outlasts a late slowdown", async (client, server) => {
  server.on("HELLO", SLOW_HELLO);
  server.on("HELLO", FAST_HELLO, 1);
  server.delaysMs = { "KSET a": SLOWEST_TRANSACTION_MS };
  await client.set("a", 1);
});

simulated("no estimate ends the transfer of a large value", async (client, server) => {
  server.on("HELLO", FAST_HELLO);
  server.delaysMs = { "KGET a": 20_000 };
  await client.get("a");
});

simulated("no estimate ends a slow upload", async (client, server) => {
  server.on("HELLO", FAST_HELLO);
  server.delaysMs = { "KSET a": 25_000 };
  await client.set("a", "x".repeat(500_000));
});

simulated("a release keeps its connection if new ones are slow", async (client, server) => {
  server.on("HELLO", FAST_HELLO);
  for (const checkMs of [1200, 60_000]) {
    server.calls = [];
    server.delaysMs = { "UNLOCK a": 5000, "HELLO 2": checkMs };
    await perform("ttl", client, 0);
    assert.equal(server.received("UNLOCK").length, 1);
  }
});

simulated("a repeated release may connect slowly", async (client, server) => {
  server.script = ([name]) => {
    if (name !== "HELLO") return undefined;
    server.delaysMs = { PING: 1500 };
    return FAST_HELLO;
  };
  server.delaysMs = { "UNLOCK a": 4500 };
  await perform("ttl", client, 0);
  assert.equal(server.received("UNLOCK").length, 2);
});

simulated("a repeated lock request passes a frozen server", async (client, server) => {
  server.on("HELLO", FAST_HELLO);
  server.on("LOCK", SILENCE, 1);
  const healthy = server.script;
  server.script = (command, { peer }) => (peer === "10.0.0.2" ? SILENCE : healthy(command));
  await perform("lease", client, 1000);
  assert.equal(server.received("LOCK").length, 2);
});

simulated("a late grant with a TTL is not requested again", async (client, server) => {
  server.on("HELLO", FAST_HELLO);
  server.delaysMs = { "LOCK a": 7900 };
  await perform("ttl", client, 3000);
  assert.equal(server.received("LOCK").length, 1);
});

simulated("an unanswered check does not end a slow grant", async (client, server) => {
  server.delaysMs = { "LOCK a": 7000, "HELLO 2": 60_000 };
  await perform("ttl", client, 3000);
  assert.equal(server.received("LOCK").length, 1);
});

simulated("timely replies need no estimate", async (client, server) => {
  server.on("LOCK", null, 3);
  await perform("lease", client);
  await sleep(20_000);
  assert.deepEqual(server.received("HELLO"), []);
});

simulated("only the default time of a transaction starts over", async (client, server) => {
  const limited = new Client("first:1", { timeoutMs: 10_000 });
  const work = (tx) => tx.set("a", 1);
  server.delaysMs = { "KSET a": 11_000 };
  for (const [caller, options, reply, attempts] of [
    [client, {}, "CLUSTERDOWN", 2],
    [client, {}, "CONFLICT", 1],
    [limited, {}, "CLUSTERDOWN", 1],
    [client, { timeoutMs: 5000 }, "CLUSTERDOWN", 1],
    [client, { totalTimeoutMs: 5000 }, "CLUSTERDOWN", 1],
    [client, { timeoutMs: 5000, totalTimeoutMs: 30_000 }, "CLUSTERDOWN", 3],
    [client, { timeoutMs: 60_000, totalTimeoutMs: 15_000 }, "CONFLICT", 2],
  ]) {
    server.calls = [];
    server.on("KSET", errorReply(reply));
    await assert.rejects(caller.transaction(work, options), { name: reply === "CONFLICT" ? "ConflictError" : "UnavailableError" });
    assert.equal(server.received("BEGIN").length, attempts, JSON.stringify(options));
  }
  await assert.rejects(client.transaction(work, { totalTimeoutMs: 0 }), RangeError);
  await limited.close();
});

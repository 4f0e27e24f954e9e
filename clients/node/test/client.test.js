// What is particular to Node.js. tests/conformance runs this against the server at KAHUNA_ADDR.
// The server at KAHUNA_TLS_PORT has the certificate in KAHUNA_CA, which is for localhost.

import assert from "node:assert/strict";
import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import { execFileSync } from "node:child_process";
import { randomInt, randomUUID } from "node:crypto";
import dns from "node:dns";
import { getEventListeners, once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { Client, ClosedError, ConditionError, LostError, UncertainError } from "kahuna-client";

const ADDR = process.env.KAHUNA_ADDR;
const LONG = { ttlMs: 3_600_000 }; // no renewal is due within a test
const PATIENCE_MS = 120_000;
const WATCHES_MAX = 100_000; // on one connection
const operator = new Redis(`redis://${ADDR}`);
const client = new Client(ADDR, { timeoutMs: PATIENCE_MS });
after(() => {
  operator.disconnect();
  client.close();
});

async function until(condition) {
  for (const deadline = performance.now() + PATIENCE_MS; !(await condition()); await sleep(20)) {
    assert(performance.now() < deadline, "timed out");
  }
}

const queued = (name) => until(async () => (await operator.call("LOCKQUEUE", name)).length > 0);

test("require loads the package", () => {
  assert.equal(createRequire(import.meta.url)("kahuna-client").Client, Client);
});

test("a loader that cannot require ES modules, such as that of Jest, gets CommonJS", async () => {
  const name = randomUUID();
  const program = `
    const client = new (require("kahuna-client").Client)("${ADDR}", { timeoutMs: ${PATIENCE_MS} });
    client.mutex("${name}", ${JSON.stringify(LONG)}).run((hold) => hold.set("${name}", "done")).then(() => client.close());`;
  execFileSync(process.execPath, ["--no-experimental-require-module", "--input-type=commonjs", "-e", program]);
  assert.equal((await client.get(name)).value, "done");
});

test("the labels of holders and waiters", async () => {
  const name = randomUUID();
  const lock = client.mutex(name, { ...LONG, label: "job @7" });
  const hold = await lock.acquire();
  const own = new Client(ADDR, { timeoutMs: PATIENCE_MS, label: "standby" });
  const waits = Promise.allSettled([own.mutex(name).acquire(), own.election(name, LONG).campaign("me")]);
  await until(async () => (await lock.waiters()).map(({ label }) => label).join() === "standby,standby");
  assert.deepEqual((await lock.holders()).map(({ label, token }) => [label, token]), [["job @7", hold.token]]);
  await Promise.all([own.close(), waits]);
});

test("only the adopter releases a lease", async () => {
  const name = randomUUID();
  const granted = await client.lease(LONG);
  await client.set(name, "up", { lease: granted });
  const adopted = await client.adopt(granted.id);
  assert.equal(adopted.ttlMs, LONG.ttlMs);
  await assert.rejects(granted[Symbol.asyncDispose](), LostError);
  assert.equal((await client.get(name)).value, "up");
  await adopted.release();
  await assert.rejects(client.adopt(granted.id), LostError);
});

test("run returns the result or the error of its work, and releases", async () => {
  const lock = client.mutex(randomUUID(), LONG);
  await assert.rejects(lock.run(() => Promise.reject(new SyntaxError())), SyntaxError);
  assert.equal(await lock.run((hold) => typeof hold.token, { timeoutMs: PATIENCE_MS }), "bigint");
});

test("run reports a loss", async () => {
  const name = randomUUID();
  await assert.rejects(client.mutex(name, LONG).run(() => operator.call("LOCKBREAK", name)), LostError);
  const work = async (hold) => {
    await operator.call("LOCKBREAK", name);
    await sleep(PATIENCE_MS, undefined, { signal: hold.signal });
  };
  await assert.rejects(client.mutex(name, { ttlMs: 6000 }).run(work), LostError);
});

test("fenced writes tell a loss from a failed condition", async () => {
  const name = randomUUID();
  const lock = client.mutex(name, LONG);
  await lock.run(async (hold) => {
    assert.equal(await hold.set(name, 7, { ifRevision: 0n }), 1n);
    await assert.rejects(hold.set(name, 8, { ifRevision: 0n }), ConditionError);
    assert.equal(await hold.delete(name, { ifRevision: 5n }), false);
  });
  for (const write of [(h) => h.set(name, 9), (h) => h.set(name, 9, { ifRevision: 1n }), (h) => h.delete(name)]) {
    const hold = await lock.acquire();
    await operator.call("LOCKBREAK", name);
    await assert.rejects(write(hold), LostError);
    assert(hold.signal.aborted);
  }
  assert.deepEqual(await client.get(name), { key: name, value: "7", bytes: Buffer.from("7"), revision: 1n });
});

test("an aborted call throws the reason, and leaves no listener", async () => {
  const name = randomUUID();
  const controller = new AbortController();
  const { signal } = controller;
  const hold = await client.election(name, LONG).campaign("first", { signal });
  assert.deepEqual(getEventListeners(signal, "abort"), []);
  const calls = Promise.allSettled([client.election(name, LONG).campaign("second", { signal }), client.watch(`${name}/`, { signal }).next()]);
  await queued(name);
  controller.abort("enough");
  assert.deepEqual((await calls).map((call) => call.reason), ["enough", "enough"]);
  assert(!hold.signal.aborted);
  await assert.rejects(client.set(name, "never sent", { signal }), (reason) => reason === "enough");
});

test("a write that is aborted after it was sent is uncertain, and a wrong address ends a wait", async () => {
  const controller = new AbortController();
  const server = createServer((socket) => {
    socket.on("error", () => {});
    socket.on("data", (data) => (data.includes("PING") ? socket.write("+PONG\r\n") : controller.abort()));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const mute = new Client(`127.0.0.1:${server.address().port}`, { timeoutMs: 100 });
  await assert.rejects(mute.set("key", "value", { signal: controller.signal }), UncertainError);
  await once(server.close(), "close");
  await assert.rejects(mute.mutex("lock").acquire(), { name: "UnavailableError", message: /nothing was changed/ });
  mute.close();
});

test("close ends waits and holds", async () => {
  const name = randomUUID();
  const own = new Client(ADDR, { timeoutMs: PATIENCE_MS });
  const hold = await own.mutex(name, LONG).acquire();
  const wait = assert.rejects(own.mutex(name).acquire(), ClosedError);
  await queued(name);
  own.close();
  await wait;
  assert(hold.signal.reason instanceof ClosedError);
});

test("the settings of an existing client and of a URL", async () => {
  const url = `redis://${ADDR}/2`;
  const existing = new Redis(url);
  const bytes = Buffer.alloc(1 << 20, Buffer.from([0, 255, 13, 10]));
  for (const address of [url, existing]) {
    const name = randomUUID();
    const own = new Client(address, { timeoutMs: PATIENCE_MS });
    await own.set(name, bytes);
    assert(bytes.equals((await own.get(name)).bytes) && bytes.equals(await existing.getBuffer(name)));
    own.close();
  }
  existing.disconnect();
});

async function timestampAt(address, options) {
  const own = new Client(address, { timeoutMs: PATIENCE_MS, ...options });
  return own.timestamp().finally(() => own.close());
}

test("a name whose first address is frozen needs one lookup", { skip: process.platform !== "linux" }, async (t) => {
  const [host, port] = ADDR.split(":");
  const frozen = createServer((socket) => socket.on("error", () => {}).resume());
  await once(frozen.listen(port, `127.${randomInt(1, 255)}.${randomInt(255)}.4`), "listening");
  t.after(() => frozen.close());
  const { mock } = t.mock.method(dns, "lookup", () => {}); // as if the thread pool were full
  mock.mockImplementationOnce((_, __, done) => done(null, [{ address: frozen.address().address }, { address: host }]));
  assert((await timestampAt(`localhost:${port}`)) > 0n);
});

test("the certificate must be for the host", async () => {
  const { KAHUNA_TLS_PORT: port, KAHUNA_CA: ca } = process.env;
  const tls = { ca: readFileSync(ca) };
  assert((await timestampAt(`localhost:${port}`, { tls })) > 0n);
  await assert.rejects(timestampAt(`127.0.0.1:${port}`, { tls, timeoutMs: 10 }), { name: "UnavailableError" });
  await assert.rejects(timestampAt(`rediss://localhost:${port}`, { timeoutMs: 10 }), { name: "UnavailableError" });
});

test("each connection gets the current password", async (t) => {
  const username = randomUUID();
  let password = "old";
  await operator.call("ACL", "SETUSER", username, "on", ">old", "+@all");
  const own = new Client(ADDR, { timeoutMs: PATIENCE_MS, username, password: async () => password });
  t.after(() => own.close());
  const first = await own.timestamp();
  await operator.call("ACL", "SETUSER", username, "<old", ">new");
  password = "new";
  await operator.call("CLIENT", "KILL", "USER", username);
  assert((await own.timestamp()) > first);
  for (const broken of [() => Promise.reject(new Error()), () => null]) {
    await assert.rejects(timestampAt(ADDR, { password: broken, timeoutMs: 10 }), { name: "UnavailableError", message: /the password function/ });
  }
});

test("invalid arguments", async () => {
  for (const address of ["localhost", "a:1,b:2", {}]) assert.throws(() => new Client(address), TypeError);
  assert.throws(() => new Client([]), RangeError);
  assert.throws(() => new Client(ADDR, { pasword: "x" }), /the option pasword is unknown/);
  assert.throws(() => client.mutex("x", { label: "" }), RangeError);
  assert.throws(() => new Client(ADDR, { keyPrefix: "app:" }), /keyPrefix/);
  assert.throws(() => client.mutex("x", { ttlMs: 15 }), RangeError);
  assert.throws(() => client.semaphore("x", 0), RangeError);
  await assert.rejects(client.mutex("x").acquire({ timeoutMs: -1 }), RangeError);
  await assert.rejects(client.mutex("x").acquire({ timeout: 1 }), /the option timeout is unknown/);
  await assert.rejects(client.set("x", "v", { ifheld: {} }), /the option ifheld is unknown/);
  await assert.rejects(client.sequence("x").next("order-77"), TypeError);
  for (const value of [undefined, {}, 2 ** 53, NaN]) await assert.rejects(client.set("x", value), TypeError);
});

test("watch options", async () => {
  const name = randomUUID();
  const since = await client.timestamp();
  await client.set(`${name}/other`, "x");
  await client.set(name, "old");
  await client.set(name, "new");
  await client.delete(name);
  const changes = async (options) => {
    const all = [];
    for await (const commit of client.watch(name, { since, exact: true, ...options })) {
      if (all.push(...commit.changes.map((c) => `${c.value} ${c.deleted} ${c.event} ${c.previous}`)) === 3) return all;
    }
  };
  assert.deepEqual(await changes({ keysOnly: true }), ["null false null null", "null false null null", "null true null null"]);
  assert.deepEqual(await changes({ meta: true }), ["old false set null", "new false set old", "null true delete new"]);
});

test("many watches share a connection and add no listener, outside their callers' context", async (t) => {
  const name = randomUUID();
  const storage = new AsyncLocalStorage();
  const contexts = []; // one for each connection
  const { connect } = Redis.prototype;
  t.mock.method(Redis.prototype, "connect", function () {
    if (this.options.username === name) contexts.push(storage.getStore());
    return connect.call(this);
  });
  await operator.call("ACL", "SETUSER", name, "on", ">secret", "~*", "+kchanges");
  const own = new Client(ADDR, { timeoutMs: PATIENCE_MS, username: name, password: "secret" });
  t.after(() => own.close());
  t.after(() => storage.disable());
  const { signal } = new AbortController();
  const since = await client.timestamp();
  const watches = Array.from({ length: 1000 }, () => own.watch(name, { since, signal }));
  for (const value of ["before", "after"]) {
    const pages = Promise.all(watches.map((watch) => storage.run("caller", () => watch.next())));
    assert.deepEqual(getEventListeners(signal, "abort"), []);
    await operator.call("CLIENT", "KILL", "USER", name);
    await client.set(name, value);
    assert((await pages).every((page) => page.value.changes[0].value === value));
  }
  assert(contexts.length > 0 && contexts.length < 20 && !contexts.includes("caller"), String(contexts));
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

// This test costs the server many seconds, so it runs with only one version of ioredis.
const isIoredis5 = createRequire(import.meta.url)("ioredis/package.json").version.startsWith("5.");

test("watches work beyond the server's limit for one connection", { skip: isIoredis5 }, async (t) => {
  const name = randomUUID();
  const own = new Client(ADDR, { timeoutMs: PATIENCE_MS, connectionName: name });
  t.after(() => own.close());
  const has = async (count) => (await operator.client("LIST")).split("\n").some((line) => line.includes(name) && line.endsWith(` kwatch=${count}`));
  const since = await client.timestamp();
  for (let count = 1; count <= WATCHES_MAX; count++) {
    // The server visits all watchers of a key when one joins, so the watches have many keys.
    own.watch(`${name}/idle/${Math.floor(count / 500)}`, { since }).next().catch(() => {});
    if (count % 10_000 === 0) await until(() => has(count));
  }
  const watches = Array.from({ length: 3 }, () => own.watch(`${name}/busy`, { since }));
  for (const value of ["first", "second"]) {
    const pages = Promise.all(watches.map((watch) => watch.next()));
    await until(() => has(watches.length));
    await client.set(`${name}/busy`, value);
    assert((await pages).every((page) => page.value.changes[0].value === value));
  }
  assert(await has(WATCHES_MAX));
});

test("an invalid watch ends alone", async () => {
  const name = randomUUID();
  const since = await client.timestamp();
  const valid = client.watch(name, { since }).next();
  await assert.rejects(client.watch(name, { since: 2n ** 63n - 1n }).next(), { name: "ServerError", message: /future/ });
  await assert.rejects(client.watch({}, { since }).next(), TypeError);
  await client.set(name, 1);
  assert.equal((await valid).value.changes[0].key, name);
});

test("waiting watches keep the process alive until they are aborted", () => {
  const program = `
    const client = new (require("kahuna-client").Client)("${ADDR}", { timeoutMs: ${PATIENCE_MS} });
    const signal = AbortSignal.timeout(500); // its timer does not keep the process alive
    const watch = () => client.watch("${randomUUID()}", { signal }).next().catch((error) => console.log(error.name));
    watch();
    watch();`;
  const output = execFileSync(process.execPath, ["--input-type=commonjs", "-e", program], { timeout: PATIENCE_MS });
  assert.equal(String(output), "TimeoutError\nTimeoutError\n");
});

test("the client connects and watches under fake timers", () => {
  const name = randomUUID();
  const program = `
    const client = new (require("kahuna-client").Client)("${ADDR}", { timeoutMs: ${PATIENCE_MS} });
    const { nextTick } = process;
    // As in Jest's sandbox, the modules of Node.js keep the real function.
    process.nextTick = (...args) => /\\bnode:/.test(new Error().stack.split("\\n")[2]) && nextTick(...args);
    client.timestamp().then(async (since) => {
      const watch = client.watch("${name}", { since });
      for (const value of "abc") {
        await client.set("${name}", value);
        console.log((await watch.next()).value.changes[0].value);
      }
      process.exit();
    });`;
  const output = execFileSync(process.execPath, ["--input-type=commonjs", "-e", program], { timeout: PATIENCE_MS });
  assert.equal(String(output), "a\nb\nc\n");
});

test("a host name needs no setImmediate", () => {
  const program = `
    globalThis.setImmediate = require("node:timers").setImmediate = () => {};
    const client = new (require("kahuna-client").Client)("localhost:${ADDR.split(":")[1]}", { timeoutMs: ${PATIENCE_MS} });
    client.timestamp().then((timestamp) => console.log(typeof timestamp)).then(() => process.exit());`;
  const output = execFileSync(process.execPath, ["--input-type=commonjs", "-e", program], { timeout: PATIENCE_MS });
  assert.equal(String(output), "bigint\n");
});

test("a connection to a host name reports an immediate error", () => {
  const program = `
    const client = new (require("kahuna-client").Client)("localhost:${ADDR.split(":")[1]}", { timeoutMs: 1 });
    require("node:dns").lookup = (name, options, done) => done(null, [{ address: "127.0.0.1" }]);
    console.log("opens the output");
    try {
      for (;;) require("node:fs").openSync("/dev/null");
    } catch {
      client.timestamp().catch((error) => console.log(error.message));
    }`;
  const limited = ["-c", 'ulimit -n 256 && exec "$@"', "sh", process.execPath, "--input-type=commonjs", "-e", program];
  assert.match(String(execFileSync("sh", limited, { timeout: PATIENCE_MS })), /connect EMFILE/);
});

test("the password function may need the context of a watch", async (t) => {
  const name = randomUUID();
  await operator.call("ACL", "SETUSER", name, "on", ">secret", "+@all", "~*");
  const since = await client.timestamp();
  await client.set(name, "value");
  const storage = new AsyncLocalStorage();
  for (const fallback of [undefined, "wrong"]) {
    const own = new Client(ADDR, { timeoutMs: PATIENCE_MS, username: name, password: () => storage.getStore() ?? fallback });
    t.after(() => own.close());
    const { value } = await storage.run("secret", () => own.watch(name, { since }).next());
    assert.equal(value.changes[0].value, "value");
  }
});

test("the password function may need the context of a watch's start", async (t) => {
  const storage = new AsyncLocalStorage();
  const seen = [];
  const own = new Client(ADDR, { password: () => void seen.push(storage.getStore()) });
  t.after(() => own.close());
  storage.run("caller", () => own.watch(randomUUID()).next().catch(() => {}));
  await until(() => seen.length > 0);
  assert.equal(seen[0], "caller");
});

test("sequence settings", async () => {
  const sequence = client.sequence(randomUUID());
  await sequence.create({ start: 10, step: -2, min: 0n, max: 10n });
  assert.deepEqual(await sequence.reserve(3), { first: 10n, last: 6n, step: -2n });
  await sequence.alter({ step: -5, cycle: true });
  for (const [key, want] of [["a", 1n], ["a", 1n], ["b", 10n]]) assert.equal(await sequence.next({ key }), want);
});

test("a fenced transaction ends with its hold", async () => {
  const name = randomUUID();
  await client.set(name, 1);
  for (const write of [(tx, ifHeld) => tx.set(name, 5, { ifHeld }), (tx, ifHeld) => tx.delete(name, { ifHeld })]) {
    const hold = await client.mutex(name, LONG).acquire();
    const work = async (tx) => {
      assert.equal(await tx.delete(`${name}/absent`), false);
      await tx.call("INCR", name);
      await write(tx, hold);
      await operator.call("LOCKBREAK", name);
    };
    await assert.rejects(client.transaction(work), ConditionError);
    await assert.rejects(client.transaction((tx) => tx.delete(`${name}/absent`, { ifHeld: hold })), ConditionError);
    assert.equal((await client.get(name)).value, "1");
  }
});

test("ioredis does not transform the replies in a transaction", async () => {
  const name = randomUUID();
  const replies = await client.transaction((tx) => Promise.all([tx.call("hset", name, "f", 1), tx.call("hgetall", name), tx.get(name, { at: tx.start })]));
  assert.deepEqual(replies, [1n, [Buffer.from("f"), Buffer.from("1")], null]);
});

test("an asserted transaction ends with its hold", async () => {
  const name = randomUUID();
  const hold = await client.mutex(name, LONG).acquire();
  const work = (...meanwhile) =>
    client.transaction(async (tx) => {
      await tx.call("ZINCRBY", name, 1.5, "m");
      await tx.assertHeld(hold).catch(() => {});
      await operator.call(...meanwhile);
    });
  assert.equal(await client.transaction((tx) => tx.delete(name, { ifHeld: hold })), false);
  await work("PING");
  await assert.rejects(work("LOCKBREAK", name), LostError);
  await assert.rejects(work("PING"), LostError);
  assert.equal(await client.transaction((tx) => tx.call("ZCOUNT", name, -Infinity, 1.5)), 1n);
});

test("the library's name", async (t) => {
  for (const [options, name] of [
    [{}, "ioredis(kahuna)"],
    [{ clientInfoTag: "shop" }, "ioredis(shop)"],
    [{ clientInfoTag: "the server refuses spaces" }, ""],
    [{ disableClientInfo: true }, ""],
  ]) {
    const connectionName = randomUUID();
    const named = new Client(ADDR, { timeoutMs: PATIENCE_MS, connectionName, ...options });
    t.after(() => named.close());
    assert.equal(await named.set(connectionName, 1), 1n);
    const entry = (await operator.client("LIST")).split("\n").find((line) => line.includes(connectionName));
    assert.equal(/lib-name=(\S*)/.exec(entry)[1], name);
  }
});

/** Returns two keys, and functions that use the one called stock. */
function shop() {
  const other = randomUUID();
  const stock = `${other}é`;
  const take = () => client.set(stock, 8);
  // Each attempt begins with the next helper. All but the last then use the stock, and conflict on another key.
  const contend = async (helpers, [verb, ...options] = ["GET"]) => {
    const work = async (tx) => {
      await helpers.shift()();
      if (helpers.length === 0) return;
      await tx.call("INCR", `${other}/turn`);
      await operator.set(`${other}/turn`, 0);
      await tx.call(verb, stock, ...options);
    };
    await client.transaction(work, { timeoutMs: PATIENCE_MS });
    assert.deepEqual(helpers, []);
  };
  return { other, stock, take, contend };
}

const nested = (...command) => () => client.transaction((tx) => tx.call(...command));
const refused = (helper) => () => assert.rejects(helper(), { name: "TypeError", message: /that write remains/ });

test("a function writes once outside its transaction", async () => {
  const { stock, take } = shop();
  for (const pessimistic of [false, true]) {
    const before = await client.set(stock, 9);
    const work = async (tx) => [await tx.call("INCR", stock), await take()];
    await assert.rejects(client.transaction(work, { pessimistic, timeoutMs: PATIENCE_MS }), RegExp(`used key "${stock}"`));
    assert.equal((await client.get(stock)).revision, before + 1n);
  }
  await client.transaction(async (tx) => [await tx.get(stock), await take(), await take()]);
});

test("a name stays barred", async () => {
  const { stock, take, contend } = shop();
  for (const helper of [
    take,
    async () => client.set(stock, 3, { ifRevision: (await client.get(stock)).revision }),
    () => new Promise((resolve) => setTimeout(() => resolve(take()))),
    () => client.transaction(take),
    nested("decr", Buffer.from(stock)),
    nested("SET", stock, "NX"),
  ]) {
    await contend([helper, refused(helper)]);
    await contend([helper, () => {}, refused(take)]);
  }
  for (const helper of [() => client.sequence(stock).next(), nested("SEQNEXT", stock)]) await contend([helper, refused(helper)], ["SEQNEXT"]);
});

test("a deletion bars nothing but is refused", async () => {
  const { stock, take, contend } = shop();
  for (const remove of [() => client.delete(stock), nested("DEL", stock)]) {
    await contend([remove, remove, take]);
    await contend([take, refused(remove)]);
    assert.notEqual(await client.get(stock), null);
  }
});

test("a nested transaction counts only if it commits", async () => {
  const { other, stock, take, contend } = shop();
  const write = async (tx) => [await tx.set(other, 1), await tx.set(stock, 1).catch(() => {})];
  const rollBack = () => assert.rejects(client.transaction((tx) => write(tx).then(() => Promise.reject(new SyntaxError()))), SyntaxError);
  await contend([rollBack, take]);
  await contend([take, refused(() => client.transaction(write))]);
  assert.equal(await client.get(other), null);
});

test("a pop counts unless it finds nothing", async () => {
  const { other, stock, contend } = shop();
  const pop = nested("ZPOPMIN", stock);
  await operator.del(stock);
  await contend([pop, () => client.set(stock, 1)], ["EXISTS"]);

  await operator.del(stock);
  await operator.zadd(stock, 1, "a", 2, "b");
  const work = async (tx) => [await tx.call("ZCARD", stock), await pop(), await tx.set(other, 1)];
  await assert.rejects(client.transaction(work), /that write remains/);
  assert.equal(await operator.zcard(stock), 1);
});

test("a failed condition bars nothing", async () => {
  const { stock, take, contend } = shop();
  const fail = () => assert.rejects(client.set(stock, 0, { ifRevision: 1n << 40n }), ConditionError);
  const compare = ["SET", stock, 0, "IFEQ", "other"];
  await take();
  await contend([fail, nested(...compare), nested(...compare, "GET"), take]);
});

test("a creation or an allocation with a key may be repeated", async () => {
  const { stock, take, contend } = shop();
  for (const create of [() => client.set(stock, 1, { ifRevision: 0n }), nested("SET", stock, 1, "nx")]) {
    const recreate = () => operator.del(stock).then(create);
    await contend([recreate, take, recreate]);
  }
  const sequence = client.sequence(stock);
  for (const helper of [() => sequence.next({ key: "a" }), nested("SEQNEXT", stock, "idem", "b")]) {
    await contend([helper, () => sequence.next(), helper], ["SEQNEXT"]);
  }
});

test("other names and callers are free", async (t) => {
  const { other, stock, take, contend } = shop();
  const rival = new Client(ADDR, { timeoutMs: PATIENCE_MS });
  t.after(() => rival.close());
  for (const helper of [
    () => client.set(other, stock),
    () => client.sequence(stock).next(),
    () => rival.set(stock, 1),
    AsyncResource.bind(take), // as another request of the program would
    nested("GET", stock),
    nested("EVAL", "redis.call('DECR', KEYS[1])", 1, stock),
  ]) {
    await contend([helper, helper, take, helper]);
  }
});

test("a lock or an earlier version is no use", async () => {
  const { take, contend } = shop();
  for (const use of [["LOCKINFO"], ["KGET", "asof", await client.timestamp()], ["SEQNEXT"]]) await contend([take, take], use);
});

test("a context that outlives its attempt is outside", async () => {
  const { take, contend } = shop();
  let late;
  await contend([take, () => (late = AsyncResource.bind(take)), () => late()]);
});

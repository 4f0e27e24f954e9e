// The rules for watches. rules.test.js runs them.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { mock } from "node:test";
import { now } from "../src/clock.js";
import { UnavailableError } from "../src/index.js";
import { Pool } from "../src/pool.js";
import { Cursor } from "../src/watch.js";
import { WatchMux } from "../src/watchmux.js";
import { errorReply, SILENCE, simulated, sleep } from "./simulation.js";

/** A number would round this position. */
const LARGE = 2n ** 62n + 1n;
const page = (timestamp) => [[timestamp, Buffer.from("key"), 1n, Buffer.from("value")]];
const added = (server) => server.received("KWATCH ADD").map(([, , , prefix, , since]) => `${prefix}@${since}`);
const open = (server) => [...server.connections].filter(({ closed }) => !closed);

/** Returns the timestamp of a watch's first commit, or its error. */
function first(client, prefix, options = { since: 5n }) {
  return client.watch(prefix, options).next().then(({ value }) => value.timestamp, (error) => error);
}

simulated("idle watches share one timestamp, one connection and one READ per slice", async (client, server) => {
  for (let i = 0; i < 5000; i++) first(client, `p${i}`, {});
  await sleep(100);
  assert.equal(server.received("TIMESTAMP").length, 1);
  assert.equal(added(server).length, 5000);
  server.calls = [];
  await sleep(60_000);
  assert.equal(server.calls.flatMap(({ commands }) => commands).length, 20);
  assert.equal(server.connections.size, 1);
});

simulated("a watch does not start at a timestamp that was requested earlier", async (client, server) => {
  server.delaysMs.TIMESTAMP = 100;
  const controller = new AbortController();
  first(client, "aborted", { signal: controller.signal });
  first(client, "a", {});
  await sleep(50);
  controller.abort();
  server.on("TIMESTAMP", 9n);
  first(client, "b", {});
  await sleep(200);
  assert.deepEqual(added(server), ["a@1", "b@9"]);
});

simulated("watches get their own start while queueMicrotask is replaced", async (client, server) => {
  await client.get("opens a connection");
  const fake = mock.method(globalThis, "queueMicrotask", () => {});
  try {
    first(client, "a", {});
    await sleep(50);
    server.on("TIMESTAMP", 9n);
    first(client, "b", {});
    await sleep(50);
  } finally {
    fake.mock.restore();
  }
  assert.deepEqual(added(server), ["a@1", "b@9"]);
});

simulated("a stalled consumer has no request, and its connection returns to the pool", async (client, server) => {
  const watch = client.watch("a", { since: 5n });
  for (const position of [LARGE, LARGE + 2n]) {
    const next = watch.next();
    await sleep(10);
    server.emit("a", position, page(position));
    assert.equal((await next).value.timestamp, position);
    await sleep(10_000);
    await client.get("key");
  }
  assert.deepEqual(added(server), ["a@5", `a@${LARGE}`]);
  assert.deepEqual(server.received("KWATCH").map(([, verb]) => verb), ["OPEN", "ADD", "READ", "CANCEL", "ADD", "READ", "CANCEL"]);
  assert.equal(server.connections.size, 1);
});

/** Returns a watch of "a" that has just yielded the commit at 6, while another watch waits. */
async function busyWatch(client, server) {
  first(client, "other");
  const watch = client.watch("a", { since: 5n });
  const next = watch.next();
  await sleep(100);
  server.emit("a", 6n, page(6n));
  await next;
  await sleep(1);
  return watch;
}

/** Gives the watch of "a" an event, and waits for the next READ. */
async function emitAndSettle(server, ...event) {
  server.emit("a", ...event);
  await sleep(2);
}

for (const others of [[], ["b"]]) {
  simulated(`a delivery beside ${others.length} other watches takes one READ`, async (client, server) => {
    others.forEach((prefix) => first(client, prefix));
    const watch = client.watch("a", { since: 5n });
    for (let position = 6n; position < 10n; position++) {
      server.calls = [];
      const next = watch.next();
      await sleep(1000);
      server.emit("a", position, page(position));
      assert.equal((await next).value.timestamp, position);
      await sleep(4);
    }
    assert.equal(server.received("KWATCH").map(([, verb]) => verb).join(), "READ");
  });
}

simulated("a stalled consumer uses up its credit", async (client, server) => {
  const watch = await busyWatch(client, server);
  for (const position of [7n, 8n, 9n]) await emitAndSettle(server, position, page(position));
  assert.equal(server.received("KWATCH CANCEL").length, 1);
  for (const position of [7n, 8n]) assert.equal((await watch.next()).value.timestamp, position);
  watch.next().catch(() => {});
  await sleep(10);
  assert.deepEqual(added(server), ["other@5", "a@5", "a@8"]);
});

for (const [absence, leave] of [["has left", (watch) => watch.return()], ["is busy", () => sleep(5)]]) {
  simulated(`the next batch cancels the watch of a consumer that ${absence}`, async (client, server) => {
    await leave(await busyWatch(client, server));
    await sleep(2);
    assert.deepEqual(server.received("KWATCH CANCEL"), []);
    await emitAndSettle(server, 7n);
    assert.deepEqual(server.received("KWATCH CANCEL"), [["KWATCH", "CANCEL", server.tags.get("a")]]);
  });
}

for (const failing of ["watch", "connection"]) {
  simulated(`a page precedes the failure of its ${failing} while the consumer is busy`, async (client, server) => {
    const watch = await busyWatch(client, server);
    if (failing === "connection") server.on("KWATCH READ", errorReply("TRYAGAIN"), 1);
    await emitAndSettle(server, 7n, page(7n));
    if (failing === "watch") await emitAndSettle(server, 7n, [], "TRYAGAIN");
    assert.equal((await watch.next()).value.timestamp, 7n);
    watch.next().catch(() => {});
    await sleep(100);
    assert.deepEqual(added(server).filter((add) => add.startsWith("a@")), ["a@5", "a@7"]);
  });
}

simulated("OPEN gets the time of a PING", async (client, server) => {
  server.delaysMs["KWATCH OPEN"] = 2010;
  first(client, "a");
  await sleep(100);
  server.delaysMs["KWATCH OPEN"] = 1990;
  await sleep(4100);
  assert.deepEqual(added(server), ["a@5"]);
  assert.equal(server.calls.at(-1).connection.address, "second:1");
});

simulated("watches leave each silent connection within 6 s, and resume at their positions", async (client, server) => {
  first(client, "a");
  await sleep(10);
  for (const [position, address] of [[LARGE, "second:1"], [LARGE + 2n, "first:1"]]) {
    server.emit("a", position);
    await sleep(10);
    server.dropConnections();
    server.calls = [];
    await sleep(4000);
    first(client, "b"); // a new batch does not extend the time
    await sleep(2050);
    assert(added(server).includes(`a@${position}`));
    assert.equal(server.calls.at(-1).connection.address, address);
    await sleep(4000);
  }
});

simulated("watches keep a slow connection, also while a page arrives or the event loop is blocked", async (client, server) => {
  first(client, "a");
  await sleep(10);
  server.pauseClient(20_000);
  server.delayMs = 2900;
  await sleep(20_000);
  server.dropConnections();
  for (let i = 0; i < 10; i++) {
    server.calls[0].connection.received = now();
    await sleep(5900);
  }
  assert.equal(server.connections.size, 1);
});

simulated("the slack of watches doubles when it was not enough", async (client, server) => {
  server.delaysMs = { PING: 1, "KWATCH OPEN": 1 };
  server.delayMs = 8000;
  const result = first(client, "a");
  await sleep(7000);
  server.emit("a", 6n, page(6n));
  assert.equal(await Promise.race([result, sleep(9000)]), 6n);
});

simulated("a permanent error or an abort ends only its watch", async (client, server) => {
  const controller = new AbortController();
  const [a, b, c] = [first(client, "a"), first(client, "b", { since: 5n, signal: controller.signal }), first(client, "c")];
  await sleep(2000);
  server.emit("a", 5n, [], "ERR the history was collected");
  assert.equal(String(await a), "CollectedError: ERR the history was collected");
  controller.abort(new UnavailableError("a reason that is not retried"));
  assert.equal(await b, controller.signal.reason);
  for (const prefix of ["b", "c"]) {
    await sleep(10);
    server.emit(prefix, 6n, page(6n));
  }
  assert.equal(await c, 6n);
  assert.deepEqual(server.received("KWATCH CANCEL"), [["KWATCH", "CANCEL", server.tags.get("b")]]);
  assert.equal(server.connections.size, 1);
});

simulated("a transient error moves a single watch at once, and several once a second", async (client, server) => {
  server.on("KWATCH ADD", errorReply("TRYAGAIN"), 1);
  first(client, "a");
  await sleep(50);
  assert.equal(server.calls.at(-1).connection.address, "second:1");
  server.script = (command) => (command[3] === "b" ? errorReply("CLUSTERDOWN") : undefined);
  first(client, "b");
  await sleep(900);
  assert.equal(server.connections.size, 2);
  await sleep(1150);
  assert([3, 4].includes(server.connections.size)); // it depends on the jitter
  assert(added(server).length < 15);
});

simulated("a permanent refusal of OPEN ends only the present watches", async (client, server) => {
  server.on("KWATCH OPEN", errorReply("NOAUTH"), 1);
  server.on("KWATCH OPEN", errorReply("LOADING"), 1);
  assert.equal(String(await first(client, "a")), "ServerError: NOAUTH");
  first(client, "b");
  await sleep(100);
  assert.deepEqual(added(server), ["b@5"]);
});

/** Returns the prefixes that were added, by connection. */
function addedByConnection(server) {
  const prefixes = new Map();
  for (const { connection, commands } of server.calls) {
    for (const [, verb, , prefix] of commands) {
      if (verb === "ADD") prefixes.set(connection, (prefixes.get(connection) ?? "") + prefix[0]);
    }
  }
  return [...prefixes.values()];
}

const FULL = errorReply("ERR too many watches on this connection");

simulated("the watches beyond the server's limit share a second connection", async (client, server) => {
  first(client, "other");
  await sleep(1000);
  server.on("KWATCH ADD", FULL, 2);
  for (const prefix of ["a", "a"]) first(client, prefix);
  await sleep(10_000);
  assert.deepEqual(addedByConnection(server), ["oaa", "aa"]);
});

simulated("a watch does not continue another watch that has its old tag", async (client, server) => {
  const pool = new Pool(["first:1"], undefined, {}, () => undefined, (created) => new WatchMux(created, true));
  const [kept, moved] = ["a", "b"].map((prefix) => new Cursor(pool, prefix, 5n, {}));
  const next = pool.watches.nextPage(kept);
  await sleep(100);
  server.emit("a", 6n, page(6n));
  await next;
  moved.tag = kept.tag; // another multiplexer has refused it under that tag
  pool.watches.nextPage(moved).catch(() => {});
  await sleep(100);
  await pool.close();
  assert.deepEqual(added(server), ["a@5", "b@5"]);
});

simulated("an oversized watch stays off the shared connection", async (client, server) => {
  for (const prefix of ["a", "b".repeat(100_000), "c"]) {
    first(client, prefix);
    await sleep(10);
  }
  assert.deepEqual(addedByConnection(server), ["ac", "b"]);
});

simulated("a watch waits while the nodes lack the memory for it", async (client, server) => {
  server.on("KWATCH ADD", errorReply("TRYAGAIN"), 30);
  const result = first(client, "a");
  await sleep(60_000);
  server.emit("a", 6n, page(6n));
  assert.equal(await result, 6n);
});

simulated("only a watch that has reached no server gives up, and the backoff starts over", async (client, server) => {
  const old = first(client, "old");
  await sleep(10);
  server.script = () => SILENCE;
  await sleep(30_000);
  const began = now();
  assert.match(String(await first(client, "new")), /^UnavailableError: KCHANGES "new" failed, and nothing was changed/);
  assert(now() - began >= 10_000 && now() - began <= 12_010);
  server.script = () => errorReply("ERR max number of clients reached");
  const refused = first(client, "refused");
  await sleep(30_000);
  server.script = () => undefined;
  await sleep(2500);
  server.on("KWATCH READ", errorReply("TRYAGAIN"), 1);
  server.emit("old", 6n, page(6n));
  assert.equal(await old, 6n);
  await sleep(40);
  server.emit("refused", 7n, page(7n));
  assert.equal(await Promise.race([refused, sleep(10)]), 7n);
});

simulated("a wrong password and close end all watches", async (client, server) => {
  const errors = async () => (await Promise.all([first(client, "a"), first(client, "b")])).map(({ name }) => name).join();
  server.on("PING", errorReply("WRONGPASS"), 1);
  assert.equal(await errors(), "ServerError,ServerError");
  setTimeout(() => client.close(), 100);
  assert.equal(await errors(), "ClosedError,ClosedError");
  assert.equal(await errors(), "ClosedError,ClosedError");
  assert.deepEqual(open(server), []);
});

simulated("aborted watches leave no connection, whichever reply is missing", async (client, server) => {
  for (const command of ["PING", "TIMESTAMP", "KWATCH OPEN", "KWATCH READ"]) {
    const controller = new AbortController();
    server.script = () => undefined;
    server.on(command, SILENCE);
    for (const prefix of ["a", "b"]) {
      first(client, prefix, { signal: controller.signal });
      await sleep(100);
    }
    controller.abort();
    await sleep(1);
    assert.deepEqual(open(server), [], command);
  }
});

simulated("an aborted idle watch closes only its own connection", async (client, server) => {
  for (let round = 1; round <= 3; round++) {
    await Promise.all([client.get("a"), client.get("b")]);
    const controller = new AbortController();
    first(client, "a", { signal: controller.signal });
    await sleep(100);
    controller.abort();
    await sleep(1);
    assert.deepEqual([open(server).length, server.connections.size], [1, round + 1]);
  }
});

simulated("an aborted watch closes the connection that its consumer has opened", async (client, server) => {
  const controller = new AbortController();
  const watch = client.watch("a", { since: 5n, signal: controller.signal });
  const consumed = watch.next().then(() => Promise.all([client.get("a"), client.get("b")]));
  await sleep(100);
  server.emit("a", 6n, page(6n));
  await consumed;
  watch.next().catch(() => {});
  await sleep(100);
  const before = open(server).length;
  controller.abort();
  await sleep(1);
  assert.equal(open(server).length, before - 3);
});

simulated("a watch can start directly after the last one was aborted", async (client, server) => {
  const controller = new AbortController();
  first(client, "a", { signal: controller.signal });
  await sleep(10);
  controller.abort();
  const result = first(client, "b");
  await sleep(10);
  server.emit("b", 6n, page(6n));
  assert.equal(await result, 6n);
});

simulated("the commands of watches run in no caller's context", async (client, server) => {
  const storage = new AsyncLocalStorage();
  const contexts = new Set();
  server.script = () => void contexts.add(storage.getStore());
  for (const prefix of ["a", "b"]) {
    storage.run(prefix, () => first(client, prefix, {}));
    await sleep(4000);
  }
  storage.disable();
  assert.deepEqual([...contexts], [undefined]);
});

simulated("the time limit applies to each batch in flight", async (client, server) => {
  first(client, "a");
  await sleep(10);
  server.on("KWATCH READ", SILENCE, 1);
  first(client, "b");
  await sleep(6050);
  assert.equal(server.connections.size, 2);
});

simulated("a watch behind a load balancer retries on a new connection", async (client, server) => {
  await Promise.all([client.get("a"), client.get("b")]);
  server.on("KWATCH ADD", errorReply("CLUSTERDOWN"), 1);
  first(client, "a");
  await sleep(50);
  assert.equal(server.connections.size, 3);
}, ["balancer:1"]);

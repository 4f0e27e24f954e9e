// The rules for the cost of an idle client, on a fast and on a slow cluster. rules.test.js runs them.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { onGrid } from "../src/grid.js";
import { Client, LockHeldError } from "../src/index.js";
import { errorReply, LEASE, SILENCE, simulated, sleep, TOKEN } from "./simulation.js";

/** Runs a client with two leases, three watches and a role. Returns how many connections it opens during observe. */
async function runInstance(server, role, phaseMs, observe) {
  server.script = () => undefined;
  server.on("HELLO", ["usual-reply-ms", 40n, "longest-reply-ms", 6000n]);
  server.on("KGET", ["value", Buffer.from("me"), "lease", LEASE, "timestamp", 1n]);
  server.on("LOCK", role === "leader" ? TOKEN : null);
  await sleep(1150 - (Date.now() % 1000));
  const client = new Client(["first:1", "second:1", "third:1"]);
  try {
    const held = [await client.lease()];
    if (role === "waiter") held.push(await client.lease());
    const wait = role === "waiter" ? client.mutex("a", { lease: held[1] }).acquire() : client.election("e").campaign("me");
    void Promise.allSettled([wait, ...["a", "b", "c"].map((prefix) => client.watch(prefix).next())]);
    if (role === "leader") held.push(await wait);
    await sleep(20_000 + phaseMs);
    const known = server.connections.size;
    server.calls = [];
    await observe();
    held.forEach(({ signal }) => signal.throwIfAborted());
    assert.deepEqual(server.received("LEASE GRANT"), []);
    return server.connections.size - known;
  } finally {
    await client.close();
  }
}

test("the grid shortens only long intervals", (t) => {
  const { mock } = t.mock.method(Date, "now");
  for (const [wallMs, intervalMs, wantMs] of [[150, 3000, 2950], [0, 3000, 3000], [99, 3000, 3000], [50, 990, 990], [-5150, 1000, 1000], [NaN, 1000, 1000]]) {
    mock.mockImplementation(() => wallMs);
    assert.equal(onGrid(intervalMs), wantMs);
  }
});

simulated("the last slice is whole", async (client, server) => {
  server.on("LOCK", null);
  await sleep(30);
  await assert.rejects(client.mutex("a").acquire({ timeoutMs: 2000 }), LockHeldError);
  assert.deepEqual(server.received("LOCK")[0].slice(4), ["WAIT", "2000"]);
});

simulated("an idle minute", async (_, server) => {
  for (const [role, own] of Object.entries({ candidate: { LOCK: 20 }, waiter: { LOCK: 20 }, leader: { LOCKINFO: 60, KGET: 60 } })) {
    const opened = await runInstance(server, role, 0, async () => {
      await sleep(60_000);
      const counts = {};
      for (const [name] of server.calls.flatMap(({ commands }) => commands)) counts[name] = (counts[name] ?? 0) + 1;
      assert.deepEqual(counts, { LEASE: 24, PING: 12, KWATCH: 20, ...own });
      assert.equal([...server.connections].filter(({ closed }) => !closed).length, 3);
      assert(server.calls.every(({ at, commands }) => (at + 1) % (commands[0][0] === "LEASE" ? 200 : 100) < 5));
    });
    assert.equal(opened, 0);
  }
});

for (const [role, want] of Object.entries({ candidate: [0, 1], waiter: [0, 1], leader: [0, 14] })) {
  simulated(`the connections of a ${role} to a slow cluster`, async (_, server, t) => {
    t.mock.method(Math, "random", () => 0.5); // the counts depend on the pauses
    const most = [0, 0];
    for (const [i, lateMs] of [1500, 2700].entries()) {
      for (let phaseMs = 0; phaseMs < 15_000; phaseMs += 2000) {
        const opened = await runInstance(server, role, phaseMs, async () => {
          server.delayMs = lateMs;
          await sleep(30_000);
          server.delayMs = 1;
          await sleep(15_000);
        });
        most[i] = Math.max(most[i], opened);
      }
    }
    assert.deepEqual(most, want);
  });
}

for (const [reply, lostMs] of [[1n, 5000 + 14_000], [errorReply("TRYAGAIN no leader"), 14_000], [0n, 5000 + 3000]]) {
  simulated(`the late reply ${reply} counts for its own request`, async (client, server) => {
    const began = performance.now();
    const lease = await client.lease();
    Object.assign(server, { script: () => SILENCE, delayMs: 3000 });
    server.on("LEASE RENEW", reply, 1);
    await once(lease.signal, "abort");
    assert(Math.abs(performance.now() - began - lostMs) < 5);
  });
}

simulated("a late PING renews and ends nothing", async (client, server) => {
  const holds = await Promise.all(Array.from({ length: 5 }, (_, i) => client.mutex(`lock/${i}`).acquire()));
  server.on("LOCKEXTEND", SILENCE);
  server.delayMs = 3000;
  await sleep(13_900);
  assert(!holds.some(({ signal }) => signal.aborted));
  await sleep(200);
  assert(server.received("LOCKEXTEND").length > 0);
  assert(holds.every(({ signal }) => signal.aborted));
});

simulated("a late PING leaves time for another connection", async (client, server) => {
  const holds = await Promise.all(["a", "b"].map((name) => client.mutex(name).acquire()));
  server.delayMs = 3000;
  await sleep(9000);
  server.delayMs = 1;
  server.dropConnections();
  await sleep(60_000);
  assert(!holds.some(({ signal }) => signal.aborted));
});

for (const [delayMs, timeoutMs] of [[2400, 2500], [2600, 5000]]) {
  simulated(`after a late reply and one in ${delayMs} ms, the timeout is ${timeoutMs} ms`, async (client, server) => {
    await client.lease();
    for (server.delayMs of [3000, delayMs]) await sleep(9500);
    Object.assign(server, { calls: [], delayMs: 1 });
    server.dropConnections();
    await sleep(10_000);
    assert(Math.abs(server.calls[1].at - server.calls[0].at - timeoutMs - 2500 / 16) < 5);
  });
}

simulated("one late reply keeps the timeout", async (client, server) => {
  await client.lease();
  server.delayMs = 2600;
  await sleep(9000);
  Object.assign(server, { calls: [], delayMs: 1 });
  server.on("LEASE RENEW", SILENCE, 1);
  await sleep(8000);
  const [first, second] = server.calls.filter(({ commands }) => commands[0][0] === "LEASE");
  assert(Math.abs(second.at - first.at - 2500 - 2500 / 16) < 10);
});

simulated("a slow repetition that succeeds keeps the timeout", async (client, server) => {
  await client.lease();
  for (server.delayMs of [2900, 1300]) await sleep(6000);
  Object.assign(server, { calls: [], delayMs: 1 });
  server.on("LEASE RENEW", SILENCE, 1);
  await sleep(9000);
  const [first, second] = server.calls.filter(({ commands }) => commands[0][0] === "LEASE");
  assert(Math.abs(second.at - first.at - 2500 - 2500 / 16) < 10);
});

simulated("a waiter leaves a frozen server within 8 s", async (client, server) => {
  const lease = await client.lease({ ttlMs: 600_000 });
  await client.get("opens a connection");
  server.failAt(["10.0.0.1"], SILENCE);
  const began = performance.now();
  await client.mutex("a", { lease }).acquire();
  assert(performance.now() - began < 8000);
});

simulated("spread varies the first address and keeps the IP version", async (_, server) => {
  server.names.all = ["10.0.0.1", "fd00::1", "10.0.0.3"];
  for (const [spread, want] of [[undefined, ["10.0.0.1"]], [true, ["10.0.0.1", "10.0.0.2", "10.0.0.3"]]]) {
    for (let i = 0; i < 100; i++) {
      const client = new Client(["all:1", "second:1"], { spread });
      await client.get("a");
      await client.close();
    }
    assert.deepEqual(new Set([...server.connections].map(({ peer }) => peer)), new Set(want));
  }
});

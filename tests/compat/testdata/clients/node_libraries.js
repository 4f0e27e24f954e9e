// Checks redis-semaphore and rate-limiter-flexible. Usage: node node_libraries.js HOST:PORT
const assert = require("assert");
const Redis = require("ioredis");
const { Semaphore, MultiSemaphore } = require("redis-semaphore");
const { RateLimiterRedis } = require("rate-limiter-flexible");

const run = "libraries:" + process.pid + ":";
const clients = Array.from({ length: 8 }, () => new Redis("redis://" + process.argv[2]));
const options = { lockTimeout: 120000, refreshInterval: 0, acquireAttemptsLimit: 1, retryInterval: 1 };

// admitted tries all semaphores at once and returns those that were acquired.
async function admitted(semaphores) {
  const results = await Promise.all(semaphores.map((s) => s.tryAcquire()));
  return semaphores.filter((_, i) => results[i]);
}

async function semaphores() {
  const create = (client) => new Semaphore(client, run + "pool", 3, options);
  const holders = await admitted(clients.map(create));
  assert.equal(holders.length, 3);
  await holders[0].release();
  assert.equal((await admitted(clients.map(create))).length, 1);

  const weighted = clients.map((client) => new MultiSemaphore(client, run + "weighted", 5, 2, options));
  assert.equal((await admitted(weighted)).length, 2);
}

async function limiter() {
  const calls = clients.flatMap((storeClient) => {
    const limit = new RateLimiterRedis({ storeClient, keyPrefix: run, points: 25, duration: 600 });
    return Array.from({ length: 5 }, () => limit.consume("user"));
  });
  const results = await Promise.allSettled(calls);
  assert.deepEqual(results.filter((r) => r.reason instanceof Error), []);
  const left = results.filter((r) => r.value).map((r) => r.value.remainingPoints);
  assert.deepEqual(left.sort((a, b) => a - b), [...Array(25).keys()]);
}

semaphores().then(limiter).then(
  () => process.exit(0),
  (err) => {
    console.error(err);
    process.exit(1);
  },
);

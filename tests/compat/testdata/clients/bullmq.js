// Checks that BullMQ completes immediate, delayed and retried jobs through a failover, and that ioredis loses
// and repeats no increment. See failover_test.go for the arguments and the protocol.
const assert = require("assert");
const { once } = require("events");
const { setTimeout: sleep } = require("timers/promises");
const { Queue, QueueEvents, Worker } = require("bullmq");
const Redis = require("ioredis");

const sentinels = process.argv[6].split(",").map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});
const connection = { name: "kahuna", sentinels };
const killed = once(process.stdin.resume(), "end");
const kindOf = (n) => ["immediate", "delayed", "retried"][n % 3];

function fail(reason) {
  console.error(reason);
  process.exit(1);
}

// temporary reports whether an error is one that a failover can cause.
const temporary = (err) => /^(TRYAGAIN|CLUSTERDOWN|UNCERTAIN) |ECONNRE|EPIPE|Command (timed out|aborted)|max retries per request/.test(err.message);

// add repeats a failed call, which is safe because the job has an ID.
async function add(queue, n) {
  const options = { jobId: `job-${n}`, attempts: 10, backoff: 20, delay: kindOf(n) === "delayed" ? 300 : 0 };
  for (;;) {
    try {
      return await queue.add(kindOf(n), { n, began: Date.now() }, options);
    } catch (err) {
      if (!temporary(err)) throw err;
      console.log(`error bullmq ${err.message}`);
      await sleep(50);
    }
  }
}

async function run(prefix, progress) {
  const options = { connection, prefix };
  const queue = new Queue("mail", options);
  queue.on("error", (err) => temporary(err) || fail(err));
  const events = new QueueEvents("mail", { ...options, lastEventId: "0" });
  const completions = [];
  events.on("completed", ({ jobId }) => completions.push(jobId));
  events.on("failed", ({ jobId, failedReason }) => fail(`${jobId} failed: ${failedReason}`));
  events.on("error", (err) => temporary(err) || fail(err));
  const spanning = new Set([0, 1, 2]);
  const handle = async (job) => {
    if (job.name === "retried" && job.attemptsMade === 0) throw new Error("the first attempt fails");
    console.log(`ok bullmq ${job.data.began}`);
    progress();
    if (spanning.delete(job.data.n)) await killed; // One job of each kind is active during the failover.
    return job.data.n * 2;
  };
  // A job whose delivery had an unknown outcome stays active until its lock expires.
  const worker = new Worker("mail", handle, { ...options, concurrency: 8, lockDuration: 5000, stalledInterval: 1000, maxStalledCount: 100 });
  worker.on("error", (err) => console.error(`${prefix}: ${err.message}`));

  let jobCount = 0;
  for (let afterKill = 0; afterKill < 6; afterKill += process.stdin.readableEnded ? 1 : 0) {
    await add(queue, jobCount++);
    await sleep(200);
  }
  while (completions.length < jobCount) await sleep(20);

  assert.equal(new Set(completions).size, jobCount, "a job was reported twice");
  const jobs = await queue.getCompleted();
  assert.equal(jobs.length, jobCount);
  for (const job of jobs) {
    assert.equal(job.returnvalue, job.data.n * 2);
    assert.ok(job.name !== "retried" || job.attemptsMade >= 2, `${job.id} was not retried`);
    assert.ok(job.name !== "delayed" || job.processedOn >= job.timestamp + 300, `${job.id} ran early`);
  }
  assert.equal(await queue.getJobCountByTypes("active", "waiting", "delayed", "failed"), 0);
}

/** @returns {Promise<void>} */
async function count() {
  const client = new Redis({ ...connection, autoResendUnfulfilledCommands: false, commandTimeout: 10000 });
  client.on("error", (err) => temporary(err) || fail(err));
  for (let attempt = 1, last = 0; !process.stdin.readableEnded; attempt++) {
    const began = Date.now();
    try {
      const value = await client.incr("ioredis");
      assert.ok(last < value && value <= attempt, `attempt ${attempt} returned ${value} after ${last}`);
      last = value;
      console.log(`ok ioredis ${began}`);
    } catch (err) {
      if (!temporary(err)) throw err;
      console.log(`error ioredis ${err.message}`);
    }
    await sleep(100);
  }
}

let started = 0;
const progress = () => ++started === 20 && console.log("kill");

// The keys of the first queue lie in all partitions, and those of the second in one.
Promise.all([count(), run("bull", progress), run("{bull}", progress)]).then(() => process.exit(0), fail);

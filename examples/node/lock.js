// A renewed lock with its fencing token, using ioredis.
//
//   KAHUNA_ADDR=HOST:PORT node lock.js NAME SECONDS
"use strict";

const { randomUUID } = require("node:crypto");
const { setTimeout: sleep } = require("node:timers/promises");
const { Redis } = require("ioredis");

const TTL_MS = 10_000;
const MARGIN_MS = 1000; // work must stop this long before the expiry

/**
 * Waits for a lock and renews it while work runs.
 * @param {Redis} db a connection that is not shared, because the wait blocks it
 * @param {string} name
 * @param {(token: string, lost: AbortSignal) => Promise<void>} work must stop when lost is aborted
 * @returns {Promise<void>}
 */
async function withLock(db, name, work) {
  const owner = randomUUID();
  const lost = new AbortController();
  const lose = () => lost.abort(new Error("the lock was lost"));
  /** @type {NodeJS.Timeout | undefined} */ let renewals;
  /** @type {NodeJS.Timeout | undefined} */ let deadline;
  try {
    /** @type {unknown} */ let token = null;
    while (token === null) token = await db.call("LOCK", name, owner, TTL_MS, "WAIT", 2000);
    const renew = async () => {
      const sent = performance.now(); // the lease counts from before the request
      if ((await db.call("LOCKEXTEND", name, owner, TTL_MS)) !== token) return lose();
      clearTimeout(deadline);
      deadline = setTimeout(lose, sent + TTL_MS - MARGIN_MS - performance.now()).unref();
    };
    await renew(); // the time of the grant is unknown after a wait
    renewals = setInterval(() => renew().catch(() => {}), TTL_MS / 5); // retried while the lease lasts
    lost.signal.throwIfAborted();
    await work(String(token), lost.signal);
  } finally {
    // Also after a failed LOCK, which may have been granted. If UNLOCK fails, the lock expires.
    clearInterval(renewals);
    clearTimeout(deadline);
    await db.call("UNLOCK", name, owner).catch(() => {});
  }
}

/** @returns {Promise<void>} */
async function main() {
  const [name, seconds] = process.argv.slice(2);
  if (seconds === undefined) throw new Error("usage: lock.js NAME SECONDS");
  const db = new Redis(`redis://${process.env.KAHUNA_ADDR ?? "127.0.0.1:6379"}`, {
    stringNumbers: true, // a token can exceed Number.MAX_SAFE_INTEGER
    autoResendUnfulfilledCommands: false, // an unanswered write may have taken effect
    commandTimeout: 6000,
  });
  try {
    await withLock(db, name, async (token, lost) => {
      console.log("token", token);
      for (const end = performance.now() + 1000 * Number(seconds); performance.now() < end; await sleep(200)) {
        lost.throwIfAborted();
        // IFHELD rejects the write even if this process is paused after the check.
        if ((await db.call("KSET", `work/${name}`, token, "IFHELD", name, token)) === null) throw new Error("the lock was lost");
      }
    });
  } finally {
    db.disconnect();
  }
}

main().catch((error) => {
  console.error(error.message);
  process.exitCode = 1;
});

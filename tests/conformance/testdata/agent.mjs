// The agent of the Node.js package; see ../doc.go.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { Client } from "kahuna-client";

const KINDS = {
  UnavailableError: "unavailable",
  UncertainError: "uncertain",
  ServerError: "server",
  CollectedError: "collected",
  ConditionError: "condition",
  LockHeldError: "held",
  LostError: "lost",
  AbortError: "cancelled",
};
const objects = new Map();
const controllers = new Map();

function describe(item) {
  if (!item?.changes) return item?.value ?? "";
  return [item.timestamp, ...item.changes.map((c) => (c.deleted ? c.key : `${c.key}=${c.value}`))].join(" ");
}

/**
 * Tries its last write again after an error, which must not reach the server.
 * @param {import("kahuna-client").Transaction} tx
 * @param {string} prefix
 * @param {string} name
 * @returns {Promise<void>}
 */
async function transfer(tx, prefix, name) {
  await tx.call("DECR", `${prefix}from`);
  const count = parseInt((await tx.get(`${prefix}to`))?.value ?? "0");
  const write = () => tx.set(`${prefix}to`, `${count + 1} ${name}`);
  await write().catch(write);
}

async function execute(r) {
  const on = objects.get(r.on);
  const lease = objects.get(r.lease);
  const keep = (object) => objects.set(r.id, object).get(r.id);
  if (r.cancellable) controllers.set(r.id, new AbortController());
  const signal = controllers.get(r.id)?.signal;
  switch (r.op) {
    case "connect": {
      const tls = r.key ? { tlsFiles: { ca: r.ca, cert: r.ca, key: r.key } } : { tls: r.ca ? { ca: readFileSync(r.ca) } : undefined };
      keep(new Client(r.addrs, { username: r.user, password: r.password, db: r.db, ...tls }));
      return "";
    }
    case "close":
      return on.close();
    case "cancel":
      return controllers.get(r.on).abort();
    case "lock": {
      const options = { ttlMs: r.ttl || undefined, lease };
      let lock = on.mutex(r.name, options);
      if (r.shared) lock = on.rwlock(r.name, options).read;
      if (r.permits) lock = on.semaphore(r.name, r.permits, options);
      return keep(await lock.acquire({ timeoutMs: r.wait < 0 ? undefined : r.wait, signal })).token;
    }
    case "lease":
      return keep(await on.lease({ ttlMs: r.ttl })).id;
    case "adopt":
      return keep(await on.adopt(BigInt(r.value))).id;
    case "campaign":
      return keep(await on.election(r.name, { ttlMs: r.ttl || undefined, lease }).campaign(r.value, { signal })).token;
    case "proclaim":
      return on.proclaim(r.value);
    case "release":
      return on.release();
    case "valid":
      return !on.signal.aborted;
    case "ended":
      if (!on.signal.aborted) await once(on.signal, "abort");
      throw on.signal.reason;
    case "get":
      return describe(await on.get(r.name));
    case "set":
      return on.set(r.name, r.value, { ifHeld: objects.get(r.fence), lease });
    case "transfer":
      return on.transaction((tx) => transfer(tx, r.name, r.value), { pessimistic: r.pessimistic, timeoutMs: r.wait || undefined });
    case "next":
      return on.sequence(r.name).next();
    case "reserve": {
      const { first, last, step } = await on.sequence(r.name).reserve(r.count);
      return `${first} ${last} ${step}`;
    }
    case "snapshot": {
      const { timestamp, entries } = await on.snapshot(r.name);
      return describe({ timestamp, changes: entries });
    }
    case "watch":
      keep(on.watch(r.name, { since: BigInt(r.since) }));
      return "";
    case "mirror": {
      const states = [];
      const onChange = (mirror) => states.push(mirror.entries().map((e) => `${e.key.slice(r.name.length)}=${e.value ?? "?"}`).join(" "));
      keep({ mirror: await on.mirror(r.name, { onChange }), states });
      return "";
    }
    case "mirrored":
      return [Math.ceil(on.mirror.ageMs), ...on.states].join("\n");
    case "observe":
      keep(on.election(r.name).observe());
      return "";
    case "pull": {
      const lines = [];
      while (lines.length < r.count) lines.push(describe((await on.next()).value));
      return lines.join("\n");
    }
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const r = JSON.parse(line);
  execute(r)
    .then(
      (value) => ({ value: String(value ?? "") }),
      (error) => ({ error: KINDS[error.name] ?? "unknown", message: String(error) }),
    )
    .then((response) => console.log(JSON.stringify({ id: r.id, ...response })));
}
process.exit();

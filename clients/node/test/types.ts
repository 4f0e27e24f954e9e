// tests/conformance compiles this against the installed package, to check its declarations.

import { Client, LostError, type Commit, type Hold } from "kahuna-client";

using client = new Client(["127.0.0.1:6379"], { password: "secret", timeoutMs: 1000, spread: true });
await using hold: Hold = await client.mutex("lock").acquire({ signal: AbortSignal.timeout(1000) });
export const token: bigint = await client.rwlock("lock").read.run(async (held) => held.token);
export const commits: AsyncIterable<Commit> = client.watch("prefix", { since: await client.timestamp() });
export const lost: boolean = hold.signal.reason instanceof LostError;
await client.set("key", "value", { ifHeld: hold, lease: await client.lease() });
// @ts-expect-error A token does not fit into a number.
export const rounded: number = hold.token;
await client.transaction((tx) => tx.assertHeld(hold));
export const revision: bigint = await client.transaction((tx) => tx.set("key", tx.start, { ifHeld: hold }), { pessimistic: true });

// The functions that await the running code.
//
// An AsyncLocalStorage alone would report too many. Timers inherit its value, and so do the jobs of other requests in an
// application's queue. V8's asynchronous stack trace has only the functions that are waiting for a result.

import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";

/** @type {AsyncLocalStorage<{frame: string, marks: unknown[]}>} */
const storage = new AsyncLocalStorage();
/** The number of running functions. Before Node.js 24, an enabled storage slows down all promises of the process. */
let running = 0;
let calls = 0;
const moduleContext = new AsyncResource("kahuna");

/**
 * Calls a function outside the caller's asynchronous context, which work for many callers must neither see nor keep.
 * @template T
 * @param {() => T} work
 * @returns {T}
 */
export const detached = (work) => moduleContext.runInAsyncScope(work);

/**
 * Calls a function. The code that it awaits gets the marks from callerMarks.
 * @template T
 * @param {unknown[]} marks
 * @param {() => T | Promise<T>} work
 * @returns {Promise<T>}
 */
export async function runMarkedFunction(marks, work) {
  // The name of this frame identifies the call in a stack trace. The await keeps the frame there.
  const frame = `transaction${calls++}`;
  const call = Object.defineProperty(async () => await work(), "name", { value: frame });
  running++;
  try {
    return await storage.run({ frame, marks }, call);
  } finally {
    running--;
    if (running === 0) storage.disable();
  }
}

/** @returns {boolean} false if callerMarks would certainly return none */
export const mayBeMarked = () => storage.getStore() !== undefined;

/** @returns {Promise<any[]>} the marks of the function that awaits the caller */
export async function callerMarks() {
  const { frame, marks } = storage.getStore() ?? { frame: "", marks: [] };
  // The callers reach their await before the first of these. A function that returns a promise is linked to it before the second.
  await null;
  await null;
  const limit = Error.stackTraceLimit;
  Reflect.set(Error, "stackTraceLimit", Infinity);
  const trace = new Error();
  Reflect.set(Error, "stackTraceLimit", limit);
  return String(trace.stack).split(/[\s.]/).includes(frame) ? marks : [];
}

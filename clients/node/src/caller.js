// The functions that await the running code.
//
// An AsyncLocalStorage alone would report too many. Timers inherit its value, and so do the jobs of other requests in an
// application's queue. V8's asynchronous stack trace has only the functions that are waiting for a result.

import { AsyncLocalStorage } from "node:async_hooks";

/** @type {AsyncLocalStorage<unknown[]>} */
const storage = new AsyncLocalStorage();
/** The number of running functions. Before Node.js 24, an enabled storage slows down all promises of the process. */
let running = 0;

/**
 * Calls a function. The code that it awaits gets the marks from callerMarks.
 * @template T
 * @param {unknown[]} marks
 * @param {() => T | Promise<T>} work
 * @returns {Promise<T>}
 */
export async function runMarkedFunction(marks, work) {
  running++;
  try {
    return await storage.run(marks, work);
  } finally {
    running--;
    if (running === 0) storage.disable();
  }
}

/** @returns {boolean} false if callerMarks would certainly return none */
export const mayBeMarked = () => storage.getStore() !== undefined;

/** @returns {Promise<any[]>} the marks of the function that awaits the caller */
export async function callerMarks() {
  const marks = storage.getStore() ?? [];
  // The callers reach their await before the first of these. A function that returns a promise is linked to it before the second.
  await null;
  await null;
  const limit = Error.stackTraceLimit;
  Reflect.set(Error, "stackTraceLimit", Infinity);
  const trace = new Error();
  Reflect.set(Error, "stackTraceLimit", limit);
  return String(trace.stack).split(/[\s.]/).includes(runMarkedFunction.name) ? marks : [];
}

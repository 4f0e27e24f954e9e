import { CollectedError } from "./errors.js";

/**
 * Notices when the addresses move to another cluster, as in a migration through DNS or a load balancer. A position in one
 * cluster's history means nothing in another's, but can be a valid timestamp there, so no server can detect that move.
 *
 * Each new connection therefore learns its cluster's ID before it returns the reply to a read. If the ID differs from the last
 * one, the watches end, and the connections to the previous cluster are closed.
 */
export class Cluster {
  /**
   * It is undefined until a server of 1.11.0 or later has replied.
   * @type {string | undefined}
   */
  id;
  #controller = new AbortController();

  /** @returns {AbortSignal} a signal that is aborted when the present cluster is replaced */
  get signal() {
    return this.#controller.signal;
  }

  /**
   * Records the ID that a new connection has got.
   * @param {string} id
   * @returns {void}
   */
  note(id) {
    const [previousId, previous] = [this.id, this.#controller];
    this.id = id;
    if (previousId === undefined || previousId === id) return;
    this.#controller = new AbortController();
    previous.abort(new CollectedError(`the addresses lead to cluster ${id} instead of ${previousId}`));
  }
}

// Package client lets Go programs take locks, elect leaders, store and watch keys, and draw sequence numbers
// in a Kahuna cluster. It depends only on the standard library, and needs a server of release 1.10.0 or later.
//
// Most programs use one [Pool]. It is safe for concurrent use and fails over between addresses.
//
//   - Keys: [Pool.Get], [Pool.Set], [Pool.Delete], [Pool.List] and [Pool.Watch].
//   - Locks that renew themselves: [Mutex], [RWMutex], [Semaphore] and [Pool.Acquire].
//   - Who holds a lock and who waits: [Pool.Holders] and [Pool.Waiters].
//   - Leases and leader election: [Pool.Grant], [Pool.Adopt] and [Election].
//   - Sequences and transactions: [Sequence] and [Pool.Txn].
//   - Any other command: [Pool.Do].
//
// A [Client] is a single connection, for pipelines and for commands that change the state of a
// connection. It retries only in [Client.Try].
//
// # Errors
//
// An error states the outcome of the request: it had no effect ([Unchanged]), it may or may not
// have taken effect ([Uncertain]), or the server rejected it ([*ServerError]). A Pool retries the
// first kind, and the second kind if the request is idempotent, until the context ends. If the
// context has no deadline, it also gives up when no server has been reachable for 10 s.
//
// # Timing of locks and leases
//
// The client measures a TTL from before it sent the request, so the TTL ends here no later
// than on the server. Its clock counts a suspend of the machine on Linux and macOS, and ignores steps
// of the wall clock. It renews after every third of the TTL. If no renewal succeeds, it cancels
// the context of the [Hold] or [Lease] a tenth of the TTL, at most one second, before the expiry.
// A process can still be paused between checking the context and acting. The fencing token covers
// that case: see [Hold.Token] and [IfHeld].
package client

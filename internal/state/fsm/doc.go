// Package fsm is the state machine of one partition. It applies log entries, returns their results,
// and serves reads of its state. It is deterministic: the same log produces the same bytes in every
// replica's store, so the package uses no clock, randomness, network or goroutines. Partition 0 is
// the meta group, which owns no keys.
//
// These invariants hold after each Apply:
//
//  1. The store holds the effects of exactly the entries up to State.Index. The effects and the
//     index are written in one storage batch.
//  2. An operation is applied once, at its position in the log. One that gets a retryable rejection
//     (Moved, Blocked, Again) has changed nothing.
//  3. The state machine, not the router, decides whether the partition owns a key.
//
// The meaning of an entry never changes, because two builds apply the same log during a rolling
// upgrade. New behaviour, here or in the rule packages that this one calls, must depend on the
// partition's cluster version (see version.go).
//
// A failure is either a status in a Result, which is part of the replicated history, or a Go error,
// which is fatal and stops the group.
package fsm

// Package workload runs clients against a cluster, records what they observe, and passes the record
// to package checker. A client reaches a node through a Target: a Conn to a process, a Local node,
// or a simulation's own type.
//
// A Workload runs the clients and holds the mixed workload: registers, counters, locks, sequences,
// timestamps and transfers. Appends, Bank, Queue, Journal, Stream, Historical, ReplicaReads, Cache,
// Feed, Expiry, TTLLocks, Leases, Guards, ReusedOwners, LockChanges, LargeValues and Archive add further steps and
// checks. Their Finish methods run after the clients have stopped, and the caller retries them
// until they return nil.
//
// Package durability holds the workload for a single server that is killed repeatedly.
package workload

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker"
	"kahuna/tests/checker/history"
)

// Outcome is the result of a call as the client sees it.
type Outcome int

const (
	Rejected Outcome = iota // had no effect: it was never sent, or the error guarantees that
	Unknown                 // may have taken effect, or may do so later
	Acked                   // took effect and returned a result
)

// Target is one client's access to one node. It never retries and is not safe for concurrent use.
type Target interface {
	// Name returns the node's name.
	Name() string
	// Do runs one operation.
	Do(o op.Op) (op.Result, Outcome)
}

// TxnTarget is a Target that also offers timestamps and transactions.
type TxnTarget interface {
	Target
	// Timestamps allocates n consecutive timestamps and returns the first.
	Timestamps(n int) (op.Timestamp, Outcome)
	// Atomic runs ops as one transaction.
	Atomic(ops []op.Op) ([]op.Result, Outcome)
	// Txn runs Get, AppendTo and Incr operations as one transaction of the given mode. It returns a
	// string per operation, which for a Get is the value. If an interactive transaction reached its
	// commit, Txn returns the values and the start timestamp whatever the outcome.
	Txn(mode TxnMode, ops []op.Op, rng *rand.Rand) (values []string, start op.Timestamp, end Outcome)
	// TxnStatus returns the state of a transaction as TXNSTATUS names it.
	TxnStatus(start op.Timestamp) (string, Outcome)
}

// TxnMode is a way to run a transaction.
type TxnMode string

// The modes. Plain is a single command outside a transaction. The last three use BEGIN.
const (
	Plain       TxnMode = "plain"
	Exec        TxnMode = "exec"
	Script      TxnMode = "script"
	Optimistic  TxnMode = "optimistic"
	Pessimistic TxnMode = "pessimistic"
	ReadOnly    TxnMode = "readonly"
)

// Workload is a set of keys, the clients that use them, and the record of their operations. Set its
// exported fields before starting clients. Its methods are safe for concurrent use.
type Workload struct {
	// Pause is the longest time that a client started by Run sleeps between two steps.
	Pause time.Duration
	// The keys of the mixed workload. There are few, so that clients contend.
	Registers, Counters, Sequences, Locks []string

	began   time.Time
	seed    uint64
	prefix  string
	clients atomic.Int64
	running sync.WaitGroup
	stop    chan struct{}
	history history.Log
	final   finalState

	mu         sync.Mutex
	rejected   []*history.Event
	timestamps []checker.Range
	transfers  []checker.Balances
	counts     map[string]int
	failures   []string
}

// New returns a workload whose keys start with prefix. The seed determines the clients' choices.
func New(prefix string, seed uint64) *Workload {
	return &Workload{
		Pause:     20 * time.Millisecond,
		Registers: numbered(prefix+"r", 4),
		Counters:  numbered(prefix+"c", 2),
		Sequences: numbered(prefix+"s", 2),
		Locks:     numbered(prefix+"l", 3),
		began:     time.Now(),
		seed:      seed,
		prefix:    prefix,
		stop:      make(chan struct{}),
		counts:    map[string]int{},
	}
}

func numbered(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

// Prefix returns the prefix of all keys.
func (w *Workload) Prefix() string { return w.prefix }

// Keys returns the string keys that the mixed workload writes.
func (w *Workload) Keys() []string {
	return slices.Concat(w.Registers, w.Counters, w.accounts(), []string{w.transferCount()})
}

func (w *Workload) accounts() []string    { return numbered(w.prefix+"a", 4) }
func (w *Workload) transferCount() string { return w.prefix + "transfers" }
func (w *Workload) sharedLock() string    { return w.prefix + "readers" }
func (w *Workload) semaphore() string     { return w.prefix + "permits" }

// Now returns the time since New, which is the time base of all events.
func (w *Workload) Now() time.Duration { return time.Since(w.began) }

// Record completes an event and adds it to the history or to the rejected operations.
func (w *Workload) Record(e *history.Event, result op.Result, end Outcome) {
	e.Return = w.Now()
	switch end {
	case Rejected:
		w.Count("rejected", 1)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.rejected = append(w.rejected, e)
		return
	case Unknown:
		e.Return = history.Never
		w.Count("unknown", 1)
	case Acked:
		e.Result = result
		w.countAck(e.Node, strings.TrimPrefix(fmt.Sprintf("%T", e.Op), "*op."))
	}
	w.history.Add(e)
}

// Events returns the history in call order.
func (w *Workload) Events() []*history.Event { return w.history.Events() }

// Save writes the history to a file.
func (w *Workload) Save(path string) error { return history.Save(path, w.Events()) }

// Fail records a violation that a client detected directly.
func (w *Workload) Fail(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failures = append(w.failures, fmt.Sprintf("at %v: ", w.Now())+fmt.Sprintf(format, args...))
}

// Failures returns the violations recorded by Fail.
func (w *Workload) Failures() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.failures)
}

// Count adds n to a named counter.
func (w *Workload) Count(what string, n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts[what] += n
}

func (w *Workload) countAck(node, what string) {
	w.Count("acked by "+node, 1)
	w.Count(what, 1)
}

// Seen returns the value of a named counter.
func (w *Workload) Seen(what string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.counts[what]
}

// Acked returns how many calls a node has acknowledged.
func (w *Workload) Acked(node string) int { return w.Seen("acked by " + node) }

// Failed returns how many recorded operations were rejected or had an unknown outcome.
func (w *Workload) Failed() int { return w.Seen("rejected") + w.Seen("unknown") }

// Counts returns a copy of all counters.
func (w *Workload) Counts() Counts {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.counts)
}

// Counts holds named counters of what a run observed.
type Counts map[string]int

// Add adds other to c.
func (c Counts) Add(other Counts) {
	for what, n := range other {
		c[what] += n
	}
}

// AtLeast returns an error if a counter is below its minimum. A run that exercised too little
// proves nothing and must fail.
func (c Counts) AtLeast(minimums Counts) error {
	for what, least := range minimums {
		if c[what] < least {
			return fmt.Errorf("vacuous run: %q is %d, want at least %d; %v", what, c[what], least, c)
		}
	}
	return nil
}

func (c Counts) String() string {
	var parts []string
	for _, what := range slices.Sorted(maps.Keys(c)) {
		parts = append(parts, fmt.Sprintf("%s %d", what, c[what]))
	}
	return strings.Join(parts, ", ")
}

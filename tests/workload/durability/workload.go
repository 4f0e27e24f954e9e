// Package durability runs a mixed workload against one server that is killed repeatedly, and checks
// its data after every restart. A Workload outlives its servers: each Run covers one process, and
// each Check compares the next process's data with everything acknowledged before.
//
// Unlike package workload, it pipelines commands and tracks the possible states of each key. It can
// therefore check a server at any restart, and a copy of the data, without searching a history.
// After an unknown outcome, both the state with and the state without the operation are accepted.
package durability

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"kahuna/tests/framework/wire"
	"kahuna/tests/workload"
)

// Counts holds the number of operations with each outcome.
type Counts struct{ Acked, Rejected, Unknown int64 }

func (c Counts) String() string {
	return fmt.Sprintf("%d acknowledged, %d rejected, %d unknown", c.Acked, c.Rejected, c.Unknown)
}

// Sub returns the difference to an earlier value.
func (c Counts) Sub(since Counts) Counts {
	return Counts{c.Acked - since.Acked, c.Rejected - since.Rejected, c.Unknown - since.Unknown}
}

// Workload holds the clients and the expected state of their keys.
type Workload struct {
	clients    []*client
	timestamps *series
	counters   []*counter
	sequences  []*sequence
	hot        *hotLock
	series     []*series
	clock      atomic.Int64 // logical time

	// ValueBytesMax bounds the usual size of a journal value; a few are up to 100 times larger. Set
	// it before Run.
	ValueBytesMax int

	acked, rejected, unknown atomic.Int64
	wake                     chan struct{} // signalled when an operation is acknowledged

	freeze sync.RWMutex
	frozen bool // replies count as lost
	ending bool // lost connections are expected

	mu         sync.Mutex
	violations []string
	errors     map[string]int // number of error replies, by prefix
}

// New returns a workload whose keys start with prefix. The seed determines the clients' choices.
func New(prefix string, clients int, seed uint64) *Workload {
	w := &Workload{ValueBytesMax: 2000, wake: make(chan struct{}, 1), errors: map[string]int{}}
	w.timestamps = w.newSeries("timestamps")
	for i := range 4 {
		w.counters = append(w.counters, &counter{series: w.newSeries(fmt.Sprintf("%sc:%d", prefix, i))})
	}
	for i := range 3 {
		w.sequences = append(w.sequences, &sequence{series: w.newSeries(fmt.Sprintf("%sq:%d", prefix, i))})
	}
	w.hot = &hotLock{name: prefix + "hot", maybe: map[string]bool{}}
	for i := range clients {
		w.clients = append(w.clients, newClient(w, prefix, i, seed))
	}
	return w
}

// Counts returns the outcomes so far.
func (w *Workload) Counts() Counts {
	return Counts{w.acked.Load(), w.rejected.Load(), w.unknown.Load()}
}

// Acked is signalled after one or more operations were acknowledged.
func (w *Workload) Acked() <-chan struct{} { return w.wake }

// Rejections formats the number of error replies by prefix.
func (w *Workload) Rejections() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var all []string
	for word, n := range w.errors {
		all = append(all, fmt.Sprintf("%s %d", word, n))
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// violate records a violation.
func (w *Workload) violate(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.violations = append(w.violations, fmt.Sprintf(format, args...))
}

// Violations returns all violations so far. Later calls only append to the list.
func (w *Workload) Violations() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.series {
		w.violations = append(w.violations, s.newViolations()...)
	}
	return slices.Clone(w.violations)
}

// Run runs all clients against the server at addr until they lose their connections or End is
// called.
func (w *Workload) Run(addr string) {
	w.freeze.Lock()
	w.frozen, w.ending = false, false
	w.freeze.Unlock()
	var all sync.WaitGroup
	for _, a := range w.clients {
		all.Go(func() { a.run(addr) })
	}
	all.Wait()
}

// End stops the clients. Connections may be lost from now on.
func (w *Workload) End() { w.mark(func() { w.ending = true }) }

// Freeze is like End, but also discards later replies, which may have been sent after a power cut.
func (w *Workload) Freeze() { w.mark(func() { w.ending, w.frozen = true, true }) }

func (w *Workload) mark(set func()) {
	w.freeze.Lock()
	defer w.freeze.Unlock()
	set()
}

func (w *Workload) isEnding() bool {
	w.freeze.RLock()
	defer w.freeze.RUnlock()
	return w.ending
}

// record records the outcome of a step. reply is nil if it was lost.
func (w *Workload) record(s *step, reply *wire.Reply) {
	w.freeze.RLock()
	defer w.freeze.RUnlock()
	if w.frozen {
		reply = nil
	}
	end := w.classify(s, reply)
	switch end {
	case workload.Acked:
		w.acked.Add(1)
		select {
		case w.wake <- struct{}{}:
		default:
		}
	case workload.Rejected:
		w.rejected.Add(1)
	case workload.Unknown:
		w.unknown.Add(1)
	}
	s.done(end, reply)
}

// rejections are the error prefixes that may reject a valid operation.
var rejections = []string{"TRYAGAIN", "CLUSTERDOWN", "CONFLICT"}

func (w *Workload) classify(s *step, r *wire.Reply) workload.Outcome {
	if r == nil {
		return workload.Unknown
	}
	text := r.Err()
	if text == "" {
		return workload.Acked
	}
	word, _, _ := strings.Cut(text, " ")
	w.mu.Lock()
	w.errors[word]++
	w.mu.Unlock()
	if word == "UNCERTAIN" {
		return workload.Unknown
	}
	if !slices.Contains(rejections, word) {
		w.violate("%.100q: unexpected error %q", s.commands, text)
	}
	return workload.Rejected
}

// step is one operation: commands that are sent together, where the last reply gives the outcome.
// done is called once.
type step struct {
	commands [][]string
	done     func(workload.Outcome, *wire.Reply)
}

func newRand(seed, stream uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, stream)) }

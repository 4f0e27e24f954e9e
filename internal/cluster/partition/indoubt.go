package partition

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// inDoubtTracker determines the outcome of this replica's own entries if it loses the leadership
// while they are in flight. If an entry commits, this replica applies it under whichever leader and so
// has its results. If the replica applies an entry of a later term first, the entry can never commit.
type inDoubtTracker struct {
	mu      sync.Mutex
	entries map[fsm.EntryID]*trackedEntry
}

type trackedEntry struct {
	id fsm.EntryID
	// restores is Machine.Restores at the time of the proposal. If it has changed, a snapshot may
	// have included the entry unnoticed.
	restores uint64
	applied  chan struct{}
	results  []op.Result // set before applied is closed
}

// begin starts to track an entry before it is proposed. It returns nil for an entry without
// timestamps.
func (f *inDoubtTracker) begin(first op.Timestamp, term, restores uint64) *trackedEntry {
	if first == 0 {
		return nil
	}
	e := &trackedEntry{id: fsm.EntryID{Term: term, First: first}, restores: restores, applied: make(chan struct{})}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.entries == nil {
		f.entries = map[fsm.EntryID]*trackedEntry{}
	}
	f.entries[e.id] = e
	return e
}

func (f *inDoubtTracker) end(e *trackedEntry) {
	if e != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.entries, e.id)
	}
}

// applied is called for every applied entry.
func (f *inDoubtTracker) applied(id fsm.EntryID, results []op.Result) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if e := f.entries[id]; e != nil {
		e.results = results
		close(e.applied)
		delete(f.entries, id)
	}
}

// inDoubtTimeout limits the wait for the outcome of an entry. Its clients have timed out by then.
const (
	inDoubtTimeout      = 10 * time.Second
	inDoubtPollInterval = 5 * time.Millisecond
)

// awaitOutcome waits for the outcome of an entry that Raft has lost track of.
func (pr *proposer) awaitOutcome(e entry, cause error) ([]op.Result, error) {
	uncertain := fmt.Errorf("%w: %w", ErrUncertain, cause)
	if e.tracked == nil {
		return nil, uncertain
	}
	defer pr.inDoubt.end(e.tracked)
	ctx, cancel := context.WithTimeout(pr.ctx, inDoubtTimeout)
	defer cancel()
	for over := false; ; over = !clock.Pause(ctx, inDoubtPollInterval) {
		term, err := pr.group.CommittedTerm(ctx)
		select {
		case <-e.tracked.applied: // also after the timeout: it may have been applied at the last moment
			return e.tracked.results, nil
		default:
		}
		later := err == nil && term > e.tracked.id.Term
		// An entry that was not applied here before the partition was frozen never takes effect.
		ended := over && pr.subsumed.Load() && pr.Frozen()
		switch {
		case (later || ended) && pr.machine.Restores() == e.tracked.restores:
			return nil, ErrNotLeader
		case later || over:
			return nil, uncertain
		}
	}
}

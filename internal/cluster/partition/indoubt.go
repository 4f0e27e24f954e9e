package partition

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
)

// inDoubtTracker tells what becomes of this replica's own entries when it loses the leadership while they are in flight. They are known by
// their first timestamp, which no other entry has. When the state machine gets an entry, its results are here, whoever leads; when it
// has got one of a later term and not this one, this one will never come.
type inDoubtTracker struct {
	mu          sync.Mutex
	byTimestamp map[op.Timestamp]*trackedEntry
}

type trackedEntry struct {
	first    op.Timestamp
	term     uint64
	restores uint64 // of the state machine, when it was proposed: what a snapshot has brought is not seen here
	applied  chan struct{}
	results  []op.Result // set before applied is closed
}

// begin notes an entry that is to be proposed. Those without timestamps have no fate.
func (f *inDoubtTracker) begin(first op.Timestamp, term, restores uint64) *trackedEntry {
	if first == 0 {
		return nil
	}
	e := &trackedEntry{first: first, term: term, restores: restores, applied: make(chan struct{})}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byTimestamp == nil {
		f.byTimestamp = map[op.Timestamp]*trackedEntry{}
	}
	f.byTimestamp[first] = e
	return e
}

func (f *inDoubtTracker) end(e *trackedEntry) {
	if e != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.byTimestamp, e.first)
	}
}

// applied is told of each entry that was applied.
func (f *inDoubtTracker) applied(first op.Timestamp, results []op.Result) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if e := f.byTimestamp[first]; e != nil {
		e.results = results
		close(e.applied)
		delete(f.byTimestamp, first)
	}
}

// fateTimeout is for how long an entry's fate is waited for. Who waits for its units has given up by then.
const (
	inDoubtTimeout      = 10 * time.Second
	inDoubtPollInterval = 5 * time.Millisecond
)

// awaitOutcome finds out what has become of an entry whose end Raft does not know any more.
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
		case <-e.tracked.applied: // also if it is over: it may have been at the last moment
			return e.tracked.results, nil
		default:
		}
		later := err == nil && term > e.tracked.term
		ended := over && pr.subsumed.Load() && pr.frozen() // what was not applied here before the partition was frozen never will be
		switch {
		case (later || ended) && pr.machine.Restores() == e.tracked.restores:
			return nil, ErrNotLeader
		case later || over:
			return nil, uncertain
		}
	}
}

package raftgroup

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// watchdog notices a leader that refuses everything because of a leadership transfer that does not end (hashicorp/raft#696: one
// that was interrupted leaves the flag set, and the replica refuses every write when it leads again).
type watchdog struct {
	start time.Time
	since atomic.Int64 // ns from start to the first refusal in a row, plus one; 0: none
}

func (w *watchdog) clear() {
	if w.since.Load() != 0 {
		w.since.Store(0)
	}
}

// refused notes a refusal and tells whether the first in a row is longer ago than limit.
func (w *watchdog) refused(limit time.Duration) bool {
	now := int64(time.Since(w.start)) + 1
	if w.since.CompareAndSwap(0, now) {
		return false
	}
	first := w.since.Load()
	return first != 0 && now-first > int64(limit)
}

// refusedByTransfer restarts the instance if it is the watchdog's case.
func (i *instance) refusedByTransfer() {
	if i.group.watchdog.refused(2 * i.group.host.cfg.Timing.ElectionTimeout) {
		i.requestRestart()
	}
}

// transferPause is how long no leadership is offered to a voter again after it did not take one: longer than Raft waits between two tries
// to reach a follower.
const transferPause = time.Minute

// transfers has one transfer to a voter at a time, and none soon after one that failed. A transfer first leaves an order to replicate with
// what replicates to that voter, which has room for one order and does not take it while it waits for a voter that can't be reached. The
// second order would block Raft's goroutines for ever, and with them refuse proposals in later terms (raft#696, against which there
// is the watchdog).
type transfers struct {
	mu    sync.Mutex
	until map[string]time.Time // by voter; the zero time while one is under way
}

func (t *transfers) begin(to string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if until, ok := t.until[to]; ok && (until.IsZero() || time.Now().Before(until)) {
		return fmt.Errorf("a leadership transfer to %q is in progress or failed less than %v ago; retry later", to, transferPause)
	}
	if t.until == nil {
		t.until = map[string]time.Time{}
	}
	t.until[to] = time.Time{}
	return nil
}

func (t *transfers) end(to string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil || errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipTransferInProgress) { // no order was left
		delete(t.until, to)
		return
	}
	t.until[to] = time.Now().Add(transferPause)
}

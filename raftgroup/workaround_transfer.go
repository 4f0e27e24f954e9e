package raftgroup

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// watchdog detects a leader that rejects everything because a leadership transfer never ends. An
// interrupted transfer leaves Raft's in-progress flag set, and the replica rejects every write when
// it leads again (hashicorp/raft#696).
type watchdog struct {
	start time.Time
	// since is 1 plus the nanoseconds from start to the first of consecutive rejections, or 0 if
	// there is none.
	since atomic.Int64
}

func (w *watchdog) clear() {
	if w.since.Load() != 0 {
		w.since.Store(0)
	}
}

// refused records a rejection and reports whether consecutive rejections have lasted longer than
// limit.
func (w *watchdog) refused(limit time.Duration) bool {
	now := int64(time.Since(w.start)) + 1
	if w.since.CompareAndSwap(0, now) {
		return false
	}
	first := w.since.Load()
	return first != 0 && now-first > int64(limit)
}

// refusedByTransfer records a rejection and restarts the instance if the transfer is stuck.
func (i *instance) refusedByTransfer() {
	if i.group.watchdog.refused(2 * i.group.host.cfg.Timing.ElectionTimeout) {
		i.requestRestart()
	}
}

// transferPause is how long a voter is not offered leadership after a failed transfer. It exceeds
// Raft's longest replication backoff.
const transferPause = time.Minute

// transfers allows one transfer per voter at a time, and none soon after a failed one. A transfer
// first queues a trigger for the voter's replication goroutine. That queue has one slot and is not
// drained while the voter is unreachable. A second trigger would block Raft's goroutines forever,
// and Raft would reject proposals in later terms (hashicorp/raft#696).
type transfers struct {
	mu    sync.Mutex
	until map[string]time.Time // by voter; the zero time while a transfer is in progress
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
	// No trigger is left in the queue.
	if err == nil || errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		delete(t.until, to)
		return
	}
	t.until[to] = time.Now().Add(transferPause)
}

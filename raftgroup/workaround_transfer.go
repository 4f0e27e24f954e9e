package raftgroup

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// refusedByTransfer records a rejection, and restarts a leader that rejects everything because a
// leadership transfer never ends. An interrupted transfer leaves Raft's in-progress flag set, and the
// replica rejects every write when it leads again (hashicorp/raft#696).
func (i *instance) refusedByTransfer() {
	i.refusingSince.CompareAndSwap(nil, new(time.Now()))
	first := i.refusingSince.Load()
	step := i.group.host.cfg.Timing.ElectionTimeout + time.Duration(i.transferExtra.Load())
	if first != nil && time.Since(*first) > 2*step {
		i.requestRestart()
	}
}

// transferAppends is the number of appends for which each step of a transfer allows.
const transferAppends = 3

// allowForTransfer extends Raft's election timeout, which limits both steps of a transfer: the voter
// catches up, and then stores its vote. A leader that resumed its writes during the second step
// would make the voter lose the election, and be deposed all the same.
func (i *instance) allowForTransfer(to raft.ServerAddress) {
	took := i.transport.followers.storeTime(to, i.raft.CurrentTerm())
	extra := transferAppends * min(took, i.group.host.cfg.Timing.ElectionTimeout)
	i.transferExtra.Store(int64(extra))
	i.setElectionTimeout(extra)
}

// transferRequest is a TimeoutNow request with its sender's term. Raft's own request has none, so a late
// copy would depose the leader of any later term.
type transferRequest struct {
	raft.TimeoutNowRequest
	term uint64
}

var errTransferOutdated = errors.New("the leadership transfer is from an earlier term")

// TransferPause is how long a voter is not offered leadership after a failed transfer. It exceeds
// Raft's longest replication backoff.
const TransferPause = time.Minute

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
		return fmt.Errorf("a leadership transfer to %q is in progress or failed less than %v ago; retry later", to, TransferPause)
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
	t.until[to] = time.Now().Add(TransferPause)
}

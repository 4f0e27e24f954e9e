package raftgroup

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const resendAfter = 10 * time.Millisecond

// resend makes Raft retry entries after a lost message. Raft itself retries only with the next
// entry or after CommitTimeout. A write that needs this follower, because another one is down,
// would wait most of a second. So resend appends a barrier if entries are still uncommitted.
func (t *groupTransport) resend() {
	if !t.resending.CompareAndSwap(false, true) {
		return
	}
	time.AfterFunc(resendAfter, func() {
		defer t.resending.Store(false)
		inst := t.g.instance.Load()
		if inst != nil && inst.raft.State() == raft.Leader && inst.raft.CommitIndex() < inst.raft.LastIndex() {
			_ = inst.barrier()
		}
	})
}

// awaitFollowerMax limits how long a replication failure is hidden from Raft. Together with Raft's
// own backoff it must stay below TransferPause.
const awaitFollowerMax = 30 * time.Second

// awaitFollower waits until an unreachable follower responds to a heartbeat. Raft doubles its
// backoff with each failure, up to ten seconds, and sleeps it out even after the follower is back.
// During that time the group could not tolerate another failure.
func (t *transport) awaitFollower(to raft.ServerAddress) {
	select {
	case <-t.followers.nextHeartbeat(to):
	case <-time.After(awaitFollowerMax):
	case <-t.ctx.Done():
	}
}

// appendBytesMax limits the entry bytes in one message. A single larger entry is sent alone.
const appendBytesMax = 1 << 20

// limitAppendSize truncates a request to appendBytesMax. Raft limits only the number of entries, so
// it would retry forever a message that exceeds the frame size or the call timeout. Raft continues
// after the last entry that req holds when the call returns. The commit index is capped at that
// entry, so that the follower does not commit conflicting entries after it.
func limitAppendSize(req *raft.AppendEntriesRequest) {
	size := 0
	for i, e := range req.Entries {
		size += len(e.Data) + len(e.Extensions)
		if size > appendBytesMax && i > 0 {
			req.Entries = req.Entries[:i]
			req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.Entries[i-1].Index)
			return
		}
	}
}

// fillEntriesMax limits the entries of a request that fillAppend has extended.
const fillEntriesMax = 8192

// fillAppend extends a request that Raft has limited to Timing.MaxAppendEntries. Each request costs a sync, so a
// follower with a slow disk would fall ever further behind, and its group would stop when it needs that follower.
// As with limitAppendSize, Raft continues after the last entry of req.
func (t *groupTransport) fillAppend(to raft.ServerAddress, req *raft.AppendEntriesRequest) {
	inst := t.g.instance.Load()
	if inst == nil || len(req.Entries) < t.g.host.cfg.Timing.MaxAppendEntries || t.followers.matched(to, req.Term) != req.PrevLogEntry {
		return
	}
	entries, size := slices.Clip(req.Entries), entryBytes(req.Entries)
	last := min(inst.raft.LastIndex(), req.PrevLogEntry+fillEntriesMax)
	for index := lastOf(req).index + 1; index <= last && size < appendBytesMax; index++ {
		e := new(raft.Log)
		if t.g.store.log.GetLog(index, e) != nil {
			break
		}
		entries, size = append(entries, e), size+len(e.Data)
	}
	if leads(inst) == req.Term { // Otherwise another leader may have replaced entries meanwhile.
		req.Entries = entries
	}
}

// barrierWaitMax limits the wait in joinBarrier. The barrier usually follows within microseconds.
const barrierWaitMax = 5 * time.Millisecond

// joinBarrier extends a request that ends with a new leader's no-op entry by the barrier of
// becomeReady, so that the follower stores both with one sync. Raft has no call to wait for the
// no-op entry itself. It could have sent the same request a moment later.
func (t *groupTransport) joinBarrier(req *raft.AppendEntriesRequest) {
	last := req.Entries[len(req.Entries)-1]
	if last.Type != raft.LogNoop || last.Term != req.Term {
		return
	}
	added := t.g.store.log.unstable.nextAdd()
	if end, _ := t.g.store.log.LastIndex(); end == last.Index {
		select {
		case <-added:
		case <-time.After(barrierWaitMax):
		}
	}
	t.extend(req)
}

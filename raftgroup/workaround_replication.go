package raftgroup

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// resend has entries sent again that a message did not bring to a follower. Raft does that with the next entry, or else when it tells its commit index:
// a write that needs that follower, as another one is away, would wait for most of a second. So an entry of Raft's own follows, unless others were
// enough for all there is.
type resend struct {
	group *Group
	armed atomic.Bool
}

const resendAfter = 10 * time.Millisecond

// failed is told that entries did not arrive, or that their arrival was not seen.
func (s *resend) failed() {
	if !s.armed.CompareAndSwap(false, true) {
		return
	}
	time.AfterFunc(resendAfter, func() {
		defer s.armed.Store(false)
		if inst := s.group.instance.Load(); inst != nil && inst.raft.State() == raft.Leader && inst.raft.CommitIndex() < inst.raft.LastIndex() {
			_ = inst.barrier()
		}
	})
}

// awaitFollowerMax is for how long Raft is not told that a follower could not be reached. With a pause of Raft's own behind it, it must stay below
// transferPause.
const awaitFollowerMax = 30 * time.Second

// awaitFollower waits until a follower that could not be reached answers a heartbeat. Raft doubles its pause with each failure that it is told
// of, up to ten seconds, and goes through with it when the follower is back: meanwhile the group could not spare another one.
func (t *transport) awaitFollower(to raft.ServerAddress) {
	over := time.NewTimer(awaitFollowerMax)
	defer over.Stop()
	select {
	case <-t.followers.nextHeartbeat(to):
	case <-over.C:
	case <-t.ctx.Done():
	}
}

// appendBytesMax is how many bytes of entries go in one message, unless one entry has more.
const appendBytesMax = 1 << 20

// limitAppendSize leaves as many entries in a request as one message takes. Raft bounds only their number, and entries can be large: a follower
// that is behind would be sent the same message again and again, which is too long for a frame, or for the time that a call has. Raft goes
// on behind the last entry that req has when it was answered. The commit index goes no further than the entries, so that a follower which
// has others behind them takes none of those for committed.
func limitAppendSize(req *raft.AppendEntriesRequest) {
	size := 0
	for i, e := range req.Entries {
		if size += len(e.Data) + len(e.Extensions); size > appendBytesMax && i > 0 {
			req.Entries = req.Entries[:i]
			req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.Entries[i-1].Index)
			return
		}
	}
}

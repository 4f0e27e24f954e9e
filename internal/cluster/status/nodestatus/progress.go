package nodestatus

import (
	"maps"
	"sync"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/raftgroup"
)

// A member is caught up if it meets two conditions when it is polled:
//
//  1. It is close to the leader: at most caughtUpEntries behind, or at most caughtUpLag. The second
//     bound is for busy groups, which commit more entries than that while a report is cached.
//  2. It makes progress: it has applied everything that the leader had applied stalledAfter earlier.
//     A few large entries can otherwise keep a member close to the leader indefinitely.
const (
	caughtUpEntries = 256
	caughtUpLag     = time.Second
	// stalledAfter allows for an idle follower, which learns of a commit up to a second late.
	stalledAfter = 3 * time.Second

	sampleInterval = 250 * time.Millisecond
)

// sample is the index of the last command that a local replica had applied at some time. Raft's commit
// index would not do, because followers do not count no-op and barrier entries as applied.
type sample struct {
	at    time.Duration // on the monotonic clock
	index uint64
}

// samples is the recent history of one replica, oldest first.
type samples []sample

// before returns the last index recorded at or before a time. ok is false if there is none.
func (ss samples) before(at time.Duration) (index uint64, ok bool) {
	for i := len(ss) - 1; i >= 0; i-- {
		if ss[i].at <= at {
			return ss[i].index, true
		}
	}
	return 0, false
}

// reachedIndex returns the index up to which a member has both the state and the log. The state in a snapshot is newer
// than the snapshot's index, so the state alone can be current while the member cannot store the next entry.
// Only a leader knows the logs of the members.
func reachedIndex(member *placement.ReplicaReport, local *raftgroup.Status, id string) uint64 {
	if !local.Leader {
		return member.Applied
	}
	return min(member.Applied, local.Stored[id])
}

// caughtUp reports whether a member that had reached an index when it was polled has caught up with the local leader.
func (ss samples) caughtUp(reached uint64, polled time.Duration, commit uint64) bool {
	if reached == 0 {
		return false
	}
	recent, known := ss.before(polled - caughtUpLag)
	near := reached+caughtUpEntries >= commit || known && reached >= recent
	overdue, _ := ss.before(polled - stalledAfter)
	return near && reached >= overdue
}

// stuckAfter is how long a healthy leader on fast disks and links may apply nothing while entries wait. A busy store
// holds back writes for seconds.
const stuckAfter = 10 * time.Second

// backlog follows the entries that wait in the log of a leader.
type backlog struct {
	standstill
	stuck bool
}

// observe reports whether the group is stuck. write is the time for a healthy write. The verdict lasts until the leader
// applies an entry, although the bytes in flight vary between the attempts to send them.
func (b *backlog) observe(now time.Duration, status *raftgroup.Status, write time.Duration) bool {
	waited := b.standstill.observe(now, status.Applied, max(status.Last, status.Storing))
	allowed := stuckAfter + write + raftgroup.TransferTime(status.SendingBytes)
	b.stuck = waited > allowed || b.stuck && waited > 0
	return b.stuck
}

// history holds the samples of the local replicas.
type history struct {
	mu sync.Mutex
	by map[uint32]samples
}

// record adds a replica's applied index and returns its samples, which the caller must not modify.
func (h *history) record(id uint32, now time.Duration, index uint64) samples {
	h.mu.Lock()
	defer h.mu.Unlock()
	ss := h.by[id]
	if n := len(ss); n > 0 && (ss[n-1].index == index || now < ss[n-1].at+sampleInterval) {
		return ss
	}
	for len(ss) > 1 && ss[1].at <= now-liveFor-stalledAfter {
		ss = ss[1:]
	}
	if h.by == nil {
		h.by = map[uint32]samples{}
	}
	h.by[id] = append(ss, sample{now, index})
	return h.by[id]
}

// retain drops the samples of the replicas that are not open.
func (h *history) retain(open map[uint32]bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.by, func(id uint32, _ samples) bool { return !open[id] })
}

package partition

import (
	"sync/atomic"
	"time"
)

// A leader sends each entry to all followers, so its link can limit a cluster whose disks and cores are idle. No counter shows
// the capacity of a link. But the time for a commit otherwise depends only on the distance and the disks, so a large entry that
// takes much longer than these explain has waited for the link.
const (
	// sendingBytesMin is the size from which an entry can be slow because of the link.
	sendingBytesMin = 4 << 10
	// syncsPerCommit covers the sync of the leader and of a follower, each of which may wait for the one in progress.
	syncsPerCommit = 4
	// sendingSlack is a delay that the schedulers of busy nodes explain.
	sendingSlack = 30 * time.Millisecond
)

// SendingMeter sums the time for which at least one entry of a node has waited for its link. It is safe for concurrent use.
type SendingMeter struct {
	total atomic.Int64
	until atomic.Int64 // the end of the last wait, on the monotonic clock
}

// Total returns the sum.
func (m *SendingMeter) Total() time.Duration { return time.Duration(m.total.Load()) }

// add adds a wait that has just ended, without the part that other waits cover.
func (m *SendingMeter) add(began, ended time.Duration) {
	covered := time.Duration(m.until.Swap(int64(ended)))
	m.total.Add(int64(max(0, ended-max(began, covered))))
}

// commitTimer finds the entries of one partition that have waited for the link.
type commitTimer struct {
	// fastest is the shortest time for a commit so far, which stands for the distance to the quorum.
	fastest time.Duration
	seen    bool
}

// waitedForLink takes the size of an entry, its time until the commit, and the duration of a sync.
func (c *commitTimer) waitedForLink(bytes int, took, sync time.Duration) bool {
	if !c.seen || took < c.fastest {
		c.fastest, c.seen = took, true
	}
	return bytes >= sendingBytesMin && took > 2*c.fastest+syncsPerCommit*sync+sendingSlack
}

// measure records the times of an entry that has just been applied.
func (pr *proposer) measure(e *entry) {
	now := pr.cfg.Clock.Mono()
	pr.cfg.Metrics.Commit.Observe(now - e.proposed)
	applying := time.Duration(pr.stats.applying.Load()) - e.applyingBefore
	if pr.commits.waitedForLink(len(e.data), max(0, now-e.proposed-applying), pr.cfg.Pace.Sync()) {
		pr.cfg.Metrics.Sending.add(e.proposed, now)
	}
}

// Package pace estimates how long a healthy cluster takes for its work.
//
// A write takes a millisecond on one cluster, and over four seconds on another with slow disks. No fixed timeout
// suits both: it would either abort all commits of the second, or let a failed node block the keys of the first for
// a long time. A timeout that waits for writes is therefore a fixed time plus an estimate of this package.
//
// The estimates follow the disks and the links, and not the latency of writes, so a backlog of writes or an election does
// not raise them. Nodes need not agree on them, because no safety argument rests on a timeout.
//
// A node that is slow often fails soon afterwards. A time that other nodes must then wait out, such as the deadline of a
// commit, therefore uses the estimates of the majority. The other estimates are for times that end with their node.
package pace

import (
	"cmp"
	"sync/atomic"
	"time"
)

const (
	// A write waits for the log entry before its own, and each entry waits for the sync in progress. The oracle may
	// need a further sync.
	syncsPerWrite = 5
	// A write is forwarded and gets a timestamp and a quorum. Each stage may wait for the request before it.
	roundTripsPerWrite = 8
	// roundTripsPerForward of them may be those of any node, whose write a leader awaits.
	roundTripsPerForward = 2
	// A commit writes intents, its commit point and their resolution. It may first resolve the intent of another.
	writesPerCommit = 4
	// commitsPerContention is the number of other commits that a request outwaits.
	commitsPerContention = 4

	// reportTime is how long the other nodes take to report a slowdown that they share with this one.
	reportTime = 3 * time.Second
	// ownSlack is the difference between disks that does not matter.
	ownSlack = 20 * time.Millisecond

	// roundTripMax bounds the effect of nodes that are short of CPU, and so answer late.
	roundTripMax = 250 * time.Millisecond
	// WriteMax and CommitMax bound the estimates, so that the timeouts still end while disks hang.
	WriteMax  = 5 * time.Second
	CommitMax = writesPerCommit * WriteMax
)

// Reading is what a node has measured.
type Reading struct {
	// Sync is how long a sync takes on most nodes.
	Sync time.Duration
	// QuorumRoundTrip is the time in which most nodes reach a majority. It is the lower bound of the other round trips.
	QuorumRoundTrip time.Duration
	// GroupRoundTrip is the longest time in which this node reaches the leader and a quorum of a group.
	GroupRoundTrip time.Duration
	// PeerRoundTrip is the time in which this node reaches most of the others.
	PeerRoundTrip time.Duration
	// InEveryQuorum is set if the cluster is so small that every write waits for this node's disk.
	InEveryQuorum bool

	// slowerSince is when OwnSync rose far above Sync, or zero if it is not there.
	slowerSince time.Time
}

// Meter holds the estimates of one node. It is safe for concurrent use. All estimates of a nil Meter are 0.
type Meter struct {
	// OwnSync, unless it is nil, returns how long this node's syncs take now. It shows a change before Set does.
	OwnSync func() time.Duration

	last atomic.Pointer[Reading]
}

// Set records a reading. The caller takes at least one each second.
func (m *Meter) Set(r Reading) {
	r.QuorumRoundTrip = min(r.QuorumRoundTrip, roundTripMax)
	r.GroupRoundTrip = min(max(r.GroupRoundTrip, r.QuorumRoundTrip), roundTripMax)
	r.PeerRoundTrip = min(max(r.PeerRoundTrip, r.GroupRoundTrip), roundTripMax)
	if m.ownSync() > 2*r.Sync+ownSlack {
		r.slowerSince = cmp.Or(m.reading().slowerSince, time.Now())
	}
	m.last.Store(&r)
}

func (m *Meter) reading() Reading {
	if m == nil || m.last.Load() == nil {
		return Reading{}
	}
	return *m.last.Load()
}

func (m *Meter) ownSync() time.Duration {
	if m == nil || m.OwnSync == nil {
		return 0
	}
	return m.OwnSync()
}

// RoundTrip returns the time for a call to another node that waits for nothing there.
func (m *Meter) RoundTrip() time.Duration { return m.reading().PeerRoundTrip }

// Sync returns how long a sync takes on most nodes, or on this one if that is longer.
func (m *Meter) Sync() time.Duration { return max(m.reading().Sync, m.ownSync()) }

// Write returns the time for one write to a partition.
func (m *Meter) Write() time.Duration {
	r := m.reading()
	othersMayBeAsSlow := r.slowerSince.IsZero() || time.Since(r.slowerSince) < reportTime
	if r.InEveryQuorum || othersMayBeAsSlow {
		r.Sync = max(r.Sync, m.ownSync())
	}
	network := roundTripsPerForward*r.PeerRoundTrip + (roundTripsPerWrite-roundTripsPerForward)*r.GroupRoundTrip
	return min(syncsPerWrite*r.Sync+network, WriteMax)
}

// Commit returns the time for one commit across partitions, until its intents are resolved.
func (m *Meter) Commit() time.Duration { return writesPerCommit * m.Write() }

// Contention returns the time for which other commits may hold up a request on the same keys.
func (m *Meter) Contention() time.Duration { return commitsPerContention * m.Commit() }

// MajorityWrite is Write for a time that others must wait out. No disk counts that a quorum can do without. A single
// distant node counts only if writes must pass through it, and then without the allowance for earlier requests, which
// is half of the round trips.
func (m *Meter) MajorityWrite() time.Duration {
	r := m.reading()
	if r.InEveryQuorum {
		r.Sync = max(r.Sync, m.ownSync())
	}
	return min(syncsPerWrite*r.Sync+roundTripsPerWrite*max(r.QuorumRoundTrip, r.GroupRoundTrip/2), WriteMax)
}

// MajorityCommit is Commit for a time that others must wait out.
func (m *Meter) MajorityCommit() time.Duration { return writesPerCommit * m.MajorityWrite() }

// MajorityContention is Contention for a time that others must wait out.
func (m *Meter) MajorityContention() time.Duration { return commitsPerContention * m.MajorityCommit() }

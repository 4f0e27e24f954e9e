// Package pace estimates how long a healthy cluster takes for its work.
//
// A write takes a millisecond on one cluster, and over four seconds on another with slow disks. No fixed timeout
// suits both: it would either abort all commits of the second, or let a failed node block the keys of the first for
// a long time. A timeout that waits for writes is therefore a fixed time plus an estimate of this package.
//
// The estimates follow the disks and the links, and not the latency of writes, so a backlog of writes or an election does
// not raise them. Nodes need not agree on them, because no safety argument rests on a timeout.
package pace

import (
	"sync/atomic"
	"time"
)

const (
	// A write waits for the log entry before its own, and each entry waits for the sync in progress. The oracle may
	// need a further sync.
	syncsPerWrite = 5
	// A write is forwarded and gets a timestamp and a quorum. Each stage may wait for the request before it.
	roundTripsPerWrite = 8
	// A commit writes intents, its commit point and their resolution. It may first resolve the intent of another.
	writesPerCommit = 4
	// commitsPerContention is the number of other commits that a request outwaits.
	commitsPerContention = 4

	// ownReadingsMax is how many readings the other nodes take to report a slowdown that they share with this one.
	ownReadingsMax = 3
	// ownSlack is the difference between disks that does not matter.
	ownSlack = 20 * time.Millisecond

	// roundTripMax bounds the effect of nodes that are short of CPU, and so answer late.
	roundTripMax = 250 * time.Millisecond
	// WriteMax and CommitMax bound the estimates, so that the timeouts still end while disks hang.
	WriteMax  = 5 * time.Second
	CommitMax = writesPerCommit * WriteMax
)

// Meter holds the estimates of one node. It is safe for concurrent use. All estimates of a nil Meter are 0.
type Meter struct {
	// OwnSync, unless it is nil, returns how long this node's syncs take now. It shows a change before Set does.
	OwnSync func() time.Duration

	sync, roundTrip atomic.Int64
	// slower counts the consecutive readings in which OwnSync was far above the usual time.
	slower atomic.Int64
}

// Set records a reading: how long a sync takes on most nodes, and a round trip to them. The caller takes one each second.
func (m *Meter) Set(sync, roundTrip time.Duration) {
	m.sync.Store(int64(sync))
	m.roundTrip.Store(int64(min(roundTrip, roundTripMax)))
	if m.OwnSync != nil && m.OwnSync() > 2*sync+ownSlack {
		m.slower.Add(1)
	} else {
		m.slower.Store(0)
	}
}

// RoundTrip returns the time for a call to another node that waits for nothing there.
func (m *Meter) RoundTrip() time.Duration {
	if m == nil {
		return 0
	}
	return time.Duration(m.roundTrip.Load())
}

// Write returns the time for one write to a partition.
func (m *Meter) Write() time.Duration {
	if m == nil {
		return 0
	}
	sync := time.Duration(m.sync.Load())
	if m.OwnSync != nil && m.slower.Load() <= ownReadingsMax { // Otherwise the others commit without this disk.
		sync = max(sync, m.OwnSync())
	}
	return min(syncsPerWrite*sync+roundTripsPerWrite*m.RoundTrip(), WriteMax)
}

// Commit returns the time for one commit across partitions, until its intents are resolved.
func (m *Meter) Commit() time.Duration { return writesPerCommit * m.Write() }

// Contention returns the time for which other commits may hold up a request on the same keys.
func (m *Meter) Contention() time.Duration { return commitsPerContention * m.Commit() }

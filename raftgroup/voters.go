package raftgroup

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// voters caches the latest configuration, because reads are too frequent to query Raft each time.
//
// On a leader a configuration takes effect when it is appended, and it passes through the log store
// before Raft uses it. The cache is therefore at most one change away from Raft's view. Majorities
// of two consecutive configurations overlap, so a quorum of either proves the same. A new leader
// first reloads the configuration from Raft (reset), because as a follower it may have truncated
// one.
type voters struct {
	self raft.ServerID
	view atomic.Pointer[view]

	mu      sync.Mutex
	index   uint64 // index of the view's entry, or 0 if it came from Raft
	changes uint64 // number of calls of entry
}

// view lists the voters from this replica's perspective.
type view struct {
	others []string // addresses
	ids    []string // ids of the others, in the same order
	self   bool
	quorum int // majority of all voters
}

func newView(self raft.ServerID, c raft.Configuration) *view {
	v := &view{}
	for _, s := range c.Servers {
		switch {
		case s.Suffrage != raft.Voter:
		case s.ID == self:
			v.self = true
		default:
			v.others = append(v.others, string(s.Address))
			v.ids = append(v.ids, string(s.ID))
		}
	}
	n := len(v.others)
	if v.self {
		n++
	}
	v.quorum = n/2 + 1
	return v
}

// entry adopts the configuration of an appended or committed entry, unless a later one is known.
func (v *voters) entry(l *raft.Log) {
	configuration := raft.DecodeConfiguration(l.Data)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.changes++
	if l.Index >= v.index {
		v.index = l.Index
		v.view.Store(newView(v.self, configuration))
	}
}

// reset adopts Raft's latest configuration. It retries if an entry arrived meanwhile, because a
// truncated entry with a higher index may have hidden that one.
func (v *voters) reset(latest func() raft.Configuration) {
	for {
		v.mu.Lock()
		before := v.changes
		v.mu.Unlock()
		configuration := latest()
		v.mu.Lock()
		same := v.changes == before
		if same {
			v.index = 0
			v.view.Store(newView(v.self, configuration))
		}
		v.mu.Unlock()
		if same {
			return
		}
	}
}

func (v *voters) load() *view { return v.view.Load() }

// quorumWith reports whether this replica and the voter with the given ID form a quorum.
func (v *view) quorumWith(voter string) bool {
	return v.self && v.quorum <= 2 && slices.Contains(v.ids, voter)
}

// othersNeeded returns how many other voters form a quorum with this replica.
func (v *view) othersNeeded() int {
	if v.self {
		return v.quorum - 1
	}
	return v.quorum
}

package fakegroup

import (
	"slices"
	"time"

	"kahuna/raftgroup"
)

// log is the committed log of a group. The fabric's mutex guards it.
type log struct {
	f        *Fabric
	id       uint32
	base     uint64 // index before the first retained entry
	entries  []entry
	term     uint64
	leader   *replica // nil if there is no leader
	began    uint64   // index of the first entry of the current term
	members  []raftgroup.Peer
	replicas map[string]*replica // running replicas, by node
	changed  chan struct{}       // closed and replaced on every change
}

type entry struct {
	term    uint64
	data    []byte // nil unless the entry is for the state machine
	members []raftgroup.Peer
}

func (l *log) last() uint64 { return l.base + uint64(len(l.entries)) }

func (l *log) at(index uint64) *entry { return &l.entries[index-l.base-1] }

func (l *log) append(data []byte) (index uint64) {
	l.entries = append(l.entries, entry{l.term, data, l.members})
	l.change()
	return l.last()
}

func (l *log) change() {
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *log) member(node string) *raftgroup.Peer {
	if i := slices.IndexFunc(l.members, func(p raftgroup.Peer) bool { return p.ID == node }); i >= 0 {
		return &l.members[i]
	}
	return nil
}

func (l *log) isCut(node string) bool { return l.f.cut[node] }

// up returns a member's replica if it is running and reachable, or nil.
func (l *log) up(node string) *replica {
	if l.isCut(node) {
		return nil
	}
	return l.replicas[node]
}

// quorum reports whether a majority of the voters is running, reachable and initialised.
func (l *log) quorum() bool {
	voters, up := 0, 0
	for _, p := range l.members {
		if p.Voter {
			voters++
			if r := l.up(p.ID); r != nil && r.filled() {
				up++
			}
		}
	}
	return up > voters/2
}

// sendPiggyback stores the leader's piggybacked numbers on just enough voters to form a majority with it.
func (l *log) sendPiggyback() {
	from := l.f.piggybacks[l.leader.node]
	if from.Load == nil || from.Group != l.id {
		return
	}
	voters := slices.DeleteFunc(slices.Clone(l.members), func(p raftgroup.Peer) bool { return !p.Voter })
	missing := len(voters) / 2
	for _, p := range voters {
		if r := l.up(p.ID); missing > 0 && r != nil && r != l.leader && r.filled() {
			l.f.piggybacks[p.ID].Store(from.Load())
			missing--
		}
	}
}

// fits reports whether a replica may become the leader.
func (l *log) fits(r *replica) bool {
	p := l.member(r.node)
	return p != nil && p.Voter && l.up(r.node) == r && r.filled() && r.next > l.base
}

// watch elects leaders until the fabric is closed.
func (l *log) watch() {
	for {
		l.f.mu.Lock()
		changed := l.changed
		if l.leader != nil && (!l.fits(l.leader) || !l.quorum()) {
			l.leader = nil
			l.change()
			changed = l.changed
		}
		if l.leader != nil || !l.quorum() {
			l.f.mu.Unlock()
			select {
			case <-changed:
				continue
			case <-l.f.stop:
				return
			}
		}
		wait := 20*time.Millisecond + 10*l.f.draw() // an election
		l.f.mu.Unlock()
		if !l.f.sleep(wait) {
			return
		}
		l.f.mu.Lock()
		l.elect(nil)
		l.f.mu.Unlock()
	}
}

// elect makes the given replica, or else any eligible one, the leader.
func (l *log) elect(r *replica) {
	var able []*replica
	for _, p := range l.members {
		if r := l.up(p.ID); r != nil && l.fits(r) {
			able = append(able, r)
		}
	}
	if !l.quorum() || r == nil && l.leader != nil || r != nil && !slices.Contains(able, r) || len(able) == 0 {
		return
	}
	if r == nil {
		r = able[l.f.rng.IntN(len(able))]
	}
	l.term++
	l.leader, r.believes = r, l.term
	l.began = l.append(nil)
}

// sleep returns false if the fabric was closed.
func (f *Fabric) sleep(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-f.stop:
		return false
	}
}

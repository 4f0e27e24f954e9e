// Package fakegroup replaces Raft groups in simulations. All replicas of a group share one log, and
// leaders are chosen at random. It guarantees only what package raftgroup does: a leader can be
// deposed without knowing it, its proposals then either commit or end as uncertain, replicas apply
// at their own pace, and a new replica installs a snapshot. Without messages, votes, syncs and
// heartbeats, a run is much cheaper than over Raft and explores other interleavings.
package fakegroup

import (
	"math/rand/v2"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/raftgroup"
)

// Options configures a Fabric.
type Options struct {
	Delay      time.Duration // longest delay of any step
	LocalReads bool          // planted bug: a partition's leader serves reads without confirming its leadership
	// LateReads, if not 0, is how long half of the reads wait for the next entries after they have confirmed
	// the leadership. They resume while those are applied, as a goroutine may that was not scheduled.
	LateReads time.Duration
}

// Fabric holds the groups of one cluster.
type Fabric struct {
	o       Options
	stop    chan struct{}
	running sync.WaitGroup

	mu         sync.Mutex // guards the following fields and all groups; never held across a wait
	rng        *rand.Rand
	logs       map[uint32]*log
	cut        map[string]bool                // isolated nodes
	piggybacks map[string]raftgroup.Piggyback // by node
}

// New returns a fabric. Call Close after closing all replicas.
func New(seed uint64, o Options) *Fabric {
	return &Fabric{
		o: o, stop: make(chan struct{}), rng: rand.New(rand.NewPCG(seed, 23)),
		logs: map[uint32]*log{}, cut: map[string]bool{}, piggybacks: map[string]raftgroup.Piggyback{},
	}
}

// Close stops the fabric.
func (f *Fabric) Close() {
	close(f.stop)
	f.running.Wait()
}

// Cut isolates or reconnects a node.
func (f *Fabric) Cut(node string, off bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cut[node] = off
	for _, l := range f.logs {
		l.change()
	}
}

// Heal ends all cuts.
func (f *Fabric) Heal() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.cut)
	for _, l := range f.logs {
		l.change()
	}
}

// Kill removes a node's replicas from their groups, so that their later actions have no effect.
func (f *Fabric) Kill(node string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range f.logs {
		if r := l.replicas[node]; r != nil {
			r.leaveLog()
		}
	}
}

// Depose deposes the leader of each group with probability 1/n.
func (f *Fabric) Depose(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range f.logs {
		if f.rng.IntN(n) == 0 {
			l.leader = nil
			l.change()
		}
	}
}

// Elect makes a node the leader of a group. The previous leader learns of it only later.
func (f *Fabric) Elect(id uint32, node string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.logs[id]
	l.elect(l.up(node))
}

// delay returns a random delay. f.mu must not be held.
func (f *Fabric) delay() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.draw()
}

func (f *Fabric) draw() time.Duration { return time.Duration(f.rng.Int64N(int64(f.o.Delay))) }

// Groups opens the groups of a node.
func (f *Fabric) Groups(node string, piggyback raftgroup.Piggyback) partition.Groups {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.piggybacks[node] = piggyback
	return groups{f, node}
}

type groups struct {
	f    *Fabric
	node string
}

func (g groups) Close() error { return nil }

func (g groups) Expect([]uint32) {}

func (g groups) Open(cfg raftgroup.GroupConfig) (partition.Group, error) {
	return g.f.open(g.node, cfg), nil
}

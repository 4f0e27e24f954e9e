// Package fakegroup has replicated groups for simulations, in place of Raft's: a log that all replicas of a group share, and a leader that
// is chosen at random. It promises what package raftgroup does and no more: a leader may be deposed at any time and not know, what it
// proposes then ends as uncertain or is committed anyway, replicas apply at their own pace, those that were made anew take a snapshot.
// There are no messages, votes, syncs or heartbeats, so a run costs a small part of what it does over Raft, and another part is tried.
package fakegroup

import (
	"math/rand/v2"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/raftgroup"
)

// Options say how a fabric behaves.
type Options struct {
	Delay      time.Duration // that anything takes at most
	LocalReads bool          // a planted bug: a leader answers reads by what it believes
}

// Fabric is the groups of one cluster.
type Fabric struct {
	o       Options
	stop    chan struct{}
	running sync.WaitGroup

	mu   sync.Mutex // guards all that follows, and what the groups have; held across no wait
	rng  *rand.Rand
	logs map[uint32]*log
	cut  map[string]bool // nodes that are cut off from all others
}

// New makes a fabric. Close ends it, when all replicas are closed.
func New(seed uint64, o Options) *Fabric {
	return &Fabric{o: o, stop: make(chan struct{}), rng: rand.New(rand.NewPCG(seed, 23)), logs: map[uint32]*log{}, cut: map[string]bool{}}
}

// Close ends the fabric.
func (f *Fabric) Close() {
	close(f.stop)
	f.running.Wait()
}

// Cut cuts a node off from the groups of all others, or not any more.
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

// Kill takes a node's replicas out of their groups: nothing that they do from now on is seen by others.
func (f *Fabric) Kill(node string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range f.logs {
		if r := l.replicas[node]; r != nil {
			r.leaveLog()
		}
	}
}

// Depose ends the leadership of every group, with a chance of one in n each.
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

// Elect has a node lead a group. Who led it before goes on to believe so for a while.
func (f *Fabric) Elect(id uint32, node string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.logs[id]
	l.elect(l.up(node))
}

// delay is how long something takes. f.mu is not held.
func (f *Fabric) delay() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.draw()
}

func (f *Fabric) draw() time.Duration { return time.Duration(f.rng.Int64N(int64(f.o.Delay))) }

// Groups opens the groups of a node.
func (f *Fabric) Groups(node string) partition.Groups { return groups{f, node} }

type groups struct {
	f    *Fabric
	node string
}

func (g groups) Close() error { return nil }

func (g groups) Open(cfg raftgroup.GroupConfig) (partition.Group, error) {
	return g.f.open(g.node, cfg), nil
}

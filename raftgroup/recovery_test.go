package raftgroup

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

var healSeeds = flag.Int("heal-seeds", 10, "how many seeds TestAGroupHeals runs")

// Within a minute after any faults end, a group has a leader, accepts writes, confirms reads and
// converges. It also does so without any one replica.
func TestGroupRecoversFromFaults(t *testing.T) {
	longtest.SkipIfShort(t)
	for seed := range uint64(*healSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { testHealing(t, rand.New(rand.NewPCG(seed, 1))) })
	}
}

func testHealing(t *testing.T, r *rand.Rand) {
	timing := Timing{TrailingLogs: []uint64{1, 5, 50, 1000}[r.IntN(4)], MaxAppendEntries: []int{1, 4, 128}[r.IntN(3)]}
	inCluster(t, 3, 1, timing, func(t *testing.T, c *cluster) {
		k := &faultInjector{cluster: c, r: r, gates: map[*node]func(){}}
		c.wires.set(func() { c.wires.before = k.before })
		for range 80 {
			if r.IntN(8) == 0 {
				k.heal()
				time.Sleep(time.Duration(r.Int64N(int64(3 * time.Second))))
			}
			k.step()
			time.Sleep(time.Duration(r.Int64N(int64([]time.Duration{5 * time.Millisecond, 200 * time.Millisecond, 2 * time.Second}[r.IntN(3)]))))
		}
		k.heal()
		k.works(nil)
		for _, n := range k.nodes {
			if l := k.ready(nil); l == nil || votersOf(l.group.Status().Peers) < 3 {
				return
			}
			k.wires.isolate(n.id, true)
			k.works(n)
			k.wires.isolate(n.id, false)
			k.works(nil)
		}
	})
}

// faultInjector injects random faults into a cluster.
type faultInjector struct {
	*cluster
	r     *rand.Rand
	gates map[*node]func() // release hung disks
	wrote int

	mu    sync.Mutex // guards the fields below and dice
	dice  rand.PCG
	loss  int // percent of the messages
	delay time.Duration
	kind  byte // message kind that is always lost
}

func (k *faultInjector) before(_, _ string, request []byte) error {
	k.mu.Lock()
	lost := int(k.dice.Uint64()%100) < k.loss || request[0] == k.kind
	delay := time.Duration(k.dice.Uint64() % uint64(k.delay+1))
	k.mu.Unlock()
	time.Sleep(delay)
	if lost {
		return errCut
	}
	return nil
}

func (k *faultInjector) disturb(loss int, delay time.Duration, kind byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.loss, k.delay, k.kind = loss, delay, kind
}

func (k *faultInjector) heal() {
	k.disturb(0, 0, 0)
	k.wires.set(func() { clear(k.wires.cut) })
	for _, n := range k.nodes {
		k.healDisk(n)
		if n.host == nil {
			n.start()
		}
	}
}

func (k *faultInjector) healDisk(n *node) {
	n.refusal.Store(nil)
	if heal := k.gates[n]; heal != nil {
		heal()
		delete(k.gates, n)
	}
}

// ready returns a ready leader other than without, or nil.
func (k *faultInjector) ready(without *node) *node {
	for _, n := range k.nodes {
		if n != without && n.host != nil && n.group.Status().Ready {
			return n
		}
	}
	return nil
}

func (k *faultInjector) step() {
	n, other, l := k.nodes[k.r.IntN(len(k.nodes))], k.nodes[k.r.IntN(len(k.nodes))], k.ready(nil)
	if l != nil && k.r.IntN(3) == 0 {
		n = l
	}
	switch what := k.r.IntN(20); {
	case what < 2:
		k.wires.isolate(n.id, what == 0)
	case what == 2:
		k.wires.set(func() { k.wires.cut[[2]string{n.id, other.id}] = true })
	case what == 3:
		kinds := []byte{0, 0, kindAppend, kindInstall, kindVote, kindTimeoutNow, kindHeartbeats}
		k.disturb([]int{0, 10, 50}[k.r.IntN(3)], []time.Duration{0, 10 * time.Millisecond, 500 * time.Millisecond}[k.r.IntN(3)], kinds[k.r.IntN(len(kinds))])
	case what < 6 && n.host == nil:
		n.start()
	case what < 6:
		k.healDisk(n)
		n.stop()
	case n.host == nil:
	case what == 6 && k.gates[n] == nil:
		k.gates[n] = n.blockLog()
	case what == 7:
		n.refusal.Store(&errTest)
	case what == 8:
		k.healDisk(n)
	case what < 11:
		go func(g *Group) { _ = g.Compact() }(n.group)
	case l == nil:
	case what == 11 && k.gates[l] != nil:
		l.group.StepDown()
	case what < 13:
		go func(g *Group) { _ = g.TransferLeadership(context.Background(), other.id) }(l.group)
	case what < 16:
		k.change(l, other)
	default:
		k.write(l.group, k.r.IntN(30))
	}
}

func (k *faultInjector) write(g *Group, many int) {
	from := k.wrote
	k.wrote += many
	go func() {
		for i := range many {
			g.Propose([]byte(strconv.Itoa(from + i)))
		}
	}()
}

// change changes the membership as the cluster does: it promotes a member that has caught up, and
// recreates a removed one.
func (k *faultInjector) change(l, other *node) {
	if other == l || other.host == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	p, s := Peer{ID: other.id, Addr: other.id}, l.group.Status()
	is := func(m Peer) bool { return m.ID == p.ID }
	switch i := slices.IndexFunc(s.Peers, is); {
	case i < 0:
		_ = l.group.AddNonvoter(ctx, p)
	case !s.Peers[i].Voter && other.group.Status().Applied+10 > s.Commit:
		_ = l.group.AddVoter(ctx, p)
	case s.Peers[i].Voter && votersOf(s.Peers) > 2:
		_ = l.group.Remove(ctx, p.ID)
		if now, err := l.group.CommittedMembers(ctx); err == nil && !slices.ContainsFunc(now, is) {
			k.healDisk(other)
			initial := k.peers
			other.recreate()
			k.peers = initial
		}
	}
}

// works waits until the group makes progress without one node.
func (k *faultInjector) works(without *node) {
	k.t.Helper()
	var err error
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if err = k.serves(without); err == nil {
			return
		}
	}
	for _, n := range k.nodes {
		k.t.Logf("%s: %+v %v", n.id, n.group.Status(), n.group.failure())
	}
	k.t.Fatal("not within a minute: ", err)
}

func (k *faultInjector) serves(without *node) error {
	l := k.ready(without)
	if l == nil {
		return errors.New("no leader")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_, _, err := l.group.Propose([]byte("last")).Wait(ctx)
	members, readErr := l.group.CommittedMembers(ctx)
	if err = errors.Join(err, readErr); err != nil {
		return err
	}
	time.Sleep(time.Second)
	for _, n := range k.nodes {
		is := func(p Peer) bool { return p.ID == n.id }
		if n != without && slices.ContainsFunc(members, is) && !slices.Equal(n.machine.commands(), l.machine.commands()) {
			return fmt.Errorf("%s has not caught up", n.id)
		}
	}
	return nil
}

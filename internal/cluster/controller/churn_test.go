package controller_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
	"kahuna/tests/sim/datadir"
)

var churnSeeds = flag.Int("churn-seeds", 1, "number of seeds of TestChurn")

// TestChurn randomly splits, merges and moves partitions on five nodes while clients increment
// counters. Messages are lost, and one node at a time is partitioned, stopped or killed during a
// change. Afterwards every increment is applied once and all replicas are equal.
func TestChurn(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	done := map[string]int{}
	for seed := uint64(1); seed <= uint64(*churnSeeds); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			dir := disktest.Dir(t)
			synctest.Test(t, func(t *testing.T) { newChurn(t, dir, seed, done).run() })
		})
	}
	if missing := missingEvents(done); len(missing) > 0 {
		t.Errorf("vacuous run: the events %q did not occur", missing)
	}
	t.Log(done)
}

// missingEvents returns the events that TestChurn requires and that done has not counted.
func missingEvents(done map[string]int) []string {
	required := []string{"split", "merge", "move", "cut off", "stopped", "killed", "counted"}
	return slices.DeleteFunc(required, func(event string) bool { return done[event] > 0 })
}

const churnNodes = 5

type churn struct {
	t      *testing.T
	c      *clustertest.Cluster
	dir    string
	rng    *rand.Rand
	ctx    context.Context
	done   map[string]int
	away   int            // the node that is down, or -1
	copies map[int]string // data directories as they were at a kill
	// turn guards c.Nodes and the fields below. Unlike a mutex, waiting for it lets virtual time
	// advance.
	turn   chan struct{}
	killed map[*node.Node]bool
	sure   map[string]int64 // acknowledged increments, by key
	maybe  map[string]int64 // increments with an unknown outcome
}

func newChurn(t *testing.T, dir string, seed uint64, done map[string]int) *churn {
	h := &churn{t: t, c: clustertest.New(t, dir, churnNodes, 2, seed), dir: dir, rng: rand.New(rand.NewPCG(seed, 5)), done: done, away: -1,
		copies: map[int]string{}, turn: make(chan struct{}, 1), killed: map[*node.Node]bool{},
		sure: map[string]int64{}, maybe: map[string]int64{}}
	h.c.Tune = func(i int, cfg *node.Config) {
		cfg.Limits.DeadAfter = 8 * time.Second
		if h.copies[i] != "" {
			cfg.DataDir = h.copies[i]
		}
	}
	return h
}

func (h *churn) run() {
	h.c.OpenAll()
	defer h.c.Close()
	ctx, cancel := context.WithCancel(h.t.Context())
	defer cancel()
	h.ctx = ctx
	var clients sync.WaitGroup
	for i := range 6 {
		rng := rand.New(rand.NewPCG(h.rng.Uint64(), uint64(i)))
		clients.Go(func() { h.count(rng, i) })
	}
	// Scheduling decides which changes succeed, so the run continues until every event has occurred.
	const stepsMin, stepsMax = 40, 400
	complete := false
	for step := 0; step < stepsMin || !complete && step < stepsMax; step++ {
		h.disturb()
		h.change()
		time.Sleep(time.Duration(h.rng.IntN(3000)) * time.Millisecond)
		h.locked(func() { complete = len(missingEvents(h.done)) == 0 })
	}
	h.comeBack()
	h.c.Net.SetFaults(simnet.Faults{})
	for i := range h.c.Nodes {
		h.c.WaitReady(i)
	}
	cancel()
	clients.Wait()
	h.rest()
	for key, n := range h.sure {
		got, _ := strconv.ParseInt(string(h.c.Do(h.rng.IntN(churnNodes), clustertest.Get(key))[0].Value), 10, 64)
		h.check(key, got, n)
	}
	h.c.CompareReplicas()
}

// locked runs do while holding h.turn.
func (h *churn) locked(do func()) {
	h.turn <- struct{}{}
	defer func() { <-h.turn }()
	do()
}

// count is a client that increments its own keys, one at a time, through random nodes.
func (h *churn) count(rng *rand.Rand, client int) {
	for h.ctx.Err() == nil {
		time.Sleep(time.Duration(rng.IntN(60)) * time.Millisecond)
		key, i := fmt.Sprintf("c%d-%d", client, rng.IntN(12)), rng.IntN(churnNodes)
		var node *node.Node
		h.locked(func() { node = h.c.Nodes[i] })
		if node == nil {
			continue
		}
		out := node.Router().Do(context.WithoutCancel(h.ctx), []op.Op{&op.Incr{Key: []byte(key), Delta: 1}})[0]
		h.locked(func() {
			switch {
			case h.killed[node] || errors.Is(out.Err, router.ErrUncertain):
				h.maybe[key]++
			case out.Err == nil:
				h.sure[key]++
				h.done["counted"]++
				h.check(key, out.Int, h.sure[key])
			}
		})
	}
}

func (h *churn) check(key string, got, sure int64) {
	if !counts(got, sure, h.maybe[key]) {
		h.t.Errorf("%s is %d, after %d acknowledged and %d uncertain increments", key, got, sure, h.maybe[key])
	}
}

// counts reports whether a counter has every acknowledged increment, and none twice.
func counts(got, sure, maybe int64) bool { return sure <= got && got <= sure+maybe }

func TestChurnRejectsWrongCounts(t *testing.T) {
	if !counts(3, 3, 0) || !counts(4, 3, 1) || counts(2, 3, 1) || counts(4, 3, 0) {
		t.Error("the check accepts a wrong count or rejects a correct one")
	}
}

// disturb changes the network faults, and takes a node down or brings it back.
func (h *churn) disturb() {
	switch h.rng.IntN(16) {
	case 0:
		h.c.Net.SetFaults(simnet.Faults{Loss: 0.02, AnswerLoss: 0.02, Duplicate: 0.1, StreamCut: 0.2,
			DelayMax: time.Duration(h.rng.IntN(120)) * time.Millisecond})
	case 1:
		h.c.Net.SetFaults(simnet.Faults{})
	case 2, 3, 4:
		h.comeBack()
	case 5:
		if h.away < 0 {
			h.away = h.rng.IntN(churnNodes)
			h.c.Net.Isolate(clustertest.Address(h.away))
			h.locked(func() { h.done["cut off"]++ })
		}
	case 6:
		if h.away < 0 {
			h.away = h.rng.IntN(churnNodes)
			h.locked(func() { h.c.Stop(h.away) })
			h.locked(func() { h.done["stopped"]++ })
		}
	}
}

func (h *churn) comeBack() {
	if h.away < 0 {
		return
	}
	if h.c.Nodes[h.away] == nil {
		h.locked(func() { h.c.Open(h.away) })
	}
	h.c.Net.Heal()
	h.away = -1
}

// change requests a random placement change and sometimes kills a node during it. It ignores
// refusals.
func (h *churn) change() {
	ctx, cancel := context.WithTimeout(h.ctx, 2*time.Second)
	defer cancel()
	var changing sync.WaitGroup
	by := h.c.Nodes[h.anyUp()]
	state := by.Router().State()
	at := h.rng.IntN(len(state.Ranges))
	one := state.Ranges[at]
	switch h.rng.IntN(3) {
	case 0:
		changing.Go(func() {
			_, err := by.Operator().Split(ctx, one.ID, nil)
			h.note("split", err)
		})
	case 1:
		if at+1 < len(state.Ranges) {
			changing.Go(func() {
				_, err := by.Operator().Merge(ctx, one.ID, state.Ranges[at+1].ID)
				h.note("merge", err)
			})
		}
	case 2:
		from, to := one.Replicas[h.rng.IntN(len(one.Replicas))], state.Nodes[h.rng.IntN(len(state.Nodes))].ID
		if !slices.Contains(one.Replicas, to) {
			changing.Go(func() { h.note("move", by.Operator().Move(ctx, one.ID, from, to)) })
		}
	}
	if h.away < 0 && h.rng.IntN(5) == 0 {
		time.Sleep(time.Duration(h.rng.IntN(25_000)) * time.Microsecond)
		h.kill(h.anyUp())
	}
	changing.Wait()
}

func (h *churn) note(what string, err error) {
	if err == nil {
		h.locked(func() { h.done[what]++ })
	}
}

func (h *churn) anyUp() int {
	for {
		if i := h.rng.IntN(churnNodes); h.c.Nodes[i] != nil {
			return i
		}
	}
}

// kill makes a node restart later from what it has on disk at this moment.
func (h *churn) kill(i int) {
	var node *node.Node
	h.locked(func() {
		node = h.c.Nodes[i]
		h.killed[node] = true
		h.c.Net.Down(clustertest.Address(i))
		synctest.Wait() // The node must not write during the copy.
		from, to := h.c.Config(i).DataDir, filepath.Join(h.dir, fmt.Sprint("copy", h.done["killed"]))
		if err := datadir.Copy(from, to); err != nil {
			h.t.Fatal(err)
		}
		h.copies[i], h.c.Nodes[i], h.away = to, nil, i
		h.done["killed"]++
	})
	_ = node.Close()
}

// rest waits until the planner has been idle for longer than the longest cooldown (five minutes). A
// replica that is still being created would differ from the others.
func (h *churn) rest() {
	h.c.WaitPlaced()
	for quiet := 0; quiet < 330; quiet++ {
		time.Sleep(time.Second)
		if len(h.c.Nodes[0].Router().State().Changes) > 0 {
			quiet = 0
		}
	}
}

package router_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/raftgroup"
	"kahuna/txn/coord"
)

// One writer sets several keys of one partition in a fixed order to 1, then to 2, and so on. After
// any prefix of the log the values are equal, or the first few are greater by one.

// written records that a round was acknowledged.
type written struct {
	round int
	at    time.Time
}

// observation is the values that one request returned for all keys.
type observation struct {
	began  time.Time
	values []int
}

// checkReplicaReads checks the ordered observations of each session against the acknowledged
// writes.
func checkReplicaReads(writes []written, sessions [][]observation, bound time.Duration) error {
	var errs []error
	for i, session := range sessions {
		before := observation{values: make([]int, 64)}
		for _, l := range session {
			if !prefix(l.values) {
				errs = append(errs, fmt.Errorf("session %d was shown %v, which was at no time so", i, l.values))
			}
			for k, v := range l.values {
				if v < before.values[k] {
					errs = append(errs, fmt.Errorf("session %d was shown %v after %v", i, l.values, before.values))
				}
			}
			if least := roundAt(writes, l.began.Add(-bound)); l.values[len(l.values)-1] < least {
				errs = append(errs, fmt.Errorf("session %d was shown %v: round %d was acknowledged longer than %v before", i, l.values, least, bound))
			}
			before = l
		}
	}
	return errors.Join(errs...)
}

func prefix(values []int) bool {
	for k, v := range values {
		if v > values[0] || v < values[0]-1 || k > 0 && v > values[k-1] {
			return false
		}
	}
	return true
}

// roundAt returns the last round that was acknowledged by then.
func roundAt(writes []written, then time.Time) (round int) {
	for _, w := range writes {
		if !w.at.After(then) {
			round = w.round
		}
	}
	return round
}

// The checker rejects a history that violates any one guarantee.
func TestReplicaReadChecker(t *testing.T) {
	start := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	at := func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }
	writes := []written{{1, at(10)}, {2, at(20)}, {3, at(100)}}
	for name, c := range map[string]struct {
		session []observation
		wrong   string
	}{
		"good":               {[]observation{{at(0), []int{0, 0}}, {at(15), []int{1, 0}}, {at(60), []int{2, 1}}, {at(130), []int{3, 2}}, {at(160), []int{3, 3}}}, ""},
		"stale":              {[]observation{{at(151), []int{2, 2}}}, "longer than"},
		"back in time":       {[]observation{{at(30), []int{2, 2}}, {at(40), []int{2, 1}}}, "after"},
		"a later name first": {[]observation{{at(30), []int{1, 2}}}, "at no time"},
		"a round is missing": {[]observation{{at(30), []int{2, 0}}}, "at no time"},
	} {
		err := checkReplicaReads(writes, [][]observation{c.session}, 50*time.Millisecond)
		if c.wrong == "" && err != nil || c.wrong != "" && (err == nil || !strings.Contains(err.Error(), c.wrong)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// replicaReadsWorkload is one writer and many readers.
type replicaReadsWorkload struct {
	t      *testing.T
	c      *clustertest.Cluster
	coords []*coord.Coordinator
	names  []string
	stop   atomic.Bool
	writes []written
}

// write writes rounds until stop, some as transactions over two partitions. Rounds are idempotent,
// so it repeats one with an uncertain outcome.
func (r *replicaReadsWorkload) write(elsewhere string) {
	rng := rand.New(rand.NewPCG(1, 2))
	for round := 1; !r.stop.Load(); round++ {
		value := strconv.Itoa(round)
		if round%4 == 0 {
			ops := []op.Op{clustertest.Set(elsewhere, value)}
			for _, name := range r.names {
				ops = append(ops, clustertest.Set(name, value))
			}
			r.untilDone(rng, func(i int) bool {
				_, done, err := r.coords[i].Atomic(context.Background(), ops, nil)
				return err == nil && done
			})
		} else {
			for _, name := range r.names {
				r.untilDone(rng, func(i int) bool {
					return r.c.Nodes[i].Router().Do(context.Background(), []op.Op{clustertest.Set(name, value)})[0].Err == nil
				})
			}
		}
		r.writes = append(r.writes, written{round, time.Now()})
		time.Sleep(time.Duration(rng.IntN(20)) * time.Millisecond)
	}
}

func (r *replicaReadsWorkload) untilDone(rng *rand.Rand, write func(node int) bool) {
	for !write(rng.IntN(len(r.coords))) {
		time.Sleep(5 * time.Millisecond)
	}
}

// read runs one session on a node. It skips failed reads.
func (r *replicaReadsWorkload) read(node int, seed uint64) (seen []observation) {
	rng := rand.New(rand.NewPCG(seed, 3))
	var session router.ReplicaSession
	var ops []op.Op
	for _, name := range r.names {
		ops = append(ops, clustertest.Get(name))
	}
	for !r.stop.Load() {
		l := observation{began: time.Now()}
		out, _ := r.c.Nodes[node].Router().ReplicaReader().ReadReplicas(context.Background(), &session, ops, false)
		for i := range out {
			if out[i].Err != nil {
				break
			}
			n, _ := strconv.Atoi(string(out[i].Value)) // A missing key counts as 0.
			l.values = append(l.values, n)
		}
		if len(l.values) == len(ops) {
			seen = append(seen, l)
		}
		time.Sleep(time.Duration(1+rng.IntN(15)) * time.Millisecond)
	}
	return seen
}

// All nodes serve reads during writes, network partitions and changes of leader.
func TestReplicaReads(t *testing.T) {
	longtest.SkipIfShort(t)
	const bound = 400 * time.Millisecond
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 2, 5)
		c.Tune = func(_ int, cfg *node.Config) {
			cfg.Router.MaxStaleness, cfg.KeepLeaders = bound, true
			// Elections must be fast enough to replace a leader while it is cut off.
			cfg.Timing = raftgroup.Timing{HeartbeatTimeout: bound / 8, ElectionTimeout: bound / 8}
		}
		c.OpenAll()
		defer c.Close()
		r := &replicaReadsWorkload{t: t, c: c, names: []string{"{b}1", "{b}2", "{b}3", "{b}4"}}
		for _, n := range c.Nodes {
			k := coord.New(n.Router(), coord.DefaultOptions())
			defer k.Close()
			r.coords = append(r.coords, k)
		}
		id := c.Nodes[0].Router().Partition(op.Key([]byte("{b}1")))
		var running sync.WaitGroup
		running.Go(func() { r.write("{a}elsewhere") })
		sessions := make([][]observation, 6)
		for i := range sessions {
			running.Go(func() { sessions[i] = r.read(i%3, uint64(i)) })
		}
		time.Sleep(2 * time.Second)
		for round := range 4 {
			leader := c.AwaitLeader(id)
			cut := clustertest.Address((leader + 1 + round%3) % 3) // Each follower, then the leader.
			c.Net.Isolate(cut)
			time.Sleep(3 * bound)
			c.Net.Heal()
			time.Sleep(time.Second)
		}
		r.stop.Store(true)
		running.Wait()
		if err := checkReplicaReads(r.writes, sessions, bound); err != nil {
			t.Error(err)
		}
		for i, n := range c.Nodes {
			served, forwarded := n.Router().ReplicaReader().Stats()
			t.Logf("node %d: %d reads by replicas, %d passed on", i, served, forwarded)
			if served == 0 || forwarded == 0 {
				t.Errorf("node %d: %d reads by replicas, %d passed on", i, served, forwarded)
			}
		}
		if len(r.writes) < 50 {
			t.Errorf("%d rounds only", len(r.writes))
		}
	})
}

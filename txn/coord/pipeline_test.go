package coord_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// pipelined runs operations as one batch of a connection.
func pipelined(c *coord.Coordinator, p *coord.Pipeline, ops ...op.Op) (out []op.Outcome) {
	defer p.EndBatch()
	for len(out) < len(ops) {
		out = append(out, c.RunOps(context.Background(), p, ops[len(out):], false)...)
	}
	return out
}

func succeeded(t *testing.T, out []op.Outcome) []op.Outcome {
	t.Helper()
	for i := range out {
		if out[i].Err != nil {
			t.Errorf("command %d: %v", i, out[i].Err)
		}
	}
	return out
}

// increments returns rounds of one increment of each key.
func increments(rounds int, keys ...string) (ops []op.Op) {
	for range rounds {
		for _, k := range keys {
			ops = append(ops, &op.Incr{Key: []byte(k), Delta: 1})
		}
	}
	return ops
}

// count counts the calls of each step from now on.
func (s *hookedRouter) count() func(step string) int {
	var mu sync.Mutex
	counts := map[string]int{}
	s.set(func(step string, _ []op.Op) error {
		mu.Lock()
		defer mu.Unlock()
		counts[step]++
		return nil
	}, nil)
	return func(step string) int {
		mu.Lock()
		defer mu.Unlock()
		return counts[step]
	}
}

func randomCommand(r *rand.Rand) op.Op {
	key := fmt.Append(nil, "key", r.IntN(12))
	value := []byte(strings.Repeat(fmt.Sprint(r.IntN(10)), []int{1, 1, 1, 700, 3000}[r.IntN(5)]))
	owner := fmt.Append(nil, "owner", r.IntN(2))
	return []op.Op{
		&op.Set{Key: key, Value: value, NoRev: r.IntN(4) == 0, WantOld: true},
		&op.Incr{Key: key, Delta: 1},
		&op.AppendTo{Key: key, Value: value, MaxBytes: 1 << 20},
		&op.Delete{Key: key},
		&op.Expire{Key: key, Expiry: op.Expiry{Mode: op.ExpiryAt, Milli: 3e12 + r.Int64N(3)}},
		&op.Get{Key: key},
		&op.GetRaw{Key: key},
		&op.ListPush{Key: append(key, 'l'), Elements: [][]byte{value, value}},
		&op.ListPush{Key: key, Elements: [][]byte{value}},
		&op.ListPop{Key: append(key, 'l'), Left: true, Count: 1},
		&op.ListRange{Key: append(key, 'l'), Stop: -1},
		&op.SeqNext{Name: key, Count: 1},
		&op.LockAcquire{Name: key, Owner: owner, TTLMilli: 3600_000},
		&op.LockRelease{Name: key, Owner: owner},
	}[r.IntN(14)]
}

// observed is what a client can tell about the outcome of commands. Timestamps are replaced by their
// rank among those of the keys' versions.
type observed struct {
	results  []op.Result
	versions [][]op.Item
}

func observe(t *testing.T, partitions int, ops []op.Op) (o observed, commits int) {
	clustertest.RunNode(t, partitions, func(t *testing.T, n *node.Node) {
		s := &hookedRouter{Router: n.Router()}
		c := coord.New(s, options())
		defer c.Close()
		counted := s.count()
		var p coord.Pipeline
		for batch := range slices.Chunk(ops, 100) {
			for _, out := range succeeded(t, pipelined(c, &p, batch...)) {
				o.results = append(o.results, out.Result)
			}
		}
		commits = counted("prepare")
		var times []op.Timestamp
		for i := range 24 {
			key := fmt.Append(nil, "key", i/2, "l"[:i%2])
			items := clustertest.Do(t, n, &op.History{Key: key, Limit: 1000})[0].Items
			for _, item := range items {
				times = append(times, item.TS)
			}
			o.versions = append(o.versions, items)
		}
		slices.Sort(times)
		rank := func(ts op.Timestamp) op.Timestamp { return op.Timestamp(slices.Index(times, ts) + 1) }
		for _, items := range o.versions {
			for i := range items {
				items[i].TS = rank(items[i].TS)
			}
		}
		for i := range o.results {
			res := &o.results[i]
			*res = op.Result{Status: res.Status, Done: res.Done, Found: res.Found, Int: res.Int, Rev: res.Rev, TS: rank(res.TS),
				Value: append([]byte(nil), res.Value...), Items: res.Items}
			if !ops[i].ReadOnly() {
				res.TS = 0
			}
			if ops[i].Kind() == op.KindLock {
				res.Int = 0 // the token
			}
		}
		clustertest.AwaitIdle(t, n)
	})
	return o, commits
}

// The results, revisions and histories, and the order of all versions, are those of one partition.
func TestPipelineIsIndependentOfTheLayout(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var ops []op.Op
	for range 1500 {
		ops = append(ops, randomCommand(r))
	}
	want, _ := observe(t, 1, ops)
	got, commits := observe(t, 8, ops)
	if commits < 15 || commits > 30 {
		t.Errorf("15 pipelines took %d commits", commits)
	}
	for i := range ops {
		if !reflect.DeepEqual(got.results[i], want.results[i]) {
			t.Fatalf("command %d, a %T:\n got %.200v\nwant %.200v", i, ops[i], fmt.Sprint(got.results[i]), fmt.Sprint(want.results[i]))
		}
	}
	for i := range want.versions {
		if len(want.versions[i]) < 5 || !reflect.DeepEqual(got.versions[i], want.versions[i]) {
			t.Errorf("key %d has %d versions, and on one partition %d, or they differ", i, len(got.versions[i]), len(want.versions[i]))
		}
	}
}

// No command takes effect while an earlier one is held up, whether or not they share a commit.
func TestPipelineWaitsForABlockedCommand(t *testing.T) {
	for _, length := range []int{2, 4} {
		scriptedOn(t, []int{4}, func(w *world) {
			blocked := w.keys[length-2]
			w.must(&op.Prepare{Ops: []op.Op{set(blocked, "5")}, Txn: clustertest.Now(w.t, w.n), Primary: op.Key([]byte("p"))})
			done := make(chan []op.Outcome)
			go func() { done <- pipelined(w.c, new(coord.Pipeline), increments(1, w.keys[:length]...)...) }()
			time.Sleep(router.RecordDelay / 2)
			w.want(w.values(w.keys[length-1]), "-")
			succeeded(w.t, <-done)
			w.want(w.values(w.keys[:length]...), slices.Repeat([]string{"1"}, length)...)
		})
	}
}

func TestPipelinedReadsShareATimestamp(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		succeeded(w.t, pipelined(w.c, new(coord.Pipeline), increments(1, w.keys...)...))
		counted := w.hooks.count()
		var got []string
		for _, out := range pipelined(w.c, new(coord.Pipeline), get(w.keys[0]), get(w.keys[1]), get(w.keys[2]), get(w.keys[0])) {
			got = append(got, text(out))
		}
		w.want(got, "1", "1", "1", "1")
		if counted("now") != 1 || counted("run") != 1 {
			w.t.Errorf("%d timestamps and %d reads, want one of each", counted("now"), counted("run"))
		}
	})
}

// Connections that increment the same keys neither conflict nor commit one by one.
func TestPipelinesShareACommit(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		commits, proceed := 0, make(chan struct{})
		w.hooks.set(func(step string, _ []op.Op) error {
			if step == "prepare" {
				commits++
				<-proceed
			}
			return nil
		}, nil)
		var clients sync.WaitGroup
		seen := make([]int64, 20)
		for i := range seen {
			clients.Go(func() {
				seen[i] = succeeded(w.t, pipelined(w.c, new(coord.Pipeline), increments(2, w.keys...)...))[7].Int
			})
		}
		synctest.Wait()
		close(proceed)
		clients.Wait()
		slices.Sort(seen)
		if commits > 2 || seen[0] != 2 || seen[19] != 40 || len(slices.Compact(seen)) != 20 {
			w.t.Errorf("%d commits, and the last replies are %v", commits, seen)
		}
	})
}

func TestPipelineSurvivesFailedCommits(t *testing.T) {
	for _, step := range []string{"now", "prepare"} {
		scriptedOn(t, []int{4}, func(w *world) {
			attempts := 0
			w.hooks.set(func(at string, _ []op.Op) error {
				if at != step {
					return nil
				}
				attempts++
				return router.ErrTryAgain
			}, nil)
			succeeded(w.t, pipelined(w.c, new(coord.Pipeline), increments(50, w.keys...)...))
			w.want(w.values(w.keys...), "50", "50", "50", "50")
			if attempts == 0 || attempts > 25 {
				w.t.Errorf("200 commands failed %d times at the step %q", attempts, step)
			}
		})
	}
}

func TestUncertainPipelineIsNotRepeated(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		w.hooks.set(nil, func(step string, _ []op.Op) error {
			if step == "prepare" {
				w.values(w.keys[0]) // The read commits the pipeline before its coordinator can abort it.
				return router.ErrUncertain
			}
			return nil
		})
		for i, out := range pipelined(w.c, new(coord.Pipeline), increments(2, w.keys...)...) {
			if !errors.Is(out.Err, router.ErrUncertain) {
				w.t.Errorf("command %d: %v", i, out.Err)
			}
		}
		w.want(w.values(w.keys...), "2", "2", "2", "2")
	})
}

// The commands for a partition without a quorum fail after one timeout, and the others succeed.
func TestPipelineWithAnUnavailablePartition(t *testing.T) {
	clustertest.Run(t, 3, 4, func(t *testing.T, c *clustertest.Cluster) {
		c.Wait(func() error { return c.Nodes[0].Operator().SetReplication(t.Context(), 2, 1) })
		c.Wait(func() error {
			if members := c.Nodes[0].Router().Routes().Members(2); len(members) != 1 {
				return fmt.Errorf("partition 2 is on %v", members)
			}
			return nil
		})
		only := c.AwaitLeader(2)
		c.Stop(only)
		w := newWorld(t, c.Nodes[(only+1)%3])
		defer w.other.Close()
		defer w.c.Close()
		w.must(set(w.keys[0], "0"), set(w.keys[2], "0"), set(w.keys[3], "0"))
		began := time.Now()
		for i, out := range pipelined(w.c, new(coord.Pipeline), increments(20, w.keys...)...) {
			if lost := i%4 == 1; lost && !errors.Is(out.Err, router.ErrClusterDown) || !lost && out.Int != int64(i/4+1) {
				t.Errorf("command %d returned %d, %v", i, out.Int, out.Err)
			}
		}
		if took := time.Since(began); took > 2*w.n.Router().Timeout() {
			t.Errorf("the pipeline took %v", took)
		}
	})
}

// Renewing a lease in a shared commit changes its record in place, as it does alone.
func TestPipelinedLeaseRenewals(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		var grants, renewals []op.Op
		for range 16 {
			id := op.LeaseID(clustertest.Now(w.t, w.n))
			grants = append(grants, &op.LeaseGrant{ID: id, TTLMilli: 1000})
			renewals = append(renewals, &op.LeaseRenew{ID: id})
		}
		counted := w.hooks.count()
		succeeded(w.t, pipelined(w.c, new(coord.Pipeline), grants...))
		for round := range 4 {
			time.Sleep(600 * time.Millisecond)
			for i, out := range pipelined(w.c, new(coord.Pipeline), renewals...) {
				if !out.Done {
					w.t.Fatalf("renewal %d of round %d: %+v", i, round, out)
				}
			}
		}
		if got := counted("prepare"); got != 5 {
			w.t.Errorf("5 pipelines took %d commits", got)
		}
	})
}

// Pipelines that need an unavailable partition stall the commits that they share only until their node suspects that.
func TestUnavailablePartitionDoesNotStallOtherPipelines(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		w.hooks.down.Store(w.hooks.Partition(op.Key([]byte(w.keys[3]))))
		var clients sync.WaitGroup
		began := time.Now()
		for i := range 8 {
			keys := []string{fmt.Sprint("{", w.keys[0], "}", i), fmt.Sprint("{", w.keys[1+i%2*2], "}", i)}
			clients.Go(func() {
				for time.Sleep(time.Duration(i) * 700 * time.Millisecond); time.Since(began) < 25*time.Second; time.Sleep(300 * time.Millisecond) {
					asked := time.Now()
					out := pipelined(w.c, new(coord.Pipeline), increments(2, keys...)...)
					if lost := i%2 == 1; lost != (out[1].Err != nil) || !lost && asked.Sub(began) > 3*time.Second && time.Since(asked) > 100*time.Millisecond {
						w.t.Errorf("client %d: %v after %v", i, out[1].Err, time.Since(asked))
					}
				}
			})
		}
		clients.Wait()
		w.hooks.down.Store(0)
	})
}

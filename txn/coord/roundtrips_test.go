package coord_test

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/clock/clocktest"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
	"kahuna/txn/coord"
)

const roundTrip = 20 * time.Millisecond

// withDistantCrowd is withCrowd on nodes that are roundTrip apart.
func withDistantCrowd(t *testing.T, partitions int, test func(w *crowd)) {
	t.Helper()
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, partitions, 1)
		defer c.Close()
		c.Net.SetFaults(simnet.Faults{Latency: roundTrip / 2})
		c.OpenAll()
		time.Sleep(15 * time.Second) // The leaders settle.
		onCrowd(t, c, test)
	})
}

// slack allows for one wait for the next message to a distant peer, which takes a quarter of a round trip.
const slack = 0.3

// roundTrips returns the round trips of the fastest of a few calls, each after a pause. It makes further calls while that
// exceeds limit. A call waits for a message after a background request, and whenever one of its concurrent
// requests leaves before the others have been queued.
func roundTrips(limit float64, call func()) float64 {
	call()
	fastest := math.Inf(1)
	for calls := 0; calls < 3 || fastest > limit && calls < 40; calls++ {
		time.Sleep(330 * time.Millisecond)
		began := time.Now()
		call()
		fastest = min(fastest, float64(time.Since(began))/float64(roundTrip))
	}
	return fastest
}

// run runs one operation as a job, as a script would.
func (w *crowd) run(through int, o op.Op) (res op.Result) {
	w.t.Helper()
	_, err := w.coords[through].Run(w.t.Context(), &coord.Job{Keys: [][]byte{o.Target().Key}, Run: func(tx coord.Doer) error {
		out := tx.Do(context.Background(), []op.Op{o})[0]
		res = out.Result
		return out.Err
	}})
	if err != nil {
		w.t.Fatal(err)
	}
	return res
}

func expiring(key string, ttl time.Duration, value []byte) *op.Set {
	return &op.Set{Key: []byte(key), Value: value, Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: ttl.Milliseconds()}}
}

// keyOfEachPartition returns one key per partition.
func (w *crowd) keyOfEachPartition(partitions int) map[uint32]string {
	keys := map[uint32]string{}
	for i := 0; len(keys) < partitions; i++ {
		key := fmt.Sprint("{", i, "}")
		keys[w.c.Nodes[0].Router().Partition(op.Key([]byte(key)))] = key
	}
	return keys
}

// A read of an expiring key takes the round trips of a plain read, and a job on one key those of a
// plain write. Two probes of one peer are a quarter of a round trip apart.
func TestRoundTrips(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, partitions := range []int{1, 3} {
		withDistantCrowd(t, partitions, func(w *crowd) {
			for id, key := range w.keyOfEachPartition(partitions) {
				w.c.Do(0, set(key+"plain", "v"), expiring(key+"small", time.Hour, []byte("v")), expiring(key+"large", time.Hour, make([]byte, 4096)))
				leader := w.c.AwaitLeader(id)
				for forwards := range 2 {
					through := (leader + forwards) % 3
					expect := func(what string, want float64, call func()) {
						if got := roundTrips(want+slack, call); got > want+slack {
							t.Errorf("partition %d of %d, %d forwards: %s takes %.2f round trips, want %.2f", id, partitions, forwards, what, got, want)
						}
					}
					for _, name := range []string{"plain", "small", "large"} {
						expect("a read of the "+name+" key", float64(1+forwards), func() {
							if !w.c.Do(through, get(key+name))[0].Found {
								t.Errorf("the %s key is missing", name)
							}
						})
					}
					// TTL computes its reply from ReadAt.
					res := w.c.Do(through, &op.GetRaw{Key: []byte(key + "small")})[0]
					if res.ReadAt < res.TS || res.ReadAt > clustertest.Now(w.t, w.c.Nodes[through]) {
						t.Errorf("a key from %d was read at %d", res.TS, res.ReadAt)
					}
					write := roundTrips(math.Inf(1), func() { w.c.Do(through, set(key+"plain", "v")) })
					expect("a job", write, func() {
						if _, err := w.increment(through, key+"counter"); err != nil {
							t.Error(err)
						}
					})
					if through == leader {
						expect("a job that sets an expiry time", write, func() { w.run(leader, expiring(key+"small", time.Hour, nil)) })
						expect("a job that reads an expiring key", 1, func() { w.run(leader, get(key+"small")) })
						expect("a job that reads a plain key", 1, func() { w.run(leader, get(key+"plain")) })
					}
				}
			}
		})
	}
}

// A commit across partitions takes one round trip each to forward, for a timestamp and to replicate. A
// script first reads its keys.
func TestRoundTripsAcrossPartitions(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	withDistantCrowd(t, 2, func(w *crowd) {
		keys := w.keyOfEachPartition(2)
		a, b := keys[1], keys[2]
		for through, c := range w.coords {
			expect := func(what string, want float64, call func() error) {
				got := roundTrips(want+slack, func() {
					if err := call(); err != nil {
						t.Error(err)
					}
				})
				if got > want+slack {
					t.Errorf("through node %d, %s takes %.2f round trips, want %.0f", through, what, got, want)
				}
			}
			expect("EXEC", 3, func() error {
				_, _, err := c.Atomic(w.t.Context(), []op.Op{set(a, "1"), set(b, "1")}, nil)
				return err
			})
			expect("a pipeline", 3, func() error { return pipelined(c, new(coord.Pipeline), increments(4, a, b)...)[0].Err })
			for _, keys := range [][]string{{a, b}, {a, b, a + "1", b + "1", a + "2", b + "2"}} {
				expect(fmt.Sprint("a script on ", keys), 4, func() error { return declared(c, keys, increments(1, keys...)...) })
			}
			expect("a script that only reads a key", 4, func() error { return declared(c, []string{a, b}, get(a), set(b, "1")) })
			expect("a script with a sequence", 4, func() error {
				return declared(c, []string{a, b}, &op.SeqNext{Name: []byte(a), Count: 1}, set(b, "1"))
			})
			expect("a script with many sequences", 4, func() error {
				keys, ops := []string{b}, []op.Op{set(b, "1")}
				for i := range 100 {
					name := fmt.Sprint(a, "sequence", i)
					keys, ops = append(keys, name), append(ops, &op.SeqNext{Name: []byte(name), Count: 1})
				}
				return declared(c, keys, ops...)
			})
			expect("a script that writes nothing", 3, func() error { return declared(c, []string{a, b}, get(a), get(b)) })
			expect("a script without declared keys", 6, func() error {
				_, err := transact(c, increments(1, a, b)...)
				return err
			})
		}
	})
}

// Fifty clients run EXEC over two partitions. Those whose first write is to one key take two rounds of
// entries, and do not queue for that key.
func TestRoundTripsUnderLoad(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	const clients, rounds = 50, 8
	withDistantCrowd(t, 2, func(w *crowd) {
		keys := w.keyOfEachPartition(2)
		for _, load := range []struct {
			firstKeys int
			want      float64
		}{{clients * rounds, 5}, {1, 10}} {
			var next, spent atomic.Int64
			w.each(clients, rounds, func(client int) error {
				n, began := int(next.Add(1)), time.Now()
				ops := []op.Op{set(fmt.Sprint(keys[1], n%load.firstKeys), "1"), set(fmt.Sprint(keys[2], n), "1")}
				_, _, err := w.coords[client%3].Atomic(w.t.Context(), ops, nil)
				spent.Add(int64(time.Since(began)))
				return err
			})
			got := float64(spent.Load()) / float64(clients*rounds*roundTrip)
			t.Logf("%d first keys: %.2f round trips", load.firstKeys, got)
			if got > load.want {
				t.Errorf("with %d first keys, EXEC takes %.2f round trips on average, want %.0f", load.firstKeys, got, load.want)
			}
			time.Sleep(time.Second)
		}
	})
}

// Cluster time steps forward while the node has IDs in stock. A job must not use the time from before
// the step. The negative control has no step, and shows that the job does use an old ID.
func TestJobAfterAStepOfClusterTime(t *testing.T) {
	for _, step := range []time.Duration{time.Hour, 0} {
		for _, writes := range []bool{true, false} {
			dir := disktest.Dir(t)
			synctest.Test(t, func(t *testing.T) {
				wall := clustertest.Clock()
				c := clustertest.New(t, dir, 1, 1, 1)
				defer c.Close()
				c.Tune = func(_ int, cfg *node.Config) { cfg.Clock = wall }
				c.OpenAll()
				onCrowd(t, c, func(w *crowd) { testJobAfterAStep(w, wall, step, writes) })
			})
		}
	}
}

func testJobAfterAStep(w *crowd, wall *clocktest.Skewed, step time.Duration, writes bool) {
	w.run(0, set("k", "v"))
	wall.Set(clustertest.Epoch + step)
	time.Sleep(10 * time.Second)
	var estimate op.Timestamp
	runs := 0
	_, err := w.coords[0].Run(w.t.Context(), &coord.Job{Keys: [][]byte{[]byte("k")}, Run: func(tx coord.Doer) error {
		runs++
		estimate, _ = tx.(interface{ LocalTime() (op.Timestamp, bool) }).LocalTime()
		if writes {
			return tx.Do(context.Background(), []op.Op{expiring("k", time.Minute, nil)})[0].Err
		}
		return tx.Do(context.Background(), []op.Op{get("k")})[0].Err
	}})
	behind := clustertest.Now(w.t, w.c.Nodes[0]).UnixMilli() - estimate.UnixMilli()
	if err != nil || behind > 10 || (runs > 1) != (step > 0) || !w.c.Do(0, get("k"))[0].Found {
		w.t.Errorf("step %v, writes %t: after %d runs the job is %d ms behind, or its key has expired: %v", step, writes, runs, behind, err)
	}
}

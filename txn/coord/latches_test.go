package coord_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
	"kahuna/txn/coord"
)

// crowd is a cluster with a coordinator on each node. Its jobs add 1 to counters by reading and
// writing them, so a lost update or a second execution shows in the totals.
type crowd struct {
	t      *testing.T
	c      *clustertest.Cluster
	coords []*coord.Coordinator
	runs   atomic.Int64
	work   time.Duration // how long a job takes after its last write
}

func withCrowd(t *testing.T, partitions int, test func(w *crowd)) {
	clustertest.Run(t, 3, partitions, func(t *testing.T, c *clustertest.Cluster) { onCrowd(t, c, test) })
}

// onCrowd runs a test with a coordinator on each node of a cluster.
func onCrowd(t *testing.T, c *clustertest.Cluster, test func(w *crowd)) {
	w := &crowd{t: t, c: c}
	for _, n := range c.Nodes {
		o := coord.DefaultOptions()
		o.Shipper = n.Shipper()
		co := coord.New(n.Router(), o)
		defer co.Close()
		co.Serve(func(_ context.Context, key []byte) func(coord.Doer) ([]byte, error) {
			return func(tx coord.Doer) ([]byte, error) { return w.add(tx, string(key)) }
		})
		w.coords = append(w.coords, co)
	}
	test(w)
}

func (w *crowd) add(tx coord.Doer, keys ...string) (last []byte, err error) {
	w.runs.Add(1)
	for _, key := range keys {
		out := tx.Do(context.Background(), []op.Op{get(key)})[0]
		if out.Err != nil {
			return nil, out.Err
		}
		n, _ := strconv.Atoi(string(out.Value))
		last = strconv.AppendInt(nil, int64(n+1), 10)
		if err := tx.Do(context.Background(), []op.Op{set(key, string(last))})[0].Err; err != nil {
			return nil, err
		}
	}
	time.Sleep(w.work)
	return last, nil
}

// increment runs a job through a node and returns the new value of the last key. It declares only
// the first key, and can be shipped if that is the only one.
func (w *crowd) increment(node int, keys ...string) (value []byte, err error) {
	j := &coord.Job{Keys: [][]byte{[]byte(keys[0])}, Run: func(tx coord.Doer) (err error) {
		value, err = w.add(tx, keys...)
		return err
	}}
	if len(keys) == 1 {
		j.Encode = func() []byte { return j.Keys[0] }
	}
	out, err := w.coords[node%3].Run(context.Background(), j)
	if out.Reply != nil {
		value = out.Reply
	}
	return value, err
}

// each calls do rounds times from each of the clients, and fails the test on an error.
func (w *crowd) each(clients, rounds int, do func(client int) error) {
	var all sync.WaitGroup
	for i := range clients {
		all.Go(func() {
			for range rounds {
				if err := do(i); err != nil {
					w.t.Errorf("client %d: %v", i, err)
					return
				}
			}
		})
	}
	all.Wait()
}

func (w *crowd) expect(key string, want int) {
	w.t.Helper()
	if got := text(w.c.Do(0, get(key))[0]); got != fmt.Sprint(want) {
		w.t.Errorf("%s is %s, want %d", key, got, want)
	}
}

func (w *crowd) leader(key string) int {
	return w.c.AwaitLeader(w.c.Nodes[0].Router().Partition(op.Key([]byte(key))))
}

func TestHotKeyRunsEachJobOnceAndSharesEntries(t *testing.T) {
	withCrowd(t, 1, func(w *crowd) {
		var values sync.Map
		var entries sync.Map // by the commit time, in virtual time
		w.each(60, 5, func(i int) error {
			value, err := w.increment(i, "hot")
			if _, seen := values.LoadOrStore(string(value), true); seen && err == nil {
				return fmt.Errorf("a second job got %s", value)
			}
			entries.Store(time.Now(), true)
			return err
		})
		w.expect("hot", 300)
		if runs := w.runs.Load(); runs != 300 {
			w.t.Errorf("300 jobs ran %d times", runs)
		}
		moments := 0
		entries.Range(func(_, _ any) bool { moments++; return true })
		if moments > 150 {
			w.t.Errorf("300 jobs ended at %d different times, so they did not share log entries", moments)
		}
	})
}

func TestPlainWritesAndJobsShareAKey(t *testing.T) {
	withCrowd(t, 1, func(w *crowd) {
		w.each(36, 5, func(i int) error {
			if i/3%2 == 0 {
				return w.c.Nodes[i%3].Router().Do(context.Background(), []op.Op{&op.Incr{Key: []byte("hot"), Delta: 1}})[0].Err
			}
			_, err := w.increment(i, "hot")
			return err
		})
		w.expect("hot", 180)
		if runs := w.runs.Load(); runs > 100 {
			w.t.Errorf("90 jobs ran %d times", runs)
		}
	})
}

func TestSlowJobDelaysOnlyItsKey(t *testing.T) {
	withCrowd(t, 1, func(w *crowd) {
		leader := w.leader("slow")
		follower := w.c.Nodes[(leader+1)%3].Router()
		var all sync.WaitGroup
		all.Go(func() {
			_, err := w.coords[leader].Run(context.Background(), &coord.Job{Keys: [][]byte{[]byte("slow")}, Run: func(tx coord.Doer) error {
				_, err := w.add(tx, "slow")
				time.Sleep(2 * time.Second)
				return err
			}})
			if err != nil {
				w.t.Error(err)
			}
		})
		time.Sleep(10 * time.Millisecond)
		all.Go(func() {
			w.each(8, 1, func(int) error {
				return follower.Do(context.Background(), []op.Op{&op.Incr{Key: []byte("slow"), Delta: 1}})[0].Err
			})
		})
		began := time.Now()
		w.each(3, 20, func(i int) error {
			_, err := w.increment(i, "other")
			return errors.Join(err, follower.Do(context.Background(), []op.Op{set("plain", "v")})[0].Err)
		})
		if took := time.Since(began); took > time.Second {
			w.t.Errorf("other keys took %v of virtual time", took)
		}
		all.Wait()
		w.expect("slow", 9)
		if runs := w.runs.Load(); runs != 61 {
			w.t.Errorf("61 jobs ran %d times", runs)
		}
	})
}

func TestContendersAcrossPartitionsWaitForLatches(t *testing.T) {
	withCrowd(t, 4, func(w *crowd) {
		r := w.c.Nodes[0].Router()
		if r.Partition(op.Key([]byte("a"))) == r.Partition(op.Key([]byte("b"))) {
			w.t.Fatal("the keys are in one partition")
		}
		w.each(24, 3, func(i int) (err error) {
			switch i / 3 % 4 {
			case 0:
				_, err = w.increment(i, "a", "b")
			case 1:
				_, err = w.increment(i, "b", "a")
			case 2:
				_, _, err = w.coords[i%3].Atomic(context.Background(), []op.Op{&op.Incr{Key: []byte("a"), Delta: 1}, &op.Incr{Key: []byte("b"), Delta: 1}}, nil)
			default:
				_, err = w.increment(i, "a")
				err = errors.Join(err, w.c.Nodes[i%3].Router().Do(context.Background(), []op.Op{&op.Incr{Key: []byte("b"), Delta: 1}})[0].Err)
			}
			return err
		})
		w.expect("a", 72)
		w.expect("b", 72)
		// A job on two partitions runs at the leader until it meets the other key, once without latches,
		// and once with them.
		if runs := w.runs.Load(); runs > 3*36+2*18 {
			w.t.Errorf("54 jobs ran %d times", runs)
		}
	})
}

// The queue is longer than the commit deadline, the request timeout and keyqueue.WaitMax.
func TestContendersCommitHoweverLongTheyQueue(t *testing.T) {
	longtest.SkipIfShort(t)
	for name, keys := range map[string][]string{"one partition": {"a"}, "two partitions": {"a", "b"}} {
		t.Run(name, func(t *testing.T) {
			if len(keys) > 1 {
				longtest.SkipIfQuick(t)
			}
			withCrowd(t, 2, func(w *crowd) {
				const clients = 100
				w.work = 400 * time.Millisecond
				w.each(clients, 1, func(i int) error {
					_, err := w.increment(i, keys...)
					return err
				})
				w.expect("a", clients)
				// Only the attempts without latches are repeated.
				if runs := w.runs.Load(); runs > 3*clients {
					t.Errorf("%d jobs ran %d times", clients, runs)
				}
			})
		})
	}
}

// A job queue's script that extends a lock declares only a key that all other scripts use. It queues at
// that key's leader, again for a snapshot, and once more after a conflict.
func TestJobWithUndeclaredKeysDoesNotStarve(t *testing.T) {
	longtest.SkipIfShort(t)
	withCrowd(t, 4, func(w *crowd) {
		const contenders = 12
		w.work = 10 * time.Millisecond
		var commits atomic.Int64
		var finished atomic.Bool
		w.each(1+contenders, 1, func(i int) (err error) {
			if i > 0 {
				for err == nil && !finished.Load() && commits.Load() < 100*contenders {
					_, err = w.increment(i, "a", "b")
					commits.Add(1)
				}
				return err
			}
			defer finished.Store(true)
			time.Sleep(time.Second)
			before := commits.Load()
			_, err = w.increment(i, "a", "c", "b")
			if passed := commits.Load() - before; passed > 4*contenders {
				w.t.Errorf("%d commits of %d contenders have passed the job", passed, contenders)
			}
			return err
		})
	})
}

// Each holder of a latch delays all later ones, so it reads its keys together.
func TestLatchedKeysAreReadTogether(t *testing.T) {
	withDistantCrowd(t, 2, func(w *crowd) {
		const keyCount = 16
		var keys []string
		job := &coord.Job{}
		for i := range keyCount {
			keys = append(keys, fmt.Sprint([]string{"{a}", "{b}"}[i%2], i))
			job.Keys = append(job.Keys, []byte(keys[i]))
		}
		var attempts []time.Duration
		job.Run = func(tx coord.Doer) error {
			began := time.Now()
			_, err := w.add(tx, keys...)
			attempts = append(attempts, time.Since(began))
			if len(attempts) == 1 { // The conflict makes the job queue for latches.
				w.c.Do(0, set(keys[0], "5"))
			}
			return err
		}
		if _, err := w.coords[0].Run(w.t.Context(), job); err != nil {
			w.t.Fatal(err)
		}
		w.expect(keys[0], 6)
		if len(attempts) != 2 || attempts[1] >= roundTrip {
			w.t.Errorf("the attempts took %v, want two, and the second without a round trip of %v", attempts, roundTrip)
		}
	})
}

// Plain writes do not wait for the whole queue, neither on the hot keys nor on the other keys of the
// transactions in it.
func TestPlainWritesOutlastALongQueue(t *testing.T) {
	longtest.SkipIfShort(t)
	withCrowd(t, 2, func(w *crowd) {
		w.work = 400 * time.Millisecond
		incr := func(key string) op.Op { return &op.Incr{Key: []byte(key), Delta: 1} }
		w.each(36, 1, func(i int) (err error) {
			switch {
			case i < 30:
				_, err = w.increment(i, fmt.Sprint("{b}", i), "{a}1", "{a}2")
			case i < 33:
				time.Sleep(3 * time.Second)
				_, _, err = w.coords[i%3].Atomic(context.Background(), []op.Op{incr("{a}1"), incr("{a}2")}, nil)
			default:
				time.Sleep(3 * time.Second)
				var each []op.Op
				for k := range 30 {
					each = append(each, incr(fmt.Sprint("{b}", k)))
				}
				for _, out := range w.c.Nodes[i%3].Router().Do(context.Background(), each) {
					err = cmp.Or(err, out.Err)
				}
			}
			return err
		})
		w.expect("{a}1", 33)
		w.expect("{b}0", 4)
	})
}

func TestLongQueueSurvivesAChangeOfLeader(t *testing.T) {
	withCrowd(t, 1, func(w *crowd) {
		w.work = 400 * time.Millisecond
		var moving sync.WaitGroup
		defer moving.Wait()
		moving.Go(func() {
			time.Sleep(router.DefaultTimeout + time.Second)
			next := w.c.Nodes[(w.leader("a")+1)%3]
			if err := next.Operator().Lead(w.t.Context(), 1, next.Identity().Node()); err != nil {
				t.Error(err)
			}
		})
		w.each(30, 1, func(i int) error {
			_, err := w.increment(i, "a")
			return err
		})
		w.expect("a", 30)
	})
}

func TestUndeclaredHotKey(t *testing.T) {
	withCrowd(t, 1, func(w *crowd) {
		leader := w.leader("hot")
		w.each(20, 5, func(i int) error {
			_, err := w.increment(leader, fmt.Sprint("own", i), "hot")
			return err
		})
		w.expect("hot", 100)
	})
}

func TestShippedJobsTakeEffectOnce(t *testing.T) {
	withCrowd(t, 1, func(w *crowd) {
		old := w.leader("hot")
		w.c.Net.SetFaults(simnet.Faults{AnswerLoss: 0.03, Duplicate: 0.1, DelayMax: time.Millisecond})
		time.AfterFunc(20*time.Millisecond, func() { w.c.Net.Isolate(clustertest.Address(old)) })
		var done, uncertain atomic.Int64
		w.each(12, 10, func(i int) error {
			switch _, err := w.increment(old+1+i%2, "hot"); {
			case err == nil:
				done.Add(1)
			case errors.Is(err, router.ErrUncertain):
				uncertain.Add(1)
			case !errors.Is(err, router.ErrClusterDown) && !errors.Is(err, router.ErrTryAgain):
				return err
			}
			return nil
		})
		w.c.Net.SetFaults(simnet.Faults{})
		w.c.Net.Heal()
		time.Sleep(15 * time.Second) // for the duplicates
		got, _ := strconv.ParseInt(text(w.c.Do(0, get("hot"))[0]), 10, 64)
		if got < done.Load() || got > done.Load()+uncertain.Load() || done.Load() < 100 {
			w.t.Errorf("the counter is %d after %d successful and %d uncertain jobs", got, done.Load(), uncertain.Load())
		}
	})
}

// Applying validates the reads, whatever the leader believed.
func TestEffectsAreValidated(t *testing.T) {
	withCrowd(t, 1, func(w *crowd) {
		w.c.Do(0, set("k", "1"))
		name := op.Key([]byte("k"))
		writes := []op.Write{{Name: name, Type: 1, Value: []byte("wrong")}}
		for _, o := range []*op.Effects{
			{Versions: []op.ReadVersion{{Name: name, TS: 1, Live: true}}, Writes: writes},
			{Digests: []op.ReadDigest{{Name: name, Digest: []byte("another value")}}, Writes: writes},
		} {
			if w.c.Do(0, o)[0].Done {
				w.t.Errorf("%+v was applied", o)
			}
		}
		w.expect("k", 1)
	})
}

// The job has more keys than it can queue for, and another client writes its last one during each attempt.
func TestLargeJobQueuesForTheKeyOfItsConflict(t *testing.T) {
	withCrowd(t, 1, func(w *crowd) {
		var ops []op.Op
		for i := range 80 {
			ops = append(ops, get(fmt.Sprintf("%08000d", i)))
		}
		ops = append(ops, set("busy", "v"), scanOf("none"))
		var writing sync.WaitGroup
		defer writing.Wait()
		_, err := w.coords[0].Run(w.t.Context(), &coord.Job{Run: func(tx coord.Doer) error {
			out := tx.Do(context.Background(), ops)
			writing.Go(func() { w.c.Do(0, set("busy", "other")) })
			time.Sleep(10 * time.Millisecond)
			return out[len(out)-1].Err
		}})
		if err != nil {
			w.t.Error(err)
		}
	})
}

package coord_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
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
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/txn/coord"
)

// sharers is a crowd on four partitions whose jobs can share commits. A job is a list of words. Each is a key to
// increment, or one of !fail, !slow and !lock.
type sharers struct {
	*crowd
	routers []*hookedRouter
	home    int // the leader of the meta group
}

var errFailed = errors.New("the job has failed")

func withSharers(t *testing.T, test func(w *sharers)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, dir, 3, 4)
		defer c.Close()
		w := &sharers{crowd: &crowd{t: t, c: c}, home: c.AwaitLeader(fsm.Meta)}
		for _, n := range c.Nodes {
			o, r := coord.DefaultOptions(), &hookedRouter{Router: n.Router()}
			o.Shipper, o.Abandoned = n.Shipper(), n.GC().AbandonedTransactions
			co := coord.New(r, o)
			defer co.Close()
			co.Serve(func(_ context.Context, words []byte) func(coord.Doer) ([]byte, error) {
				return func(tx coord.Doer) ([]byte, error) { return w.execute(tx, string(words), true) }
			})
			w.coords, w.routers = append(w.coords, co), append(w.routers, r)
		}
		if r := w.routers[0]; r.Partition(op.Key([]byte("a"))) == r.Partition(op.Key([]byte("b"))) {
			t.Fatal("a and b are in one partition")
		}
		test(w)
	})
}

// execute returns the new value of the last key. Like the Executor of a server, it declines a slow job.
func (w *sharers) execute(tx coord.Doer, words string, shipped bool) (reply []byte, err error) {
	for word := range strings.FieldsSeq(words) {
		switch word {
		case "!fail":
			return []byte("failed"), errFailed
		case "!slow":
			if shipped {
				time.Sleep(250 * time.Millisecond)
				return nil, errFailed
			}
			time.Sleep(3 * time.Second)
		case "!lock":
			err = tx.Do(context.Background(), []op.Op{&op.LockAcquire{Name: []byte("lock"), Owner: []byte("me"), TTLMilli: 1000}})[0].Err
		default:
			reply, err = w.add(tx, word)
		}
		if err != nil {
			return nil, err
		}
	}
	return reply, nil
}

// submit runs a job that declares its first keys.
func (w *sharers) submit(ctx context.Context, node, declares int, words string) (string, error) {
	var reply []byte
	out, err := w.coords[node%3].Run(ctx, &coord.Job{
		Keys:   byteKeys(strings.Fields(words)[:declares]...),
		Encode: func() []byte { return []byte(words) },
		Run: func(tx coord.Doer) (err error) {
			reply, err = w.execute(tx, words, false)
			return err
		}})
	if out.Reply != nil {
		reply = out.Reply
	}
	if errors.Is(err, errFailed) {
		err = nil
	}
	return string(reply), err
}

// pipeline runs the first of some jobs as steps. They declare all their keys.
func (w *sharers) pipeline(node int, jobs ...string) (replies [][]byte, err error) {
	var steps []coord.Step
	for _, words := range jobs {
		steps = append(steps, coord.Step{Keys: byteKeys(strings.Fields(words)...), Encode: func() []byte { return []byte(words) },
			Run: func(tx coord.Doer) ([]byte, error) { return w.execute(tx, words, false) }})
	}
	return w.coords[node%3].RunSteps(w.t.Context(), new(coord.Pipeline), steps, false)
}

func (w *sharers) entries() (sum uint64) {
	for _, n := range w.c.Nodes {
		for id := uint32(1); id <= 4; id++ {
			if r := n.Replica(id); r != nil {
				_, _, entries := r.Stats()
				sum += entries
			}
		}
	}
	return sum
}

// expectSteps checks that a counter has one version for each increment, each at a timestamp of its own.
func (w *sharers) expectSteps(key string, count int) {
	w.t.Helper()
	w.expect(key, count)
	items := w.c.Do(0, &op.History{Key: []byte(key), Limit: 1000})[0].Items
	times := map[op.Timestamp]bool{}
	for _, it := range items {
		times[it.TS] = true
		if string(it.Value) != fmt.Sprint(it.Rev) {
			w.t.Errorf("revision %d of %s has the value %s", it.Rev, key, it.Value)
		}
	}
	if len(times) != count {
		w.t.Errorf("%s has versions at %d timestamps, want %d", key, len(times), count)
	}
}

// Each kind of job increments b last, and other keys before it.
func TestContendedJobsShareCommits(t *testing.T) {
	const clients, rounds = 45, 8
	for name, run := range map[string]func(w *sharers, client int) (string, error){
		"two hot keys": func(w *sharers, i int) (string, error) { return w.submit(w.t.Context(), i, 2, "a b") },
		"an undeclared hot key": func(w *sharers, i int) (string, error) {
			return w.submit(w.t.Context(), i, 1, fmt.Sprint("{a}", i, " b"))
		},
		"a hot key beside an undeclared one": func(w *sharers, i int) (string, error) {
			return w.submit(w.t.Context(), i, 1, fmt.Sprint("a {b}", i, " b"))
		},
		"known operations": func(w *sharers, i int) (string, error) {
			own := fmt.Sprint("own", i)
			out, err := w.coords[i%3].Run(w.t.Context(), &coord.Job{Ops: increments(1, own, "b"), Encode: func() []byte { return []byte(own + " b") }})
			if err != nil || out.Reply != nil {
				return string(out.Reply), err
			}
			return fmt.Sprint(out.Results[1].Int), nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSharers(t, func(w *sharers) {
				var replies sync.Map
				before := w.entries()
				w.each(clients, rounds, func(i int) error {
					reply, err := run(w, i)
					if _, seen := replies.LoadOrStore(reply, true); seen {
						return fmt.Errorf("a second job got %q: %v", reply, err)
					}
					return err
				})
				if each := float64(w.entries()-before) / (clients * rounds); each > 1 {
					t.Errorf("a job takes %.2f log entries", each)
				}
				w.expectSteps("b", clients*rounds)
				for _, c := range w.coords {
					top, stats := c.ContendedKeys(2), c.Stats()
					if len(top) == 0 || top[0].Key != "a" && top[0].Key != "b" || stats.Commits != clients*rounds/3 || stats.Shared < stats.Commits/2 {
						t.Errorf("the contended keys are %v, and the counters %+v", top, stats)
					}
				}
			})
		})
	}
}

// Pipelines of all nodes meet on some of their keys. Each keeps its order.
func TestContendedPipelinesShareCommits(t *testing.T) {
	withSharers(t, func(w *sharers) {
		const clients, rounds, length = 18, 4, 6
		before := w.entries()
		w.each(clients, rounds, func(i int) error {
			var jobs []string
			for k := range length {
				jobs = append(jobs, fmt.Sprint("key", (i+k)%8, " a b"))
			}
			replies, err := w.pipeline(i, jobs...)
			for k := 1; k < len(replies); k++ {
				earlier, _ := strconv.Atoi(string(replies[k-1]))
				if string(replies[k]) != strconv.Itoa(earlier+1) {
					return fmt.Errorf("the replies are %s", bytes.Join(replies, []byte(" ")))
				}
			}
			if len(replies) != length {
				return fmt.Errorf("%d replies and the error %v", len(replies), err)
			}
			return nil
		})
		if each := float64(w.entries()-before) / (clients * rounds); each > 4 {
			t.Errorf("a pipeline takes %.2f log entries", each)
		}
		w.expectSteps("b", clients*rounds*length)
	})
}

// A job that fails is undone. One that is slow or takes a lock runs alone. One whose client leaves runs once or never.
func TestSharedJobsDoNotAffectEachOther(t *testing.T) {
	withSharers(t, func(w *sharers) {
		var done atomic.Int64
		w.each(30, 2, func(i int) error {
			w.coords[i%3].Contend("a")
			ctx, words := w.t.Context(), "a b"
			switch {
			case i == 0:
				words += " !slow"
			case i%10 == 1:
				words += " !fail"
			case i%10 == 2:
				words += " !lock"
			case i%10 == 3:
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, 50*time.Microsecond)
				defer cancel()
			}
			reply, err := w.submit(ctx, i, 2, words)
			if (reply == "failed") != (i%10 == 1) || errors.Is(err, router.ErrUncertain) || err != nil && i%10 != 3 {
				return fmt.Errorf("%q returns %q, %v", words, reply, err)
			}
			if err == nil && reply != "failed" {
				done.Add(1)
			}
			return nil
		})
		w.expectSteps("a", int(done.Load()))
		w.expectSteps("b", int(done.Load()))
	})
}

func TestSlowJobDoesNotDelayOtherContendedKeys(t *testing.T) {
	withSharers(t, func(w *sharers) {
		w.each(24, 3, func(i int) error {
			words, began := []string{"a b", "{a}other {b}other"}[i/3%2], time.Now()
			if i == 0 {
				words += " !slow"
			}
			_, err := w.submit(w.t.Context(), i, 2, words)
			if took := time.Since(began); i/3%2 == 1 && took > 200*time.Millisecond {
				return fmt.Errorf("a job on other keys took %v", took)
			}
			return err
		})
	})
}

// All contended pipelines share one queue. Those on other keys must not wait with the ones that a slow job holds up.
func TestSlowJobDoesNotStallOtherPipelines(t *testing.T) {
	withSharers(t, func(w *sharers) {
		var slow sync.WaitGroup
		defer slow.Wait()
		w.coords[0].Contend("a")
		slow.Go(func() {
			if _, err := w.submit(w.t.Context(), 0, 2, "a b !slow !slow !slow !slow !slow"); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(time.Second)
		w.each(12, 3, func(i int) error {
			words, began := []string{"a b", "{a}other {b}other"}[i/3%2], time.Now()
			w.coords[i%3].Contend(strings.Fields(words)...)
			replies, err := w.pipeline(i, words, words)
			if took := time.Since(began); len(replies) != 2 || i/3%2 == 1 && took > 6*time.Second {
				return fmt.Errorf("a pipeline on %s has %d replies after %v: %v", words, len(replies), took, err)
			}
			return err
		})
	})
}

// Some jobs on a hot key also need a partition that is unavailable. They must fail without holding that key.
func TestUnavailablePartitionDoesNotStallOtherJobs(t *testing.T) {
	withSharers(t, func(w *sharers) {
		partition := func(key string) uint32 { return w.routers[0].Partition(op.Key([]byte(key))) }
		const lost = "a" // Its latch comes after that of b.
		for _, r := range w.routers {
			r.down.Store(partition(lost))
		}
		if partition("c") == partition(lost) || partition("c") == partition("b") {
			t.Fatal("c needs a partition of its own")
		}
		began := time.Now()
		w.each(12, 1, func(i int) error {
			for time.Since(began) < 25*time.Second {
				w.coords[i%3].Contend("b")
				if i < 6 {
					time.Sleep(time.Duration(i) * 200 * time.Millisecond)
					if _, err := w.submit(w.t.Context(), i, 2, "b "+lost); !errors.Is(err, router.ErrClusterDown) {
						return fmt.Errorf("a job on the unavailable partition ends with %v", err)
					}
					continue
				}
				asked, limit := time.Now(), 200*time.Millisecond
				if time.Since(began) < 3*time.Second { // The nodes may not suspect an outage yet.
					limit = 3 * time.Second
				}
				if _, err := w.submit(w.t.Context(), i, 2, "b c"); err != nil || time.Since(asked) > limit {
					return fmt.Errorf("a job on available partitions ends with %v after %v", err, time.Since(asked))
				}
				time.Sleep(time.Second)
			}
			return nil
		})
	})
}

// A key is unavailable while it has the intent of a transaction whose record is, although its own partition responds.
// The clients of such keys must not stall those with which they would share a commit.
func TestUnresolvableIntentDoesNotStallOtherKeys(t *testing.T) {
	longtest.SkipIfQuick(t)
	for name, run := range map[string]func(w *sharers, node int, key string) error{
		"jobs": func(w *sharers, node int, key string) error {
			w.coords[node].Contend("b")
			_, err := w.submit(w.t.Context(), node, 2, "b "+key)
			return err
		},
		"pipelines": func(w *sharers, node int, key string) (err error) {
			ops, p := increments(2, "{b}"+key, key), new(coord.Pipeline)
			for len(ops) > 0 && err == nil {
				out := w.coords[node].RunOps(w.t.Context(), p, ops, false)
				ops, err = ops[len(out):], out[len(out)-1].Err
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSharers(t, func(w *sharers) {
				node := (w.isolate("a") + 1) % 3
				const blocked = 6
				key := func(client int) string { return fmt.Sprint("{c}", client) }
				for i := range blocked {
					w.c.Do(node, &op.Prepare{Ops: increments(1, key(i)), Txn: clustertest.Now(w.t, w.c.Nodes[node]), Primary: op.Key([]byte("a"))})
				}
				began := time.Now()
				w.each(blocked+3, 1, func(i int) error {
					for time.Sleep(time.Duration(i) * 700 * time.Millisecond); time.Since(began) < 30*time.Second; time.Sleep(time.Second / 2) {
						asked := time.Now()
						err := run(w, node, key(i))
						settled := time.Since(began) > 15*time.Second
						if (err != nil) != (i < blocked) || err == nil && settled && time.Since(asked) > 200*time.Millisecond {
							return fmt.Errorf("the write of %s ends with %v after %v", key(i), err, time.Since(asked))
						}
					}
					return nil
				})
			})
		})
	}
}

// isolate leaves the partition of a key with one replica, stops the node of that, and returns its index.
func (w *sharers) isolate(key string) int {
	id := w.routers[0].Partition(op.Key([]byte(key)))
	w.c.Wait(func() error { return w.c.Nodes[0].Operator().SetReplication(w.t.Context(), id, 1) })
	w.c.Wait(func() error {
		if members := w.routers[0].Routes().Members(id); len(members) != 1 {
			return fmt.Errorf("partition %d is on %v", id, members)
		}
		return nil
	})
	node := w.c.AwaitLeader(id)
	w.c.Stop(node)
	return node
}

// Plain writes invalidate the reads of a shared commit. Neither they nor the jobs starve.
func TestSharedJobsAndPlainWritesTakeTurns(t *testing.T) {
	withSharers(t, func(w *sharers) {
		w.each(24, 10, func(i int) (err error) {
			if i < 6 {
				return w.routers[i%3].Do(w.t.Context(), increments(1, "b"))[0].Err
			}
			_, err = w.submit(w.t.Context(), i, 2, "a b")
			return err
		})
		w.expectSteps("b", 240)
	})
}

// Jobs that queue for latches never conflict. They must still return to shared commits.
func TestJobsBehindLatchesShareCommits(t *testing.T) {
	withSharers(t, func(w *sharers) {
		node := (w.home + 1) % 3
		c := w.coords[node]
		c.Contend("a")
		var slow sync.WaitGroup
		slow.Go(func() { // It runs alone and holds latches until the keys are no longer contended.
			if _, err := w.submit(w.t.Context(), node, 2, "a b !slow"); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(2500 * time.Millisecond)
		w.each(10, 20, func(int) error {
			_, err := w.submit(w.t.Context(), node, 2, "a b")
			return err
		})
		slow.Wait()
		if s := c.Stats(); s.Shared < s.Commits/2 {
			t.Errorf("the counters are %+v", s)
		}
	})
}

// A job that has met nobody lets the contention end, and then commits without the queues.
func TestContentionEnds(t *testing.T) {
	withSharers(t, func(w *sharers) {
		c := w.coords[0]
		c.Contend("a")
		for began := time.Now(); time.Since(began) < 3*time.Second; time.Sleep(100 * time.Millisecond) {
			w.each(1, 2, func(int) error {
				_, err := w.submit(w.t.Context(), 0, 2, "a b")
				return err
			})
		}
		if s := c.Stats(); s.Shared == 0 || s.Shared > s.Commits*3/4 {
			t.Errorf("the counters are %+v", s)
		}
	})
}

// The node that commits a message stops responding before or after each phase. The sender still gets the
// reply of exactly one execution.
func TestSenderLearnsTheOutcomeOfAMessage(t *testing.T) {
	for _, step := range []string{"now", "run", "prewrite", "resolve"} {
		for _, after := range []bool{false, true} {
			t.Run(fmt.Sprint(step, " after=", after), func(t *testing.T) {
				withSharers(t, func(w *sharers) {
					var dead atomic.Bool
					hook := func(now bool) func(string, []op.Op) error {
						return func(at string, _ []op.Op) error {
							if at == step && now && !dead.Swap(true) {
								w.c.Net.Isolate(clustertest.Address(w.home))
							}
							return map[bool]error{true: errDead}[dead.Load()]
						}
					}
					sender := (w.home + 1) % 3
					w.coords[sender].Contend("a")
					w.routers[w.home].set(hook(!after), hook(after))
					reply, err := w.submit(w.t.Context(), sender, 2, "a b")
					time.Sleep(time.Second)
					if reply != "1" || err != nil || !dead.Load() {
						t.Errorf("the job returns %q, %v; the leader has failed: %v", reply, err, dead.Load())
					}
					w.c.Net.Heal()
					time.Sleep(3 * time.Second)
					w.expectSteps("a", 1)
					w.expectSteps("b", 1)
				})
			})
		}
	}
}

// A sender that gets no response and cannot read the receipt must not run the job itself.
func TestMessageWithoutAnOutcomeIsUncertain(t *testing.T) {
	withSharers(t, func(w *sharers) {
		sender := (w.home + 1) % 3
		w.coords[sender].Contend("a")
		w.routers[w.home].set(nil, func(step string, _ []op.Op) error {
			if step == "prewrite" {
				w.routers[sender].set(func(string, []op.Op) error { return router.ErrClusterDown }, nil)
				w.c.Net.Isolate(clustertest.Address(w.home))
			}
			return nil
		})
		_, err := w.submit(w.t.Context(), sender, 2, "a b")
		w.c.Net.Heal()
		if !errors.Is(err, router.ErrUncertain) {
			w.t.Errorf("the job ends with %v", err)
		}
	})
}

func TestReceipt(t *testing.T) {
	withSharers(t, func(w *sharers) {
		home, sender := w.coords[0], w.coords[1]
		message := func(seq uint64) *coord.Message {
			return sender.NewMessage(seq, clustertest.Now(w.t, w.c.Nodes[0]), "a", "a")
		}
		barred := func(what string, m *coord.Message, want int) {
			t.Helper()
			if res, _ := m.Deliver(home); res.Done {
				t.Errorf("%s has run", what)
			}
			w.expect("a", want)
		}

		first := message(1)
		response, err := first.Deliver(home)
		recorded, cancelErr := first.Cancel(sender)
		if err != nil || cancelErr != nil || !response.Done || !recorded.Done || !bytes.Equal(response.Value, recorded.Value) {
			t.Errorf("the response is %+v, %v, and the receipt has %+v, %v", response, err, recorded, cancelErr)
		}
		if r := w.routers[0]; r.Partition(op.Key(first.ReceiptKey())) != r.Partition(op.Key([]byte("a"))) {
			t.Error("the receipt is in a partition that the message does not use")
		}
		barred("a repeated message", first, 1)

		cancelled := message(2)
		if res, err := cancelled.Cancel(sender); res.Done || err != nil {
			t.Errorf("the cancellation returns %+v, %v", res, err)
		}
		barred("a cancelled message", cancelled, 1)

		// A later message with an earlier clock must not shorten the life of the record.
		early := sender.NewMessage(3, clustertest.Now(w.t, w.c.Nodes[0]).Add(-80_000), "a", "a")
		if res, err := early.Deliver(home); !res.Done {
			t.Errorf("the slot's next message returns %+v, %v", res, err)
		}
		time.Sleep(45 * time.Second)
		barred("a cancelled message, after the slot's next one,", cancelled, 2)

		time.Sleep(2 * time.Minute)
		if left := w.c.Do(0, &op.Version{Name: op.Name{Space: op.SpaceIdem, Key: first.ReceiptKey()}})[0]; left.TS != 0 || left.Err != nil {
			t.Errorf("the expired receipt is still stored: %+v", left)
		}
		barred("a cancelled message, after its receipt has expired,", cancelled, 2)
		if res, err := first.Cancel(sender); err == nil {
			t.Errorf("an expired receipt proves %+v", res)
		}
	})
}

// A node stalls between reading a receipt and its commit, until the sender's cancellation has expired.
func TestStalledMessageCannotOutliveItsReceipt(t *testing.T) {
	longtest.SkipIfQuick(t)
	withSharers(t, func(w *sharers) {
		m := w.coords[1].NewMessage(1, clustertest.Now(w.t, w.c.Nodes[0]), "a", "a")
		var stalled atomic.Bool
		w.routers[0].set(nil, func(step string, _ []op.Op) error {
			if step == "run" && !stalled.Swap(true) {
				if res, err := m.Cancel(w.coords[1]); res.Done || err != nil {
					t.Errorf("the cancellation returns %+v, %v", res, err)
				}
				time.Sleep(130 * time.Second)
			}
			return nil
		})
		if res, _ := m.Deliver(w.coords[0]); res.Done || w.c.Do(0, get("a"))[0].Found {
			t.Error("the cancelled message has run")
		}
	})
}

func TestSharingWireFormat(t *testing.T) {
	request, response := coord.SharingEncodings()
	got := []string{fmt.Sprintf("%q", request), fmt.Sprintf("%q", response)}
	want := []string{`"\x01r\x05\x01\x01\x02\x01a\x01b\x01\x05steps\x02"`, `"\x01\areplies\x00\x01"`}
	if !slices.Equal(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}

package coord_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/op"
	"kahuna/txn/coord"
)

var locking = coord.BeginOptions{Pessimistic: true}

func incr(key string) op.Op { return &op.Incr{Key: []byte(key), Delta: 1} }

// A younger transaction waits for an older one, sees its writes, and does not conflict.
func TestYoungerWaits(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		a, b := w.keys[0], w.keys[1]
		w.must(set(a, "0"), set(b, "0"))
		for _, ops := range [][2]op.Op{{incr(a), incr(a)}, {get(a), incr(a)}, {scanOf("key"), incr(b)}, {incr(b), scanOf("key")},
			{&op.Count{Space: op.SpaceKey}, set("new", "1")}, {incr(b), &op.Scan{Space: op.SpaceKey, ByName: true, Start: []byte("k"), Limit: 10}}} {
			first, second := w.begin(w.c, locking), w.begin(w.c, locking)
			first.do(ops[0])
			done := make(chan []op.Outcome, 1)
			go func() { done <- second.do(ops[1]) }()
			time.Sleep(1500 * time.Millisecond)
			synctest.Wait()
			select {
			case <-done:
				w.t.Errorf("%T did not wait for %T", ops[1], ops[0])
			default:
			}
			first.do(set(w.keys[2], "first"))
			first.mustCommit()
			<-done
			if second.text(w.keys[2]) != "first" {
				w.t.Errorf("%T, which waited, does not see what came before", ops[1])
			}
			second.do(set(w.keys[3], "second"))
			second.mustCommit()
		}
	})
}

// An older transaction preempts the lock of a younger one.
func TestOlderPreempts(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		a := w.keys[0]
		w.must(set(a, "0"))
		for _, ops := range [][2]op.Op{{incr(a), incr(a)}, {scanOf("key"), incr(a)}, {incr(a), scanOf("key")}} {
			first, second := w.begin(w.c, locking), w.begin(w.c, locking)
			second.do(ops[0], set(w.keys[1], "2"))
			first.do(ops[1], set(w.keys[2], "1"))
			if err := second.commit(); !errors.Is(err, coord.ErrConflict) {
				w.t.Errorf("%T gave no way to %T: %v", ops[0], ops[1], err)
			}
			first.mustCommit()
		}
	})
}

// Two transactions that lock in opposite orders do not deadlock, and the older one wins.
func TestNoDeadlock(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		a, b := w.keys[0], w.keys[1]
		w.must(set(a, "0"), set(b, "0"))
		first, second := w.begin(w.c, locking), w.begin(w.c, locking)
		first.do(incr(a))
		second.do(incr(b))
		began := time.Now()
		done := make(chan error, 1)
		go func() {
			_, err := second.try(incr(a))
			done <- errors.Join(err, second.commit())
		}()
		synctest.Wait()
		first.do(incr(b))
		first.mustCommit()
		if err := <-done; !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("the later one ends with %v", err)
		}
		if d := time.Since(began); d > 2*time.Second {
			w.t.Errorf("it took %v", d)
		}
		w.want(w.values(a, b), "1", "1")
	})
}

// Writers of one counter queue up, without conflicts or lost updates.
func TestQueueOnOneKey(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		a, b := w.keys[0], w.keys[1]
		w.must(set(a, "0"), set(b, "0"))
		const n = 12
		var order []op.Timestamp
		var mu sync.Mutex
		var running sync.WaitGroup
		for range n {
			x := w.begin(w.c, coord.BeginOptions{Pessimistic: true, Timeout: time.Minute})
			running.Go(func() {
				x.do(incr(a))
				time.Sleep(50 * time.Millisecond)
				x.do(incr(b))
				mu.Lock()
				order = append(order, x.Start())
				mu.Unlock()
				x.mustCommit()
			})
			synctest.Wait()
		}
		running.Wait()
		w.want(w.values(a, b), fmt.Sprint(n), fmt.Sprint(n))
		for i := 1; i < len(order); i++ {
			if order[i] < order[i-1] {
				w.t.Errorf("%d came before %d, which began earlier", order[i-1], order[i])
			}
		}
	})
}

// After a wait the snapshot advances only if all earlier reads are unchanged.
func TestSnapshotAdvances(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		a, b, c := w.keys[0], w.keys[1], w.keys[2]
		w.must(set(a, "0"), set(b, "0"))
		x := w.begin(w.c, locking)
		w.want([]string{x.text(a)}, "0")
		w.must(set(b, "1"))
		w.want([]string{x.text(b)}, "1")
		x.do(set(c, "1"))
		x.mustCommit()

		y := w.begin(w.c, locking)
		w.want([]string{y.text(a)}, "0")
		w.must(set(a, "1"), set(b, "2")) // takes the lock away
		if _, err := y.try(get(b)); !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("the new value of one name beside the old one of another: %v", err)
		}
		if err := y.commit(); !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("commit: %v", err)
		}
		z := w.begin(w.c, locking)
		if n := len(z.do(scanOf("z"))[0].Items); n > 0 {
			w.t.Errorf("%d names", n)
		}
		w.must(set("z1", "1"), set(a, "2"))
		if _, err := z.try(get(a)); !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("a name that came into a range that was scanned: %v", err)
		}
		z.Rollback()
	})
}

// Locks are released however a transaction ends, and expire if its node dies.
func TestLocksAreReleased(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		a := w.keys[0]
		w.must(set(a, "0"))
		ends := map[string]func(x session){
			"commit":   func(x session) { x.mustCommit() },
			"rollback": func(x session) { x.Rollback() },
			"timeout":  func(x session) { time.Sleep(1100 * time.Millisecond) },
			"conflict": func(x session) { x.do(get(w.keys[1])); w.must(set(w.keys[1], "x")); _ = x.commit() },
		}
		for name, end := range ends {
			x := w.begin(w.c, coord.BeginOptions{Pessimistic: true, Timeout: time.Second})
			y := w.begin(w.other, locking)
			x.do(incr(a))
			end(x)
			began := time.Now()
			y.do(incr(a))
			if d := time.Since(began); d > 100*time.Millisecond {
				w.t.Errorf("after %s the lock is held for %v", name, d)
			}
			y.mustCommit()
		}
		w.hooks.set(func(step string, _ []op.Op) error {
			if step == "release" {
				return errDead
			}
			return nil
		}, nil)
		x, y := w.begin(w.c, coord.BeginOptions{Pessimistic: true, Timeout: time.Second}), w.begin(w.other, coord.BeginOptions{Pessimistic: true, Timeout: time.Minute})
		x.do(incr(a))
		x.Rollback()
		y.do(incr(a))
		y.mustCommit()
	})
}

// Locks are released after a split that moved the first locked key to the child.
func TestLocksAreReleasedAfterSplit(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		own := w.n.Router().State().FindRange(1)
		middle := &op.Position{Slot: (own.From.Slot + own.To.Slot) / 2}
		stays, goes := "", ""
		for i := 0; stays == "" || goes == ""; i++ {
			switch k := fmt.Sprint("k", i); {
			case w.n.Router().Partition(op.Key([]byte(k))) != 1:
			case op.Slot([]byte(k)) < middle.Slot:
				stays = k
			default:
				goes = k
			}
		}
		long := coord.BeginOptions{Pessimistic: true, Timeout: time.Minute}
		x, y := w.begin(w.c, long), w.begin(w.other, long)
		x.do(get(goes))
		if _, err := w.n.Operator().Split(context.Background(), 1, middle); err != nil {
			w.t.Fatal(err)
		}
		x.do(incr(stays))
		x.Rollback()
		began := time.Now()
		y.do(incr(stays))
		if d := time.Since(began); d > 100*time.Millisecond {
			w.t.Errorf("the lock is held for %v", d)
		}
		y.mustCommit()
	})
}

// Lost or rejected locks can cause a conflict, but no anomaly.
func TestLocksAreAdvisory(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		a, b := w.keys[0], w.keys[1]
		w.must(set(a, "0"), set(b, "0"))
		lost := lockless{w.hooks}
		c := coord.New(lost, options())
		defer c.Close()
		first, second := w.begin(c, locking), w.begin(c, locking)
		first.do(incr(a), get(b))
		second.do(get(a), incr(b))
		errs := []error{first.commit(), second.commit()}
		if (errs[0] == nil) == (errs[1] == nil) {
			w.t.Errorf("write skew: %v", errs)
		}
		if all := strings.Join(w.values(a, b), ""); all != "10" && all != "01" {
			w.t.Errorf("%s", all)
		}
	})
}

// lockless drops every lock immediately.
type lockless struct{ *hookedRouter }

func (l lockless) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	if _, ok := ops[0].(*op.PessimisticLock); ok {
		out := make([]op.Outcome, len(ops))
		for i := range out {
			out[i].Done = true
		}
		return out
	}
	return l.hookedRouter.Do(ctx, ops)
}

// An operation that waited gets its timestamp after the wait. Its token is above those granted
// meanwhile, it can read locks granted since the transaction started, and a key gets its full TTL.
func TestTimestampAfterLockWait(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		lock := func(owner string) op.Op {
			return &op.LockAcquire{Name: []byte("l"), Owner: []byte(owner), TTLMilli: 60_000}
		}
		key := w.keys[0]
		first, second, third := w.begin(w.c, locking), w.begin(w.c, locking), w.begin(w.c, locking)
		first.do(&op.LockInfo{Name: []byte("l")})
		first.do(get(key))
		token, done := make(chan int64, 1), make(chan []op.Outcome, 1)
		go func() { token <- second.do(lock("second"))[0].Int }()
		go func() {
			done <- third.do(&op.Set{Key: []byte(key), Value: []byte("v"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 500}})
		}()
		time.Sleep(time.Second)
		between := w.must(lock("other"))[0].Int
		w.must(&op.LockRelease{Name: []byte("l"), Owner: []byte("other")})
		first.Rollback()
		if got := <-token; got <= between {
			t.Errorf("token %d was granted after %d", got, between)
		}
		<-done
		third.mustCommit()
		w.want(w.values(key), "v")
		second.mustCommit()

		x := w.begin(w.c, locking)
		w.must(&op.LockRelease{Name: []byte("l"), Owner: []byte("second")}, lock("other"))
		if out := x.do(&op.LockInfo{Name: []byte("l")})[0]; out.Lock == nil || string(out.Lock.Holds[0].Owner) != "other" {
			t.Errorf("a lock that was taken since the transaction began: %+v", out)
		}
	})
}

// Locks last as long as their node renews them, and only a few seconds longer.
func TestLocksOutliveTheirNodeBriefly(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		long := coord.BeginOptions{Pessimistic: true, Timeout: 5 * time.Minute}
		for _, o := range []op.Op{incr(w.keys[0]), scanOf("key")} {
			first, second := w.begin(w.c, long), w.begin(w.other, long)
			first.do(o)
			done := make(chan []op.Outcome, 1)
			go func() { done <- second.do(incr(w.keys[0])) }()
			time.Sleep(20 * time.Second)
			if len(done) > 0 {
				w.t.Errorf("%T: the lock of a live transaction has expired", o)
			}
			w.hooks.set(func(string, []op.Op) error { return errors.New("the node has failed") }, nil)
			time.Sleep(7 * time.Second)
			if len(done) == 0 {
				w.t.Errorf("%T: the lock of a failed node has not expired", o)
			}
			w.hooks.set(nil, nil)
			first.Rollback()
			<-done
			second.mustCommit()
		}
	})
}

// A transaction that gets a lock during another commit reads the result of that commit.
func TestLockWaitsForARunningCommit(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		a := w.keys[0]
		x, y := w.begin(w.other, locking), w.begin(w.c, coord.BeginOptions{})
		y.do(incr(a))
		var running sync.WaitGroup
		w.hooks.set(nil, func(phase string, _ []op.Op) error {
			if phase == "prewrite" {
				running.Go(func() { x.do(incr(a)) })
				time.Sleep(1500 * time.Millisecond) // The turn of y expires before it has a commit timestamp.
			}
			return nil
		})
		y.mustCommit()
		running.Wait()
		x.mustCommit()
		w.want(w.values(a), "2")
	})
}

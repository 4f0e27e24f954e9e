package coord_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/txn/coord"
)

// leading is a node that leads its only partition, and a coordinator that runs jobs there.
type leading struct {
	*world
	replica *partition.Replica
}

// onReplica runs a function that declares a key, and returns the result and the number of attempts.
func (w *leading) onReplica(key string, run func(tx coord.Doer, attempt int) error) (res op.Result, attempts int) {
	w.t.Helper()
	res, err := w.c.RunOnReplica(w.replica, op.RequestID{}, &coord.Job{Keys: byteKeys(key), Run: func(tx coord.Doer) error {
		attempts++
		return run(tx, attempts)
	}})
	if err != nil {
		w.t.Error(err)
	}
	return res, attempts
}

// The parts share their node, which costs more to start than to test.
func TestGuardsAtTheLeader(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		n := c.Nodes[0]
		w := &leading{world: &world{t: t, n: n, steps: &steps{Router: n.Router()}}, replica: n.Replica(1)}
		o := coord.DefaultOptions()
		o.Shipper = n.Router().Shipper()
		w.c = coord.New(w.steps, o)
		defer w.c.Close()
		w.must(set("k", "1"))
		w.testWhatIsDeclined()
		w.testValidation()
		w.testExpiryDuringTheJob()
		w.testCancelledRequest()
		w.testBusyKey()
		w.testSteps()
	})
}

func (w *leading) testWhatIsDeclined() {
	var reads, large []op.Op
	for i := range 5000 {
		reads = append(reads, get(fmt.Sprint(i)))
	}
	for i := range 2 {
		large = append(large, set(fmt.Sprint("large", i), strings.Repeat("v", coord.DefaultOptions().BytesMax*2/3)))
	}
	for what, c := range map[string]struct {
		ops  []op.Op
		want op.Status
	}{
		"a sequence":   {[]op.Op{&op.SeqNext{Name: []byte("s"), Count: 1, Idem: []byte("i")}}, op.OK},
		"a lock":       {[]op.Op{&op.LockInfo{Name: []byte("l")}}, op.Unsupported},
		"a range":      {[]op.Op{scanOf("k")}, op.Unsupported},
		"the history":  {[]op.Op{&op.Get{Key: []byte("k"), AtRev: 1}}, op.Unsupported},
		"many reads":   {reads, op.Unsupported},
		"large writes": {large, op.Unsupported},
	} {
		res, _ := w.onReplica("k", func(tx coord.Doer, _ int) error { return firstError(tx.Do(w.t.Context(), c.ops)) })
		if res.Status != c.want {
			w.t.Errorf("a job with %s has the status %d, want %d", what, res.Status, c.want)
		}
	}
	if res, _ := w.onReplica("k", func(coord.Doer, int) error { return coord.ErrConflict }); res.Status != op.Unsupported {
		w.t.Errorf("a job that conflicts by itself has the status %d", res.Status)
	}
	// A timestamp is known only when the writes in flight have been applied, so the job starts again.
	for _, o := range []op.Op{&op.Version{Name: op.Key([]byte("k"))}, &op.Delete{Key: []byte("k"), Cond: op.IfTimestamp}} {
		res, attempts := w.onReplica("k", func(tx coord.Doer, _ int) error { return firstError(tx.Do(w.t.Context(), []op.Op{o})) })
		if !res.Done || attempts != 2 {
			w.t.Errorf("%T: %+v after %d attempts", o, res, attempts)
		}
	}
}

func (w *leading) testValidation() {
	k, at := op.Key([]byte("k")), w.must(get("k"))[0].TS
	for i, seen := range []op.ReadVersion{{Name: k, TS: at, Live: true}, {Name: k, TS: at - 1, Live: true}, {Name: k, TS: at}} {
		if err := w.c.ValidateOnReplica(w.replica, seen); errors.Is(err, coord.ErrConflict) != (i > 0) {
			w.t.Errorf("the validation of %+v returns %v", seen, err)
		}
	}
}

func (w *leading) testExpiryDuringTheJob() {
	for _, ops := range [][]op.Op{{get("e")}, {get("e"), set("other", "1")}} {
		w.must(expiring("e", 10*time.Millisecond, []byte("v")))
		var seen []string
		w.onReplica("e", func(tx coord.Doer, _ int) error {
			seen = append(seen, text(tx.Do(w.t.Context(), ops)[0]))
			time.Sleep(20 * time.Millisecond)
			return nil
		})
		w.want(seen, "v", "-")
	}
}

// The sender of a cancelled request runs the job itself, so the leader must neither apply nor repeat it.
func (w *leading) testCancelledRequest() {
	request := op.RequestID{Incarnation: clustertest.Now(w.t, w.n), Seq: 1}
	p, err := w.replica.Submit(fsm.RequestBatch([]op.Op{&op.CancelRequest{Request: request}}))
	if err != nil {
		w.t.Fatal(err)
	}
	<-p.Done()
	_, err = w.c.RunOnReplica(w.replica, request, &coord.Job{Keys: byteKeys("c"), Run: func(tx coord.Doer) error { return add(tx, "c") }})
	if !errors.Is(err, partition.ErrUncertain) {
		w.t.Errorf("a cancelled request ends with %v", err)
	}
	w.want(w.values("c"), "-")
}

// A job waits for the latch of an undeclared key that another job holds.
func (w *leading) testBusyKey() {
	var holder sync.WaitGroup
	holder.Go(func() {
		w.onReplica("busy", func(tx coord.Doer, _ int) error {
			defer time.Sleep(10 * time.Millisecond)
			return add(tx, "busy")
		})
	})
	time.Sleep(5 * time.Millisecond)
	res, attempts := w.onReplica("k", func(tx coord.Doer, attempt int) error {
		if attempt > 2 {
			return errFailed
		}
		return add(tx, "busy")
	})
	holder.Wait()
	if !res.Done || attempts != 2 {
		w.t.Errorf("%+v after %d attempts", res, attempts)
	}
	w.want(w.values("busy"), "2")
}

// Each step has a version of its own.
func (w *leading) testSteps() {
	step := coord.Step{Keys: byteKeys("n"), Run: func(tx coord.Doer) ([]byte, error) { return []byte("OK"), add(tx, "n") }}
	counted := w.steps.count()
	replies, err := w.c.RunSteps(w.t.Context(), new(coord.Pipeline), []coord.Step{step, step, step}, true)
	versions := w.must(&op.History{Key: []byte("n"), Limit: 10})[0].Items
	if len(replies) != 3 || err != nil || len(versions) != 3 || counted("prewrite") > 0 {
		w.t.Errorf("%d replies, the error %v and the versions %+v", len(replies), err, versions)
	}
}

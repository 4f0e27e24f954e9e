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
		w := &leading{world: &world{t: t, n: n, hooks: &hookedRouter{Router: n.Router()}}, replica: n.Replica(1)}
		o := coord.DefaultOptions()
		o.Shipper = n.Shipper()
		w.c = coord.New(w.hooks, o)
		defer w.c.Close()
		w.must(set("k", "1"))
		w.testWhatIsDeclined()
		w.testValidation()
		w.testExpiryDuringTheJob()
		w.testCancelledRequest()
		w.testRecordedReplies()
		w.testPages()
		w.testLongString()
		w.testBusyKey()
		w.testSteps()
		w.testStepsOnPages()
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
	if _, err := w.c.Run(w.t.Context(), &coord.Job{Keys: byteKeys("k"), Run: func(coord.Doer) error { return errFailed }}); err != errFailed {
		w.t.Errorf("a job that fails at the leader returns %v", err)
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

// cancel does what the sender of a request does if the response is lost.
func (w *leading) cancel(request op.RequestID) op.Result {
	w.t.Helper()
	p, err := w.replica.Submit(fsm.RequestBatch([]op.Op{&op.CancelRequest{Request: request}}))
	if err != nil {
		w.t.Fatal(err)
	}
	<-p.Done()
	results, err := p.Result()
	if err != nil {
		w.t.Fatal(err)
	}
	return results[0]
}

// A sender that has lost the response gets the reply from the partition, unless it is large.
func (w *leading) testRecordedReplies() {
	for _, c := range []struct {
		ofSteps        bool
		bytes, records int
	}{{false, 1000, 1000}, {false, 2000, 0}, {true, 2000, 2000}, {true, 16 << 10, 0}} {
		request := op.RequestID{Incarnation: clustertest.Now(w.t, w.n), Seq: 1}
		err := w.c.RecordReply(w.replica, request, c.ofSteps, make([]byte, c.bytes))
		if res := w.cancel(request); err != nil || !res.Done || len(res.Value) != c.records {
			w.t.Errorf("%+v: done %v with %d bytes, and the error %v", c, res.Done, len(res.Value), err)
		}
	}
}

// The sender of a cancelled request runs the job itself, so the leader must neither apply nor repeat it.
func (w *leading) testCancelledRequest() {
	request := op.RequestID{Incarnation: clustertest.Now(w.t, w.n), Seq: 1}
	w.cancel(request)
	_, err := w.c.RunOnReplica(w.replica, request, &coord.Job{Keys: byteKeys("c"), Run: func(tx coord.Doer) error { return add(tx, "c") }})
	if !errors.Is(err, partition.ErrUncertain) {
		w.t.Errorf("a cancelled request ends with %v", err)
	}
	w.want(w.values("c"), "-")
}

// Pages come from the leader's state, which has the writes in flight, and not from a snapshot.
func (w *leading) testPages() {
	for range 8 {
		w.must(&op.ListPush{Key: []byte("list"), Elements: [][]byte{make([]byte, 4000)}})
	}
	counted := w.hooks.count()
	res, _ := w.onReplica("list", func(tx coord.Doer, _ int) error {
		out := tx.Do(w.t.Context(), []op.Op{&op.ListRange{Key: []byte("list"), Stop: -1}})[0]
		if size := op.ResultSize(&out.Result); size < 8*4000 {
			w.t.Errorf("the list has %d bytes: %v", size, out.Err)
		}
		return out.Err
	})
	if !res.Done || counted("run") > 0 {
		w.t.Errorf("%+v after %d reads through the router", res, counted("run"))
	}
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
	counted := w.hooks.count()
	replies, err := w.c.RunSteps(w.t.Context(), new(coord.Pipeline), []coord.Step{step, step, step}, true)
	versions := w.must(&op.History{Key: []byte("n"), Limit: 10})[0].Items
	if len(replies) != 3 || err != nil || len(versions) != 3 || counted("prewrite") > 0 {
		w.t.Errorf("%d replies, the error %v and the versions %+v", len(replies), err, versions)
	}
}

// A step that fails loses only its own changes of pages. The first reply may have any size.
func (w *leading) testStepsOnPages() {
	push := func(element string, reply []byte, err error) coord.Step {
		return coord.Step{Keys: byteKeys("list"), Run: func(tx coord.Doer) ([]byte, error) {
			tx.Do(w.t.Context(), []op.Op{&op.ListPush{Key: []byte("list"), Elements: byteKeys(element + strings.Repeat(".", 4000))}})
			return reply, err
		}}
	}
	ok, large := []byte("OK"), make([]byte, 2<<20)
	for want, todo := range map[int][]coord.Step{
		3: {push("kept", ok, nil), push("undone", ok, errFailed), push("kept", ok, nil)},
		1: {push("kept", large, nil), push("undone", large, nil)},
	} {
		if replies, err := w.c.RunSteps(w.t.Context(), new(coord.Pipeline), todo, true); len(replies) != want || err != nil {
			w.t.Errorf("%d replies and the error %v, want %d replies", len(replies), err, want)
		}
	}
	out := w.must(&op.ListRange{Key: []byte("list"), Start: 8, Stop: -1})[0]
	if all := string(out.Value); strings.Count(all, "kept") != 3 || strings.Contains(all, "undone") {
		w.t.Errorf("the list ends with %q", strings.ReplaceAll(all, ".", ""))
	}
}

// A leader that loses its quorum cannot tell whether its entry will be applied, so the job must not run again.
func TestUncertainJobAtTheLeaderIsNotRepeated(t *testing.T) {
	withCrowd(t, 1, func(w *crowd) {
		for w.c.AwaitLeader(fsm.Meta) != w.leader("k") { // The entry needs a timestamp.
			changeLeader(w.c, fsm.Meta)
		}
		leader := w.leader("k")
		_, err := w.coords[leader].RunOnReplica(w.c.Nodes[leader].Replica(1), op.RequestID{}, &coord.Job{Keys: byteKeys("k"), Run: func(tx coord.Doer) error {
			w.c.Do(leader, set("other", "1"))
			w.c.Net.Isolate(clustertest.Address(leader))
			return add(tx, "k")
		}})
		w.c.Net.Heal()
		if !errors.Is(err, partition.ErrUncertain) {
			w.t.Errorf("the job ends with %v", err)
		}
	})
}

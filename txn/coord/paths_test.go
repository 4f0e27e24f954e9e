package coord_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/txn/coord"
)

// twins is a node with four partitions, on which a test runs operations on some path, and a reference node that runs
// the same operations as single log entries.
type twins struct {
	*world
	reference *node.Node
	rng       *rand.Rand

	ops     []op.Op // of the current round
	results []op.Result
}

// On every path, a transaction returns the same results and leaves the same versions as in one log entry.
func TestPathsMatchOneEntry(t *testing.T) {
	dir, alone := disktest.Dir(t), disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n, reference := clustertest.Open(t, clustertest.Config(dir, 4)), clustertest.Open(t, clustertest.Config(alone, 1))
		defer clustertest.Close(t, n)
		defer clustertest.Close(t, reference)
		w := &twins{world: newWorld(t, n), reference: reference, rng: rand.New(rand.NewPCG(1, 2))}
		defer w.other.Close()
		w.reconfigure(func(o *coord.Options) { o.Shipper, o.Retry = n.Shipper(), coord.DefaultOptions().Retry })
		defer w.c.Close()
		w.c.Serve(func(_ context.Context, command []byte) func(coord.Doer) ([]byte, error) { return w.executor(command) })

		for round := range 24 {
			for _, path := range []string{"known", "function", "optimistic", "pessimistic", "steps", "shared function", "shared steps"} {
				keys := w.keysOf(path, round%2 == 0)
				w.draw(keys, !strings.Contains(path, "steps") && !strings.Contains(path, "shared"))
				w.runOn(path, keys)
				w.compare(path, keys)
			}
		}
		w.testPreconditions()
		if w.c.Stats().Shared == 0 {
			t.Error("no commit was shared")
		}
		clustertest.AwaitIdle(t, n)
	})
}

// A range makes known operations run on a snapshot, where a precondition must hold as in a log entry.
func (w *twins) testPreconditions() {
	token := w.must(lockAs("guard", "me", false))[0].Int
	for _, given := range []int64{token - 1, token} {
		ops := []op.Op{&op.LockHeld{Name: []byte("guard"), Token: op.Timestamp(given)}, set("guarded", "v"), scanOf("none")}
		_, done, err := w.c.Atomic(context.Background(), ops, nil)
		if written := w.must(get("guarded"))[0].Found; err != nil || done != (given == token) || written != done {
			w.t.Errorf("with the token %d of %d: done %v, written %v, error %v", given, token, done, written, err)
		}
	}
}

// keysOf returns three keys that only one path uses, in one partition or in three.
func (w *twins) keysOf(path string, together bool) (keys []string) {
	for i, tag := range w.keys[:3] {
		if together {
			tag = w.keys[0]
		}
		keys = append(keys, fmt.Sprintf("{%s}%s:%t:%d", tag, path, together, i))
	}
	return keys
}

// draw chooses the operations of a round. Only a transaction that runs alone can use locks.
func (w *twins) draw(keys []string, alone bool) {
	w.ops = nil
	for len(w.ops) < 12 {
		key := []byte(keys[len(w.ops)%len(keys)])
		o := []op.Op{
			anyOp(w.rng, key), anyOp(w.rng, key), anyOp(w.rng, key), anyOp(w.rng, key),
			&op.Set{Key: key, Value: []byte("leased"), Lease: 7},
			&op.Delete{Key: key},
			&op.Set{Key: key, Value: []byte(longString)},
			&op.StringLength{Key: key},
			&op.StringRange{Key: key, Start: 2, End: -2},
			&op.GetRaw{Key: key},
			&op.ListPush{Key: key, Elements: [][]byte{make([]byte, 3000), make([]byte, 3000), fmt.Append(nil, len(w.ops))}},
			&op.ListPop{Key: key, Left: true, Count: 1},
		}[w.rng.IntN(12)]
		if alone || o.Target().Space != op.SpaceLock && !op.Is(o, op.Standalone) {
			w.ops = append(w.ops, o)
		}
	}
	w.results = make([]op.Result, len(w.ops))
}

// executor returns the function that runs the operation with an index, or all operations.
func (w *twins) executor(command []byte) func(coord.Doer) ([]byte, error) {
	from, to := 0, len(w.ops)
	if i, err := strconv.Atoi(string(command)); err == nil {
		from, to = i, i+1
	}
	return func(tx coord.Doer) ([]byte, error) {
		out := tx.Do(context.Background(), w.ops[from:to])
		for i := range out {
			w.results[from+i] = out[i].Result
		}
		return command, out[len(out)-1].Err
	}
}

func (w *twins) runOn(path string, keys []string) {
	if strings.HasPrefix(path, "shared") {
		w.c.Contend(keys...)
	}
	var err error
	switch path {
	case "known":
		w.results, _, err = w.c.Atomic(context.Background(), w.ops, nil)
	case "optimistic", "pessimistic":
		w.runInteractively(path == "pessimistic")
	case "function", "shared function":
		all := []byte("all")
		var out coord.Outcome
		out, err = w.c.Run(context.Background(), &coord.Job{Keys: byteKeys(keys...), Encode: func() []byte { return all },
			Run: func(tx coord.Doer) error {
				_, err := w.executor(all)(tx)
				return err
			}})
		if !out.Done || path != "function" && string(out.Reply) != "all" {
			w.t.Errorf("%s: the outcome is %+v", path, out)
		}
	default:
		err = w.runAsSteps()
	}
	if err != nil {
		w.t.Fatalf("%s: %v", path, err)
	}
}

// runInteractively also compares the ranges that the transaction sees before its commit with those after it.
func (w *twins) runInteractively(pessimistic bool) {
	x := w.begin(w.c, coord.BeginOptions{Pessimistic: pessimistic})
	for i, o := range w.ops {
		w.results[i] = x.do(o)[0].Result
	}
	prefix := []byte("{" + w.keys[0] + "}")
	ranges := []op.Op{
		&op.Scan{Space: op.SpaceKey, Prefix: prefix, ByName: true, Limit: 100, Values: true},
		&op.Count{Space: op.SpaceKey},
	}
	before := x.do(ranges...)
	x.mustCommit()
	for _, it := range before[0].Items {
		if collection.IsHead(it.Type, it.Value) {
			w.t.Errorf("a scan returns the head of %s instead of its elements", it.Key)
		}
	}
	for i, after := range w.must(ranges...) {
		if got, want := listed(&before[i].Result), listed(&after.Result); got != want {
			w.t.Fatalf("%T within the transaction:\n got %s\nwant %s", ranges[i], got, want)
		}
	}
}

func (w *twins) runAsSteps() error {
	var steps []coord.Step
	for i, o := range w.ops {
		command := fmt.Append(nil, i)
		steps = append(steps, coord.Step{Keys: [][]byte{o.Target().Key}, Run: w.executor(command), Encode: func() []byte { return command }})
	}
	for len(steps) > 0 {
		replies, err := w.c.RunSteps(context.Background(), new(coord.Pipeline), steps, false)
		if len(replies) == 0 && err == nil {
			replies = [][]byte{steps[0].Encode()}
			_, err = w.c.Transact(context.Background(), nil, func(tx coord.Doer) error {
				_, err := steps[0].Run(tx)
				return err
			})
		}
		if err != nil {
			return err
		}
		for i, reply := range replies {
			w.want([]string{string(reply)}, string(steps[i].Encode()))
		}
		steps = steps[len(replies):]
	}
	return nil
}

// compare runs the operations on the reference node, and compares their results and the versions of the keys.
func (w *twins) compare(path string, keys []string) {
	perEntry := len(w.ops)
	if strings.Contains(path, "steps") {
		perEntry = 1
	}
	var want []op.Result
	for ops := range slices.Chunk(w.ops, perEntry) {
		want = append(want, clustertest.Do(w.t, w.reference, &op.Multi{Ops: ops})[0].Sub...)
	}
	for i, o := range w.ops {
		if got, want := answered(o, &w.results[i]), answered(o, &want[i]); got != want {
			w.t.Fatalf("%s, operation %d, %T:\n got %.200s\nwant %.200s", path, i, o, got, want)
		}
	}
	for _, key := range byteKeys(keys...) {
		reads := []op.Op{&op.History{Key: key, Limit: 100}, &op.GetRaw{Key: key, Values: true}, &op.ListRange{Key: key, Stop: -1}}
		stored := clustertest.Do(w.t, w.reference, reads...)
		for i, out := range w.must(reads...) {
			if got, want := listed(&out.Result), listed(&stored[i].Result); got != want {
				w.t.Fatalf("%s, %T of %s:\n got %s\nwant %s", path, reads[i], key, got, want)
			}
		}
	}
}

// listed formats a result and its items without their timestamps. The head of a collection has one, so it is left out.
func listed(r *op.Result) string {
	s := fmt.Sprintf("%d %t %d, revision %d, lease %d, %d bytes:", r.Status, r.Found, r.Int, r.Rev, r.Key().Lease, len(r.Value))
	for i, it := range r.Items {
		if it.Deleted && i+1 < len(r.Items) && r.Items[i+1].Deleted {
			it.Type = 0 // The transaction has created the key too, so the tombstone ends no stored value.
		}
		s += fmt.Sprintf(" %s@%d type %d, deleted %t, lost %t, expires %t", it.Key, it.Rev, it.Type, it.Deleted, it.Lost, it.ExpireAt != 0)
		if it.Type == 0 {
			s += fmt.Sprintf(" %q", it.Value)
		}
	}
	return s
}

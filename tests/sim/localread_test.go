package sim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/raftgroup"
	"kahuna/tests/checker"
	"kahuna/tests/checker/history"
	"kahuna/tests/workload"
)

// reader reads a key at a node.
type reader func(n *node, key []byte) (op.Result, error)

// readProven reads as the product does.
func readProven(n *node, key []byte) (op.Result, error) {
	return n.read(partitionOf(key), mvcc.Latest, &op.Get{Key: key})
}

// readLocally is the planted bug: it trusts a replica's own belief that it is the leader.
func readLocally(n *node, key []byte) (op.Result, error) {
	i := n.enter()
	if i == nil {
		return op.Result{}, errDown
	}
	defer i.calls.Done()
	r := i.replicas[partitionOf(key)]
	if !r.Leads() {
		return op.Result{}, errors.New("sim: not the leader")
	}
	snap := i.store.Snapshot()
	defer snap.Close()
	return r.Machine().Read(snap, mvcc.Latest, &op.Get{Key: key})
}

// deposed runs the schedule that breaks reads based on local leadership. The leader stops receiving
// messages and transfers its leadership at the same moment. A transfer bypasses the followers'
// leader stickiness, and the old leader learns nothing until its lease expires. Meanwhile one
// client writes at the new leader and another reads at the old one.
func deposed(t *testing.T, seed uint64, dir string, read reader) (events []*history.Event, stale int, err error) {
	synctest.Test(t, func(*testing.T) {
		slow := raftgroup.Timing{HeartbeatTimeout: time.Second, ElectionTimeout: time.Second, LeaseTimeout: time.Second, CommitTimeout: 50 * time.Millisecond}
		w, startErr := newWorld(seed, dir, 3, slow)
		defer w.close()
		if err = startErr; err == nil {
			stale, err = w.depose([]byte(w.load.Registers[0]), read)
		}
		err = errors.Join(err, w.failure())
		events = w.load.Events()
	})
	return events, stale, err
}

// depose returns how many reads the deposed leader served after the new one acknowledged a write.
func (w *world) depose(key []byte, read reader) (answers int, err error) {
	id := partitionOf(key)
	if err := w.until(recoverMax, "a leader", func() bool { return w.leader(id) != nil && w.write(w.leader(id), key, "old") == nil }); err != nil {
		return 0, err
	}
	if err := w.converge(recoverMax); err != nil {
		return 0, err
	}
	time.Sleep(200 * time.Millisecond) // the leader must learn that the followers have caught up
	old := w.leader(id)
	others := w.others(old)
	for _, n := range others {
		w.net.Cut(n.id, old.id)
	}
	handing, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	done := make(chan struct{})
	go func() {
		defer close(done)
		// the old leader never sees the result
		_ = old.running().replicas[id].Group().TransferLeadership(handing, others[0].id)
	}()
	defer func() { cancel(); <-done }()
	err = w.until(2*time.Second, "a new leader", func() bool {
		return others[0].running().replicas[id].Leads() && w.write(others[0], key, "new") == nil
	})
	if err != nil {
		return 0, err
	}
	for range 5 {
		if w.tryRead(old, key, read) {
			answers++
		}
	}
	w.heal()
	return answers, w.until(recoverMax, "a read after healing", func() bool { return w.tryRead(others[0], key, readProven) })
}

func (w *world) others(but *node) (others []*node) {
	for _, n := range w.nodes {
		if n != but {
			others = append(others, n)
		}
	}
	return others
}

func (w *world) write(n *node, key []byte, value string) error {
	i := n.enter()
	if i == nil {
		return errDown
	}
	defer i.calls.Done()
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	e := &history.Event{Client: 1, Node: n.id, Op: &op.Set{Key: key, Value: []byte(value)}, Call: w.load.Now()}
	results, err := i.replicas[partitionOf(key)].Write(ctx, []op.Op{e.Op})
	res, end := w.result(results, 0, classify(err))
	w.load.Record(e, res, end)
	return err
}

// tryRead reads at a node and reports whether the node served the read.
func (w *world) tryRead(n *node, key []byte, read reader) bool {
	time.Sleep(time.Millisecond)
	e := &history.Event{Client: 2, Node: n.id, Op: &op.Get{Key: key}, Call: w.load.Now()}
	res, err := read(n, key)
	if err != nil {
		return false
	}
	w.load.Record(e, res, workload.Acked)
	return true
}

// The checker catches reads based on local leadership, and the product's reads pass the same
// schedule.
func TestCatchesLocalReads(t *testing.T) {
	longtest.SkipInInnerLoop(t)
	const seeds = 5
	for seed := uint64(1); seed <= seeds; seed++ {
		events, answers, err := deposed(t, seed, disktest.Dir(t), readLocally)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if found := checker.Registers(events, checker.SearchMax, ""); answers == 0 || len(found) == 0 || !strings.Contains(found[0], "not linearizable") {
			t.Errorf("seed %d: %d local reads on a deposed leader went unnoticed: %v%s", seed, answers, found, lines(events))
		}
		events, answers, err = deposed(t, seed, disktest.Dir(t), readProven)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if found := checker.Registers(events, checker.SearchMax, ""); answers > 0 || len(found) > 0 {
			t.Errorf("seed %d: a deposed leader answered %d reads: %v%s", seed, answers, found, lines(events))
		}
	}
}

func lines(events []*history.Event) (text string) {
	for _, e := range events {
		text += fmt.Sprintf("\n    %v", e)
	}
	return text
}

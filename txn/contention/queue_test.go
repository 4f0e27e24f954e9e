package contention

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

// rig is a Queue whose batches run until the test ends them. An item's name is its keys and a number.
type rig struct {
	t       *testing.T
	q       Queue[string]
	running map[string]chan func([]*Item[string]) // by the names of the batch
	started chan string
	items   map[string]*Item[string]
	results chan error
}

func withRig(t *testing.T, test func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, running: map[string]chan func([]*Item[string]){}, started: make(chan string, 100),
			items: map[string]*Item[string]{}, results: make(chan error, 100)}
		r.q.WeightMax = 3
		r.q.Go = func(f func()) bool { go f(); return true }
		r.q.Run = func(batch []*Item[string]) {
			var names []string
			for _, it := range batch {
				names = append(names, it.Value)
			}
			steps := make(chan func([]*Item[string]))
			r.q.mu.Lock()
			r.running[strings.Join(names, " ")] = steps
			r.q.mu.Unlock()
			r.started <- strings.Join(names, " ")
			for step := range steps {
				step(batch)
			}
		}
		test(r)
		if len(r.q.keys)+len(r.q.waiting) > 0 {
			t.Errorf("%d keys and %d items are left", len(r.q.keys), len(r.q.waiting))
		}
	})
}

func (r *rig) add(ctx context.Context, names ...string) {
	for _, name := range names {
		it := &Item[string]{Value: name, Weight: 1}
		for _, key := range strings.TrimRight(name, "0123456789") {
			it.Keys = append(it.Keys, []byte{byte(key)})
		}
		r.items[name] = it
		go func() { r.results <- r.q.Do(ctx, it) }()
		synctest.Wait()
	}
}

// finish finishes the first n items of a batch.
func (r *rig) finish(batch string, n int) {
	r.running[batch] <- func(items []*Item[string]) {
		for _, it := range items[:n] {
			it.Finish(nil)
		}
	}
	synctest.Wait()
}

// end finishes and ends a batch, and checks which one starts.
func (r *rig) end(batch, next string) {
	r.t.Helper()
	r.finish(batch, len(strings.Fields(batch)))
	close(r.running[batch])
	r.expect(next)
}

func (r *rig) expect(want string) {
	r.t.Helper()
	synctest.Wait()
	var got []string
	for len(r.started) > 0 {
		got = append(got, <-r.started)
	}
	slices.Sort(got)
	if strings.Join(got, ", ") != want {
		r.t.Fatalf("the batches %q have started, want %q", got, want)
	}
}

func TestOnlyConnectedItemsWait(t *testing.T) {
	withRig(t, func(r *rig) {
		r.add(r.t.Context(), "a1", "b1", "a2", "b2", "ac3", "c4")
		r.expect("a1, b1")
		r.end("b1", "b2")
		r.end("a1", "a2 ac3 c4")
		r.end("a2 ac3 c4", "")
		r.end("b2", "")
	})
}

// Keys that one item has connected form separate batches again after it.
func TestBatchesFollowConnections(t *testing.T) {
	withRig(t, func(r *rig) {
		r.q.WeightMax = 10
		r.add(r.t.Context(), "abcd1", "a2", "b2", "c2", "a3", "d3", "dc4")
		r.expect("abcd1")
		r.end("abcd1", "a2 a3, b2, c2 d3 dc4")
		r.add(r.t.Context(), "a5", "b5")
		r.end("b2", "b5")
		r.end("a2 a3", "a5")
		for _, batch := range []string{"a5", "b5", "c2 d3 dc4"} {
			r.end(batch, "")
		}
	})
}

func TestEvictionSparesRunningBatches(t *testing.T) {
	withRig(t, func(r *rig) {
		r.add(r.t.Context(), "a1", "ab2", "b3")
		r.expect("a1")
		r.q.Evict()
		if first, second := <-r.results, <-r.results; first != ErrNotRun || second != ErrNotRun {
			t.Errorf("the waiting items have ended with %v and %v", first, second)
		}
		r.add(r.t.Context(), "a4", "b4")
		r.expect("b4")
		r.end("a1", "a4")
		r.end("a4", "")
		r.end("b4", "")
	})
}

func TestItemOnTwoBusyKeysDoesNotStarve(t *testing.T) {
	withRig(t, func(r *rig) {
		r.add(r.t.Context(), "a1", "b1", "ab2", "a3", "b3")
		r.expect("a1, b1")
		r.end("a1", "")
		r.end("b1", "ab2 a3 b3")
		r.end("ab2 a3 b3", "")
	})
}

func TestUnfinishedItemsKeepTheirPlace(t *testing.T) {
	withRig(t, func(r *rig) {
		r.add(r.t.Context(), "a1", "a2", "a3", "a4", "a5", "a6")
		r.expect("a1")
		r.end("a1", "a2 a3 a4")
		r.finish("a2 a3 a4", 1)
		close(r.running["a2 a3 a4"])
		r.expect("a3 a4 a5")
		r.end("a3 a4 a5", "a6")
		r.end("a6", "")
	})
}

func TestOnlyAWaitingItemCanBeWithdrawn(t *testing.T) {
	withRig(t, func(r *rig) {
		ctx, cancel := context.WithCancel(r.t.Context())
		r.add(ctx, "a1", "ab2")
		r.add(r.t.Context(), "b3")
		r.expect("a1")
		cancel()
		r.expect("b3")
		if err := <-r.results; !errors.Is(err, ErrNotRun) || len(r.results) > 0 {
			t.Errorf("an item has ended with %v, and %d more have ended", err, len(r.results))
		}
		r.end("a1", "")
		r.end("b3", "")
		if err := errors.Join(<-r.results, <-r.results); err != nil {
			t.Error(err)
		}
	})
}

// A client's next item waits for the batch of its last one, but has met nobody.
func TestMet(t *testing.T) {
	withRig(t, func(r *rig) {
		r.add(r.t.Context(), "a1")
		r.expect("a1")
		r.finish("a1", 1)
		r.add(r.t.Context(), "a2", "ab3")
		if second, third := r.items["a2"].Met, r.items["ab3"].Met; len(second) != 0 || len(third) != 1 || string(third[0]) != "a" {
			t.Errorf("the items have met others on %q and %q", second, third)
		}
		close(r.running["a1"])
		r.expect("a2 ab3")
		r.end("a2 ab3", "")
	})
}

func TestClosedQueueRunsNothing(t *testing.T) {
	withRig(t, func(r *rig) {
		r.add(r.t.Context(), "a1", "a2", "a3", "a4", "a5")
		r.expect("a1")
		r.q.Go = func(func()) bool { return false }
		r.end("a1", "")
		for i := range 5 {
			if err := <-r.results; errors.Is(err, ErrNotRun) != (i > 0) {
				t.Errorf("item %d has ended with %v", i, err)
			}
		}
	})
}

func TestItemAboveTheWeightLimitRunsAlone(t *testing.T) {
	withRig(t, func(r *rig) {
		r.q.WeightMax = 0
		r.add(r.t.Context(), "a1", "a2")
		r.expect("a1")
		r.end("a1", "a2")
		r.end("a2", "")
	})
}

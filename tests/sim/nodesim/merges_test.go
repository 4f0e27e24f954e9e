package nodesim

import (
	"context"
	"errors"
	"time"

	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
)

// neighbours returns two adjacent partitions, or false if there is only one.
func (w *world) neighbours() (left, right placement.Range, ok bool) {
	in := w.anyone()
	if in == nil {
		return left, right, false
	}
	all := in.node.Router().State().Ranges
	if len(all) < 2 {
		return left, right, false
	}
	at := w.rng.IntN(len(all) - 1)
	return all[at], all[at+1], true
}

// merge starts a merge of two adjacent partitions in the background. The final check verifies the
// result.
func (w *world) merge(left, right uint32) {
	in := w.anyone()
	if in == nil || !in.enter() {
		return
	}
	w.dying.Go(func() {
		defer in.calls.Done()
		ctx, cancel := context.WithTimeout(in.ctx, 10*time.Second)
		defer cancel()
		_, err := in.node.Operator().Merge(ctx, left, right)
		if err == nil {
			w.load.Count("merges", 1)
			return
		}
		for _, known := range []error{router.ErrTryAgain, router.ErrClusterDown, router.ErrUncertain, operator.ErrRefused} {
			if errors.Is(err, known) {
				w.load.Count("merges not seen to happen", 1)
				return
			}
		}
		if !in.dead.Load() && in.ctx.Err() == nil {
			w.load.Fail("merging partitions %d and %d: %v", left, right, err)
		}
	})
}

// mergeAmid injects a fault during a merge.
func (w *world) mergeAmid(do func(left, right *placement.Range)) {
	left, right, ok := w.neighbours()
	if !ok {
		w.splitAmid(nil)
		return
	}
	w.merge(left.ID, right.ID)
	time.Sleep(time.Duration(w.rng.IntN(30_000)) * time.Microsecond)
	if do != nil {
		do(&left, &right)
	}
}

// killLeader kills the leader of a partition.
func (w *world) killLeader(id uint32) {
	if i := w.Leader(id); i >= 0 {
		w.kill(i)
	}
}

var mergeFaults = []fault{
	{"merge", func(w *world) { w.mergeAmid(nil) }},
	{"split and merge", func(w *world) {
		w.splitAmid(nil)
		time.Sleep(200 * time.Millisecond)
		w.mergeAmid(nil)
	}},
	{"merge, and the left one's leader killed", func(w *world) {
		w.mergeAmid(func(left, _ *placement.Range) { w.killLeader(left.ID) })
	}},
	{"merge, and the right one's leader killed", func(w *world) {
		w.mergeAmid(func(_, right *placement.Range) { w.killLeader(right.ID) })
	}},
	{"merge, and a node cut off", func(w *world) {
		w.mergeAmid(func(*placement.Range, *placement.Range) { w.isolate(w.rng.IntN(nodes)) })
	}},
	{"merge, and a power cut", func(w *world) {
		w.mergeAmid(func(*placement.Range, *placement.Range) {
			for i := range nodes {
				w.boots[i]++ // the store rolls back to its durable state
				w.kill(i)
			}
		})
	}},
	{"merge, and a node's power cut", func(w *world) {
		w.mergeAmid(func(*placement.Range, *placement.Range) {
			i := w.rng.IntN(nodes)
			w.boots[i]++
			w.kill(i)
		})
	}},
	{"merge, and all killed", func(w *world) {
		w.mergeAmid(func(*placement.Range, *placement.Range) {
			for i := range nodes {
				w.kill(i)
			}
		})
	}},
}

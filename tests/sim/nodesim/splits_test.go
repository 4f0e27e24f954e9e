package nodesim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// anyone returns a running node, or nil.
func (w *world) anyone() *instance {
	for _, i := range w.rng.Perm(nodes) {
		if in := w.instance(i); in != nil {
			return in
		}
	}
	return nil
}

// aRange returns a random partition.
func (w *world) aRange() (r placement.Range, ok bool) {
	in := w.anyone()
	if in == nil {
		return r, false
	}
	all := in.node.Router().State().Ranges
	return all[w.rng.IntN(len(all))], true
}

// split starts a split of a partition, at or within a slot, in the background. The final check
// verifies the result.
func (w *world) split(r placement.Range) {
	in := w.anyone()
	if in == nil || !in.enter() {
		return
	}
	var at *op.Position
	if w.rng.IntN(2) == 0 { // at or near a key that clients use
		key := fmt.Appendf(nil, "%c%d", 'a'+w.rng.IntN(26), w.rng.IntN(10))
		at = &op.Position{Slot: op.Slot(key), Name: key}
		if fsm.Compare(*at, r.From) <= 0 || !fsm.IsEnd(r.To) && fsm.Compare(*at, r.To) >= 0 {
			at = nil
		}
	}
	w.dying.Go(func() {
		defer in.calls.Done()
		ctx, cancel := context.WithTimeout(in.ctx, 10*time.Second)
		defer cancel()
		_, err := in.node.Operator().Split(ctx, r.ID, at)
		for _, known := range []error{nil, router.ErrTryAgain, router.ErrClusterDown, router.ErrUncertain, operator.ErrRefused} {
			if errors.Is(err, known) {
				return
			}
		}
		if !in.dead.Load() && in.ctx.Err() == nil {
			w.load.Fail("splitting partition %d: %v", r.ID, err)
		}
	})
}

// splitAmid injects a fault during a split.
func (w *world) splitAmid(do func(r *placement.Range)) {
	r, ok := w.aRange()
	if !ok {
		return
	}
	w.split(r)
	time.Sleep(time.Duration(w.rng.IntN(60)) * time.Millisecond)
	if do != nil {
		do(&r)
	}
}

// converge waits until no split is in progress and all replicas of each partition are identical and
// placed as the range map says.
func (w *world) converge() error {
	var err error
	for limit := time.Now().Add(2 * recoverMax); time.Now().Before(limit); time.Sleep(200 * time.Millisecond) {
		if err = w.compare(); err == nil {
			w.load.Count("splits", int(w.Nodes[0].Router().State().NextID)-1-w.partitions) // splits started
			return nil
		}
	}
	return err
}

func (w *world) compare() error {
	s := w.Nodes[0].Router().State()
	if err := s.Validate(); err != nil || len(s.Changes) > 0 {
		return fmt.Errorf("changes on their way: %+v, %v", s.Changes, err)
	}
	for _, r := range s.Ranges {
		var first []byte
		for i, n := range w.Nodes {
			replica := n.Replica(r.ID)
			if replica == nil {
				return fmt.Errorf("node %d has no replica of partition %d", i, r.ID)
			}
			is := replica.Machine().State()
			if fsm.Compare(is.From, r.From) != 0 || fsm.Compare(is.To, r.To) != 0 || is.Uncounted || is.Frozen.By != 0 {
				return fmt.Errorf("partition %d on node %d is %v to %v, and %v to %v in the map", r.ID, i, is.From, is.To, r.From, r.To)
			}
			var b bytes.Buffer
			if _, err := replica.Machine().Snapshot(&b); err != nil {
				return err
			}
			if first == nil {
				first = b.Bytes()
			} else if !bytes.Equal(first, b.Bytes()) {
				return fmt.Errorf("partition %d is another one on node %d", r.ID, i)
			}
		}
	}
	for i, n := range w.Nodes {
		if got, want := len(n.Replicas()), len(s.Ranges)+1; got != want {
			return fmt.Errorf("node %d has %d replicas of %d partitions", i, got, want)
		}
	}
	return nil
}

var splitFaults = []fault{
	{"split", func(w *world) { w.splitAmid(nil) }},
	{"split, and its leader killed", func(w *world) {
		w.splitAmid(func(r *placement.Range) {
			if i := w.Leader(r.ID); i >= 0 {
				w.kill(i)
			}
		})
	}},
	{"split without a node", func(w *world) {
		w.isolate(w.rng.IntN(nodes))
		w.splitAmid(nil)
	}},
	{"split, and a power cut", func(w *world) {
		w.splitAmid(func(*placement.Range) {
			time.Sleep(time.Duration(w.rng.IntN(100)) * time.Millisecond)
			for i := range nodes {
				w.boots[i]++ // the store rolls back to its durable state
				w.kill(i)
			}
		})
	}},
	{"split, and all killed", func(w *world) {
		w.splitAmid(func(*placement.Range) {
			for i := range nodes {
				w.kill(i)
			}
		})
	}},
}

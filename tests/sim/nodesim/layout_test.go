package nodesim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// anyone returns a running node, or nil.
func (w *world) anyone() *instance {
	for _, i := range w.shuffled() {
		if in := w.instance(i); in != nil {
			return in
		}
	}
	return nil
}

// ranges returns the partitions, or nil if no node is running.
func (w *world) ranges() []placement.Range {
	if in := w.anyone(); in != nil {
		return in.node.Router().State().Ranges
	}
	return nil
}

// split starts a split of a random partition, at or within a slot. It returns the partition at a random
// moment of the split. The final check verifies the result.
func (w *world) split() uint32 {
	all := w.ranges()
	if len(all) == 0 {
		return fsm.Meta
	}
	r := all[w.rng.IntN(len(all))]
	var at *op.Position
	if w.rng.IntN(2) == 0 { // at or near a key that clients use
		at = clustertest.Position(fmt.Sprintf("%c%d", 'a'+w.rng.IntN(26), w.rng.IntN(10)))
		if fsm.Compare(*at, r.From) <= 0 || !fsm.IsEnd(r.To) && fsm.Compare(*at, r.To) >= 0 {
			at = nil
		}
	}
	w.operate("split", func(ctx context.Context, o *operator.Service) (uint32, error) { return o.Split(ctx, r.ID, at) })
	w.sleep(0, 60)
	return r.ID
}

// merge is like split for a merge of two adjacent partitions. It splits a partition that has no neighbour.
func (w *world) merge() (left, right uint32) {
	all := w.ranges()
	if len(all) < 2 {
		left = w.split()
		return left, left
	}
	at := w.rng.IntN(len(all) - 1)
	l, r := all[at].ID, all[at+1].ID
	w.operate("merge", func(ctx context.Context, o *operator.Service) (uint32, error) { return o.Merge(ctx, l, r) })
	time.Sleep(time.Duration(w.rng.IntN(30_000)) * time.Microsecond)
	return l, r
}

// operate runs a split or a merge on a random node, in the background.
func (w *world) operate(what string, do func(context.Context, *operator.Service) (uint32, error)) {
	in := w.anyone()
	if in == nil || !in.enter() {
		return
	}
	w.dying.Go(func() {
		defer in.calls.Done()
		ctx, cancel := context.WithTimeout(in.ctx, 10*time.Second)
		defer cancel()
		switch _, err := do(ctx, in.node.Operator()); {
		case err == nil:
			w.load.Count(what+"s", 1)
		case errors.Is(err, router.ErrTryAgain), errors.Is(err, router.ErrClusterDown), errors.Is(err, router.ErrUncertain),
			errors.Is(err, operator.ErrRefused):
			w.load.Count(what+"s not seen to happen", 1)
		case !in.dead.Load() && in.ctx.Err() == nil:
			w.load.Fail("a %s returned an undocumented error: %v", what, err)
		}
	})
}

// compare returns nil if no split or merge is in progress, and all replicas of each partition are identical
// and placed as the range map says.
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

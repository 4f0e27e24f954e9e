package node

import (
	"context"
	"fmt"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// leadMeta is called when this node leads the meta group and has applied everything before. The clock may have to wait for the leader of the only
// partition (vacate). Who asks for what the cluster agrees on, as for which nodes are missing, must not.
func (n *Node) leadMeta(term uint64) {
	ctx, cancel := context.WithCancel(n.ctx)
	done := make(chan struct{})
	n.leading = func() { cancel(); <-done }
	go func() {
		defer close(done)
		if err := n.leadClock(ctx, term); err != nil && ctx.Err() == nil {
			n.fault(err)
		}
	}()
}

// followMeta ends what leadMeta has begun.
func (n *Node) followMeta() {
	n.leading()
	n.oracle.follow()
}

// leadClock has this node give out timestamps as soon as nobody else does, unless ctx ends before.
func (n *Node) leadClock(ctx context.Context, term uint64) error {
	for ctx.Err() == nil {
		bound, s, err := n.clockFound()
		if err != nil {
			return err
		}
		if n.vacate(ctx, s) {
			return n.oracle.lead(term, bound, n.wall(bound))
		}
	}
	return nil
}

// clockFound is what the meta group's log says of the clock's bound, and of the cluster.
func (n *Node) clockFound() (bound op.Timestamp, s *placement.State, err error) {
	snap := n.store.Snapshot()
	defer snap.Close()
	if bound, err = fsm.ClockBound(snap); err != nil {
		return 0, nil, err
	}
	res, err := fsm.Read(snap, mvcc.Latest, &op.MetaGet{Key: []byte(stateKey)})
	if err != nil || !res.Found {
		return bound, &placement.State{}, err
	}
	s, err = placement.Decode(res.Value)
	return bound, s, err
}

// confirmMeta confirms that this node leads the meta group.
func (n *Node) confirmMeta(ctx context.Context) error {
	r := n.Replica(fsm.Meta)
	if r == nil {
		return errStopping
	}
	return r.Group().ReadIndex(ctx)
}

// raiseBound raises the clock's bound through the meta group's log.
func (n *Node) raiseBound(ctx context.Context, until op.Timestamp) (op.Timestamp, error) {
	r := n.Replica(fsm.Meta)
	if r == nil {
		return 0, errStopping
	}
	results, err := r.Write(ctx, fsm.Unit{&op.ClockBound{Until: until}})
	if err != nil {
		return 0, err
	}
	if results[0].Status != op.OK {
		return 0, fmt.Errorf("the meta group answered with status %d", results[0].Status)
	}
	return results[0].TS, nil
}

// leadsMeta tells whether this node believes to lead the meta group.
func (n *Node) leadsMeta() bool {
	r := n.Replica(fsm.Meta)
	return r != nil && r.Leads()
}

package partition

import (
	"context"

	"kahuna/internal/op"
)

// PastRead is reads of one state, that at a timestamp that the clock has given out.
type PastRead struct {
	At  op.Timestamp
	Ops []op.Op
}

// ReadEach runs several of them, and gives the results of all in their order. The floor is raised once, to the largest of the
// timestamps, which settles the others too, and the leadership is confirmed once.
func (r *Replica) ReadEach(ctx context.Context, reads []PastRead) (all []op.Result, err error) {
	if r.term.Load() == 0 {
		return nil, ErrNotLeader
	}
	restores, term := r.machine.Restores(), r.term.Load()
	var at op.Timestamp
	for i := range reads {
		ops := reads[i].Ops
		at = max(at, reads[i].At)
		n := r.stats.reads.Add(uint64(len(ops)))
		r.meter.sample(n-uint64(len(ops)), n, ops)
	}
	if err := r.floor.raise(ctx, at); err != nil {
		return nil, err
	}
	if err := r.certain(ctx); err != nil {
		return nil, err
	}
	for i := range reads {
		p := &reads[i]
		results, ok := r.readSettled(p.At, p.Ops, restores)
		if !ok {
			if results, err = r.readStore(ctx, p.At, p.Ops, restores, term); err != nil {
				return nil, err
			}
		}
		all = append(all, results...)
	}
	return all, nil
}

package commit

import (
	"context"
	"time"

	"kahuna/internal/op"
)

// Pipelined is Direct for the commands of a pipeline, each of which keeps its own timestamp and versions; see
// op.Pipeline. The first must be a write. It waits for the partitions only until the timeout.
func (d *Driver) Pipelined(ctx context.Context, t Txn, ops []op.Op, timeout time.Duration) (Result, error) {
	x := d.newDirect(ctx, &Known{Txn: t, Ops: ops})
	for i := range x.parts {
		x.parts[i].markPipelined(len(ops))
	}
	x.send = func(ctx context.Context, parts []op.Op) []op.Outcome {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return d.router.Try(ctx, parts)
	}
	x.abortWait = timeout // The commands run again at once, and must not meet the intents.
	res, err := x.commit(func() ([]op.Op, error) { return x.parallel(len(ops)), nil })
	for i := 0; i < len(x.parts) && err == nil; i++ {
		x.parts[i].commitTimestamps(res.Results, res.At)
	}
	return res, err
}

// markPipelined appends the op.Pipeline for a pipeline of count commands.
func (p *part) markPipelined(count int) {
	behind := make([]uint32, len(p.index))
	for k, i := range p.index {
		behind[k] = uint32(count - 1 - i)
	}
	p.multi.Ops = append(p.multi.Ops, &op.Pipeline{Name: p.multi.Ops[0].Target(), Behind: behind})
}

// commitTimestamps replaces the timestamps of the Prepare in the results of the part's reads with those of the
// commit, whose last one is at.
func (p *part) commitTimestamps(results []op.Result, at op.Timestamp) {
	for k, i := range p.index {
		o, res := p.multi.Ops[k], &results[i]
		if o.ReadOnly() && o.Target().Space == op.SpaceKey && res.TS >= p.ranAt {
			writer := p.index[res.TS-p.ranAt]
			res.TS = at - op.Timestamp(len(results)-1-writer)
		}
	}
}

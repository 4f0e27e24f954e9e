package partition

import (
	"context"
	"sync"
	"sync/atomic"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Part is some of what a partition has that this node leads.
type Part struct {
	Replica  *Replica
	From, To op.Position
}

// ScanTogether is Read for a Scan by name at a timestamp, over parts of several partitions, in order. Not ok: each is to be asked by itself, which tells
// what is the matter.
func ScanTogether(ctx context.Context, at op.Timestamp, o *op.Scan, parts []Part) (res op.Result, ok bool) {
	restores, epochs := make([]uint64, len(parts)), make([]uint64, len(parts))
	stats := make([]*counters, len(parts))
	var unsure atomic.Bool
	var asking sync.WaitGroup // at the same time, so that they share the messages that confirm who leads
	for i, p := range parts {
		restores[i], epochs[i] = p.Replica.machine.Restores(), p.Replica.machine.State().Epoch
		stats[i] = &p.Replica.stats
		asking.Go(func() {
			if p.Replica.prepareRead(ctx, at) != nil {
				unsure.Store(true)
			}
		})
	}
	asking.Wait()
	if unsure.Load() {
		return res, false
	}
	b := beginScan(stats...)
	defer b.delay(ctx) // when the snapshot is closed
	snap := parts[0].Replica.cfg.Store.Snapshot()
	defer snap.Close()
	all := make([]fsm.Part, len(parts))
	for i, p := range parts {
		if p.Replica.machine.Restores() != restores[i] {
			return res, false
		}
		p.Replica.stats.reads.Add(1)
		all[i] = fsm.Part{Machine: p.Replica.machine, From: p.From, To: p.To}
	}
	res, err := fsm.ScanTogether(snap, at, o, all)
	for i, p := range parts {
		if p.Replica.machine.State().Epoch != epochs[i] {
			return res, false // as in readStore
		}
	}
	return res, err == nil && res.Status == op.OK
}

package partition

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"kahuna/internal/base/cpugate"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Part is a range within a partition that this node leads.
type Part struct {
	Replica  *Replica
	From, To op.Position
}

// ScanPartitions runs an ordered Scan at a timestamp over sorted parts of several partitions. If ok
// is false, the caller must read each partition separately, which yields the specific error. The status
// is op.Again if the scan has had no turn at the CPU gate.
func ScanPartitions(ctx context.Context, at op.Timestamp, o *op.Scan, parts []Part) (res op.Result, ok bool) {
	restores, epochs := make([]uint64, len(parts)), make([]uint64, len(parts))
	var unsure atomic.Bool
	var asking sync.WaitGroup // concurrently, so that the leadership checks share messages
	for i, p := range parts {
		restores[i], epochs[i] = p.Replica.machine.Restores(), p.Replica.machine.ReadEpoch()
		asking.Go(func() {
			if p.Replica.prepareRead(ctx, at, Confirmer{}) != nil {
				unsure.Store(true)
			}
		})
	}
	asking.Wait()
	if unsure.Load() {
		return res, false
	}
	limits := &parts[0].Replica.cfg.Limits
	turn, err := limits.Gate.Enter(ctx, limits.GateWait)
	if err != nil {
		return op.Result{Status: op.Again}, errors.Is(err, cpugate.ErrBusy)
	}
	defer turn.Leave()
	all := make([]fsm.Part, len(parts))
	for i, p := range parts {
		all[i] = fsm.Part{Machine: p.Replica.machine, From: p.From, To: p.To, Ticket: p.Replica.machine.CacheTicket()}
	}
	snap := parts[0].Replica.cfg.Store.Snapshot()
	defer snap.Close()
	for i, p := range parts {
		if p.Replica.machine.Restores() != restores[i] {
			return res, false
		}
		p.Replica.stats.reads.Add(1)
	}
	res, err = fsm.ScanPartitions(snap, at, o, all)
	for i, p := range parts {
		if p.Replica.machine.ReadEpoch() != epochs[i] {
			return res, false // see readAdmitted
		}
	}
	return res, err == nil && res.Status == op.OK
}

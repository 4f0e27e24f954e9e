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

// Part is a range within a partition of which this node has a replica.
type Part struct {
	Replica  *Replica
	From, To op.Position
}

// ScanPartitions runs an ordered Scan at a timestamp over sorted parts of several partitions that this node leads. If ok
// is false, the caller must read each partition separately, which yields the specific error. The status
// is op.Again if the scan has had no turn at the CPU gate.
func ScanPartitions(ctx context.Context, at op.Timestamp, o *op.Scan, parts []Part) (res op.Result, ok bool) {
	before := versionsOf(parts)
	var unsure atomic.Bool
	var asking sync.WaitGroup // concurrently, so that the leadership checks share messages
	for _, p := range parts {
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
	return scanParts(ctx, at, o, parts, before)
}

// ScanClosed is ScanPartitions for replicas in any role. ok is false unless each of them has closed the timestamp.
// Like all scans, it refuses a frozen replica, whose history the left neighbour may have taken over and collected.
func ScanClosed(ctx context.Context, at op.Timestamp, o *op.Scan, parts []Part) (res op.Result, ok bool) {
	before := versionsOf(parts)
	for _, p := range parts {
		if _, whole := p.Replica.machine.Stable(); !whole || !p.Replica.HasClosed(at) {
			return res, false
		}
	}
	return scanParts(ctx, at, o, parts, before)
}

// stateVersion changes when a storage snapshot may no longer match a replica's state; see readAdmitted.
type stateVersion struct{ restores, epoch uint64 }

func versionsOf(parts []Part) []stateVersion {
	versions := make([]stateVersion, len(parts))
	for i, p := range parts {
		versions[i] = stateVersion{p.Replica.machine.Restores(), p.Replica.machine.ReadEpoch()}
	}
	return versions
}

// scanParts scans replicas that are complete at the timestamp. before is from before the caller has established that.
func scanParts(ctx context.Context, at op.Timestamp, o *op.Scan, parts []Part, before []stateVersion) (res op.Result, ok bool) {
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
		if p.Replica.machine.Restores() != before[i].restores {
			return res, false
		}
		p.Replica.stats.reads.Add(1)
	}
	listing := snap.Listing()
	defer listing.Done()
	res, err = fsm.ScanPartitions(listing, at, o, all)
	for i, p := range parts {
		if p.Replica.machine.ReadEpoch() != before[i].epoch {
			return res, false
		}
	}
	return res, err == nil && res.Status == op.OK
}

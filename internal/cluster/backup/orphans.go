package backup

import (
	"context"
	"maps"

	"kahuna/internal/op"
	"kahuna/locks"
	"kahuna/mvcc"
)

// An orphan is a key or a hold whose lease is missing, as after a recovery that lacks the lease's
// range. Nothing would ever remove it, so the restore treats the lease as revoked.

func (l *loader) hasLease(id op.LeaseID) bool {
	_, found := l.leases[string(id.Name().Key)]
	return found
}

// releaseOrphanedHolds extends the result of locks.RestoreOps with the release of each orphan.
func (l *loader) releaseOrphanedHolds(ops []op.Op) ([]op.Op, error) {
	first := ops[0].(*op.Import)
	state, err := locks.Decode(mvcc.Record{Type: first.Type, Value: first.Value})
	if err != nil {
		return nil, err
	}
	holds := state.Inline().Holds
	for _, o := range ops[1:] {
		h := o.(*op.LockImport)
		holds = append(holds, op.Hold{Owner: h.Owner, Lease: h.Lease})
	}
	for _, h := range holds {
		if h.Lease != 0 && !l.hasLease(h.Lease) {
			ops = append(ops, l.release(h.Lease, op.Holder(first.Name.Key, h.Owner)))
		}
	}
	return ops, nil
}

// releaseOrphanedKeys deletes the orphans among the restored keys. It reads the keys only if some
// refer to a missing lease.
func (l *loader) releaseOrphanedKeys(ctx context.Context) error {
	maps.DeleteFunc(l.keyLeases, func(id op.LeaseID, _ bool) bool { return l.hasLease(id) })
	if len(l.keyLeases) == 0 {
		return nil
	}
	snap, err := takeSnapshot(ctx, l.n)
	if err != nil {
		return err
	}
	defer snap.release()
	for next := (op.Export{Space: op.SpaceKey, MaxBytes: pageBytes}); ; {
		request := next
		page, err := snap.read(ctx, &request)
		if err != nil {
			return err
		}
		rows, err := op.DecodeRows(page.Value)
		for i := 0; i < len(rows) && err == nil; i++ {
			if next.After = rows[i].Name; l.keyLeases[rows[i].Lease] {
				err = l.add(ctx, l.release(rows[i].Lease, rows[i].Name))
			}
		}
		if err != nil || page.Next == nil {
			return err
		}
		next.From = *page.Next
	}
}

func (l *loader) release(id op.LeaseID, n op.Name) op.Op {
	l.restored.Released++
	return &op.LeaseRelease{ID: id, Name: n, Cause: op.EndRevoke}
}

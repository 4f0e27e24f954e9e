package lessor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// Revoke ends a lease. The result is that of the LeaseSeal. If it is Done, Count is the number of keys
// and holds that were released.
func (s *Service) Revoke(ctx context.Context, seal *op.LeaseSeal) op.Outcome {
	id := seal.ID
	out := s.router.Do(ctx, []op.Op{seal})[0]
	if errors.Is(out.Err, op.ErrClusterVersion) {
		out = s.sealBound(ctx, &op.LeaseSeal{ID: id, Caller: seal.Caller}, *seal.Binding)
	}
	deleted := out.TS != 0 // See op.LeaseEnd.
	if out.Err != nil || !out.Found || deleted {
		return out
	}
	released, err := s.awaitFinish(ctx, id)
	if !out.Done {
		out.Err = unchanged(id, err)
		return out
	}
	if err == nil && released < 0 {
		released, err = s.countReleased(ctx, id)
	}
	out.SetCount(released)
	if err != nil {
		out.Err = fmt.Errorf("%w: lease %d is revoked, but its names may not be released yet; repeat LEASE REVOKE until it returns nil: %s",
			router.ErrUncertain, id, router.Cause(err))
	}
	return out
}

// sealBound does the work of op.LeaseSeal.Binding at cluster version 10. A new binding makes a new
// version of the record, so the seal watches the version that it has checked.
func (s *Service) sealBound(ctx context.Context, seal *op.LeaseSeal, binding op.Timestamp) op.Outcome {
	for range conflictAttempts {
		state, version, err := s.readLease(ctx, seal.ID)
		if err != nil || !version.Live {
			return op.Outcome{Err: err}
		}
		if !seal.Caller.MayUse(&state) {
			return op.Outcome{Status: op.LeaseDenied}
		}
		if state.Binding != binding && !state.Sealed {
			return op.Outcome{Status: op.Mismatch}
		}
		out := s.router.Do(ctx, []op.Op{&op.Multi{Ops: []op.Op{seal}, Watches: []op.ReadVersion{version}}})[0]
		if out.Err != nil || out.Status != op.OK {
			return out
		}
		if out.Done {
			return op.Outcome{Result: out.Sub[0]}
		}
	}
	return op.Outcome{Err: fmt.Errorf("%w: lease %d was not revoked, because others are changing it", router.ErrTryAgain, seal.ID)}
}

// Finish releases the names of a sealed lease, or waits until another node has.
func (s *Service) Finish(ctx context.Context, id op.LeaseID) error {
	_, err := s.awaitFinish(ctx, id)
	return unchanged(id, err)
}

// errNotSealed ends the job for a lease whose seal an intent has blocked.
var errNotSealed = errors.New("lessor: the lease is not sealed")

// awaitFinish runs finish for a lease that the caller has found sealed. A job that is already running
// may have read the lease before that.
func (s *Service) awaitFinish(ctx context.Context, id op.LeaseID) (released int64, err error) {
	for err = errNotSealed; errors.Is(err, errNotSealed); {
		released, err = s.jobs.await(ctx, jobKey{id, locktable.FinishLease})
	}
	return released, err
}

// unchanged converts the failure of a release for a client whose own request has changed nothing.
func unchanged(id op.LeaseID, err error) error {
	if err == nil || errors.Is(err, router.ErrClusterDown) {
		return err
	}
	return fmt.Errorf("%w: lease %d is ending and its names are not released yet", router.ErrTryAgain, id)
}

// finish releases the names of a sealed lease and returns their number. That is -1 if another
// transaction has released them.
func (s *Service) finish(ctx context.Context, id op.LeaseID) (released int64, err error) {
	for range conflictAttempts {
		released, err = s.tryFinish(ctx, id)
		if !errors.Is(err, coord.ErrConflict) && !errors.Is(err, router.ErrUncertain) {
			break
		}
	}
	return released, err
}

// tryFinish reads all names first. While one of their partitions is unavailable, it therefore fails
// before it blocks the others with intents.
func (s *Service) tryFinish(ctx context.Context, id op.LeaseID) (int64, error) {
	lease, err := do(ctx, s.router, &op.LeaseGet{ID: id, Caller: admin})
	if err != nil || !lease[0].Found {
		return -1, err
	}
	if lease[0].Done {
		// A read intent blocks the seal but not a read. This write resolves the intent and seals
		// nothing, because no renewal has this timestamp. The leader then proposes its seal again.
		_, err := do(ctx, s.router, &op.LeaseSeal{ID: id, Caller: admin, Renewed: op.MaxTimestamp})
		return -1, cmp.Or(err, errNotSealed)
	}
	list, err := readAll(ctx, s.router, id)
	if err != nil {
		return -1, err
	}
	leftover, err := existing(ctx, s.router, list.staleHolds())
	if err != nil {
		return -1, err
	}
	ops := releaseOps(id, &list, leftover, lease[0].EndCause())
	results, done, err := s.coord.AtomicDisjoint(ctx, ops)
	if err != nil || !done {
		return -1, err
	}
	return op.CountDone(op.KindLeaseRelease, ops, results), nil
}

// RevokeIn revokes a lease in a transaction and returns the number of keys and holds released. The
// lease needs no seal, because the commit fails if a name is attached meanwhile.
func RevokeIn(ctx context.Context, tx coord.Doer, id op.LeaseID, cause op.EndCause) (int64, error) {
	list, err := readAll(ctx, tx, id)
	if err != nil {
		return 0, err
	}
	ops := releaseOps(id, &list, list.staleHolds(), cause)
	results, err := do(ctx, tx, ops...)
	return op.CountDone(op.KindLeaseRelease, ops, results), err
}

// releaseOps returns the operations that delete a lease. leftover has the stale holds that may have left a holder record.
// The locks of the other stale holds need no intent, which would contend with their next holders.
func releaseOps(id op.LeaseID, list *Page, leftover []op.Name, cause op.EndCause) []op.Op {
	return op.ReleaseOps(id, slices.Concat(list.Attached, list.Stale), slices.Concat(list.Attached, leftover), cause)
}

// countReleased returns the number of names that another node has released: those that were attached
// just before the lease's record was deleted.
func (s *Service) countReleased(ctx context.Context, id op.LeaseID) (int64, error) {
	deletion, err := do(ctx, s.router, &op.Version{Name: id.Name()})
	if err != nil {
		return 0, err
	}
	before, _, err := s.coord.Snapshot(ctx, deletion[0].TS-1)
	if err != nil {
		return 0, err
	}
	keys, holds, err := Count(ctx, before, id)
	return keys + holds, err
}

// Prune deletes the stale attachments of a lease.
func (s *Service) Prune(ctx context.Context, id op.LeaseID) error {
	_, err := s.jobs.await(ctx, jobKey{id, locktable.PruneLease})
	if err != nil && !errors.Is(err, router.ErrClusterDown) {
		return fmt.Errorf("%w: cannot count the names of lease %d now: %s", router.ErrTryAgain, id, router.Cause(err))
	}
	return err
}

// pruneBatch is the number of attachments that one transaction deletes.
const pruneBatch = 128

func (s *Service) prune(ctx context.Context, id op.LeaseID) error {
	return eachPage(ctx, s.router, id, func(p *Page) error {
		for stale := range slices.Chunk(p.Stale, pruneBatch) {
			if err := s.detach(ctx, id, stale); err != nil {
				return err
			}
		}
		return nil
	})
}

// detach deletes the attachments of names, except for those that have been attached again.
func (s *Service) detach(ctx context.Context, id op.LeaseID, names []op.Name) error {
	var ops []op.Op
	for _, n := range names {
		m := op.Member{ID: id, Name: n}
		ops = append(ops, &op.LeaseDetach{Member: m}, &op.LeaseUnattached{Member: m})
	}
	_, done, err := s.coord.Atomic(ctx, ops, nil)
	if err != nil || done || len(names) == 1 {
		return err
	}
	half := len(names) / 2
	return errors.Join(s.detach(ctx, id, names[:half]), s.detach(ctx, id, names[half:]))
}

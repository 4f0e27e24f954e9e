package fsm

import (
	"kahuna/internal/op"
	"kahuna/internal/state/leases"
	"kahuna/locks"
	"kahuna/mvcc"
)

// run runs an operation on the applier's working set.
func (a *applier) run(o op.Op) (op.Result, error) {
	if o.Kind() == op.KindGuard {
		return a.passGuard(), nil
	}
	if buffered, ok := o.(*op.BufferedWrite); ok && a.cause.Kind() == op.KindCommitMulti {
		return op.Result{}, a.replayAll([]op.Write{buffered.Write})
	}
	if a.next.Version >= op.V2 && isTimed(o.Target().Space) {
		return a.runTimed(o)
	}
	if a.isBudgeted(o) {
		return a.runBudgeted(&a.work, o)
	}
	if err := a.chargeString(o); err != nil {
		return op.Result{}, err
	}
	return runOn(&a.work, o)
}

// runTimed runs an operation on a lock or a lease. Barriers exist only here, and not on the working set of a
// coordinator, because they order a command with those that are on their way to the log.
func (a *applier) runTimed(o op.Op) (op.Result, error) {
	if acquire := op.AcquireOf(o); acquire != nil && acquire.Since != 0 {
		if err := locks.CheckBarrier(a.barriers(), acquire, a.began); err != nil {
			return op.Result{}, err
		}
	}
	v := leaseView{&a.work, a}
	res, err := runOn(v, o)
	if err == nil {
		err = a.markFact(v, o, &res)
	}
	if release, ok := o.(*op.LockRelease); ok && err == nil && !res.Done && a.next.Version >= op.V6 {
		res.TS, err = locks.RaiseBarrier(&a.work, release)
	}
	return res, err
}

// barriers returns the view in which to look for barriers, or nil if the counters show that there are none.
// That saves most acquisitions a read.
func (a *applier) barriers() mvcc.Peeker {
	if s := &a.next; s.Live[op.SpaceIdem] == 0 && s.Intents == 0 && !s.Uncounted {
		return nil
	}
	return &a.work
}

// isTimed reports whether the lease clock times the records of a space.
func isTimed(sp op.Space) bool {
	return sp == op.SpaceLock || sp == op.SpaceHold || sp == op.SpaceLease
}

// leaseView is the View of lock and lease operations. It adds the start time to the leases that
// they grant.
type leaseView struct {
	*mvcc.Working
	a *applier
}

func (v leaseView) Put(n op.Name, rec mvcc.Record) (_ mvcc.Record, err error) {
	if rec.Value, err = v.a.startLeases(n, rec.Value, v.Now(), v.Now()); err != nil {
		return rec, err
	}
	return v.Working.Put(n, rec)
}

func (v leaseView) Amend(n op.Name, value []byte) (err error) {
	if value, err = v.a.startLeases(n, value, v.Now(), v.Now()); err != nil {
		return err
	}
	return v.Working.Amend(n, value)
}

// RunOut implements locks.Timer.
func (v leaseView) RunOut(lock []byte, h *locks.Hold) bool {
	return v.a.next.Leases.Remaining(lock, h) == 0
}

// startLeases returns the value to store for a name at timestamp ts. If its space is timed, the
// leases granted at or after since begin now. since is 0 for a row of a backup.
func (a *applier) startLeases(n op.Name, value []byte, since, ts op.Timestamp) ([]byte, error) {
	if a.next.Version < op.V2 || !isTimed(n.Space) || len(value) == 0 {
		return value, nil
	}
	if n.Space == op.SpaceLease {
		a.next.Leases.permanent = true
		return leases.Start(value, a.next.Leases.stamp(n.Key, ts), since == 0)
	}
	return locks.StartLeases(n, value, since, a.next.Leases.stamp(n.Key, ts))
}

// startPrewrittenLeases starts the leases that a transaction has granted. They do not run before
// the client asks for the commit, however long the transaction was open.
func (a *applier) startPrewrittenLeases(o *op.Prewrite, ts op.Timestamp) (err error) {
	for i := 0; i < len(o.Writes) && err == nil; i++ {
		w := &o.Writes[i]
		w.Value, err = a.startLeases(w.Name, w.Value, o.Txn, ts)
	}
	return err
}

// listedBytesMax bounds the holders that publicLocks reads from holder lists for one page.
const listedBytesMax = 4 << 20

// publicLocks replaces the stored values in a page of lock changes with encoded op.LockStates.
//
// A lock with a holder list is shown only in its last change of the page, and only while there is
// room. Its other changes are marked Lost, so that a page does not repeat thousands of holders for
// each of them.
func publicLocks(r mvcc.Reader, items []op.Item) error {
	room, shown := listedBytesMax, map[string]bool{}
	for i := len(items) - 1; i >= 0; i-- {
		it := &items[i]
		if it.Deleted || it.Lost {
			continue
		}
		s, err := locks.Decode(mvcc.Record{Type: op.TypeString, Value: it.Value})
		if err != nil {
			return err
		}
		if !s.HasList() {
			all := s.Inline()
			it.Value = op.AppendLock(nil, &all)
			continue
		}
		if it.Value, it.Lost = nil, true; shown[string(it.Key)] {
			continue
		}
		shown[string(it.Key)] = true
		res, err := locks.Info(mvcc.NewAt(r, it.TS), it.Key, room)
		if err != nil {
			return err
		}
		if res.Lock != nil {
			it.Value, it.Lost = op.AppendLock(nil, res.Lock), false
			room -= len(it.Value)
		}
	}
	return nil
}

// checkExportedLock returns ErrCollected if a backup at a timestamp cannot use a lock's record. An
// export replaces a version that was not retained with the current one, but the holder records that
// belong to that are too new for the backup. Only a lock written at cluster version 1 is affected.
func checkExportedLock(n op.Name, r mvcc.Record, at op.Timestamp) error {
	if n.Space != op.SpaceLock || r.Deleted || r.TS <= at {
		return nil
	}
	s, err := locks.Decode(r)
	if s.HasList() {
		return mvcc.ErrCollected
	}
	return err
}

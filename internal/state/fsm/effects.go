package fsm

import (
	"bytes"
	"errors"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Current returns the newest applied version of a name, as mvcc.Current does. The caller must
// validate what it has read: nothing confirms that this replica is up to date.
func (m *Machine) Current(n op.Name, stringBytesMax uint32) (mvcc.Record, error) {
	flushes := m.state.Load().Flushes.Pending
	r, err := mvcc.Current(flushes.Reader(cacheReader{c: m.cache, validated: true}), n, stringBytesMax)
	if !errors.Is(err, errNotCached) {
		return r, err
	}
	snap := m.store.Snapshot()
	defer snap.Close()
	r, err = mvcc.Current(flushes.Reader(snap), n, stringBytesMax)
	r.Value = clip(r.Value)
	return r, err
}

// applyEffects validates the reads of a transaction that the leader has run, and applies its writes.
func (a *applier) applyEffects(b *entryBatch, o *op.Effects, ts op.Timestamp) (op.Result, error) {
	if known, is, err := a.recorded(b, o.Request); err != nil || is {
		return known, err
	}
	last := ts + op.Timestamp(op.Timestamps(o)) - 1
	if o.Before != 0 && last >= o.Before {
		return op.Result{}, nil
	}
	a.work.Reset(b, ts)
	if same, err := a.unchanged(o.Versions, o.Digests); err != nil || !same {
		return op.Result{}, err
	}
	if err := a.replaySteps(o, last); err != nil {
		return op.Result{}, err
	}
	if err := a.work.Flush(b.writer); err != nil {
		return op.Result{}, err
	}
	a.record(b, o.Request, op.Result{Found: true, Done: true, Value: o.Reply})
	return op.Result{Done: true}, nil
}

// unchanged reports whether a.work still shows what a transaction has read or watched.
func (a *applier) unchanged(versions []op.ReadVersion, digests []op.ReadDigest) (bool, error) {
	for _, seen := range versions {
		is, err := a.work.Seen(seen.Name)
		if err != nil || is.TS != seen.TS || is.Live != seen.Live {
			return false, err
		}
	}
	for _, seen := range digests {
		r, live, err := a.work.Get(seen.Name)
		if err != nil || !bytes.Equal(mvcc.Digest(seen.Name, r, live), seen.Digest) {
			return false, err
		}
	}
	return true, nil
}

// replaySteps writes the versions of o, of which the last ones get the timestamp last.
func (a *applier) replaySteps(o *op.Effects, last op.Timestamp) error {
	if len(o.Steps) == 0 {
		return a.replayAll(o.Writes)
	}
	writes := o.Writes
	for i, count := range o.Steps {
		behind, n := len(o.Steps)-1-i, min(int(count), len(writes))
		a.work.BeginCommand(last - op.Timestamp(behind))
		if err := a.replayAll(writes[:n]); err != nil {
			return err
		}
		a.work.EndCommand(uint32(behind))
		writes = writes[n:]
	}
	a.work.EndPipeline(last)
	return nil
}

func (a *applier) replayAll(writes []op.Write) error {
	for i := range writes {
		if err := a.replay(&writes[i]); err != nil {
			return err
		}
		a.work.SetEvents(writes[i].Name, writes[i].Events)
	}
	return nil
}

func (a *applier) replay(w *op.Write) error {
	if w.KeepRev {
		return a.work.PutExpiry(w.Name, w.ExpireAt)
	}
	// A key that the transaction created and deleted again has used a revision, so Put comes first.
	r := mvcc.Record{Type: w.Type, Value: w.Value, NoRev: w.NoRev, ExpireAt: w.ExpireAt, Lease: w.Lease}
	_, err := a.work.Put(w.Name, r)
	if err == nil && w.Deleted {
		err = a.work.DeleteWithValue(w.Name, w.Value)
	}
	return err
}

func (a *applier) cancelRequest(b *entryBatch, o *op.CancelRequest) (op.Result, error) {
	known, is, err := a.recorded(b, o.Request)
	if err == nil && !is {
		a.record(b, o.Request, op.Result{Found: true})
	}
	return cancelled(known), err
}

// cancelled returns the result of a CancelRequest that has found a recorded result, or none. A recorded
// rejection must not look like one of the CancelRequest itself.
func cancelled(recorded op.Result) op.Result {
	if recorded.Done || recorded.Status == op.Unknown {
		return recorded
	}
	return op.Result{Found: true}
}

// recorded returns the outcome of a request if the deduplication table bars it from being applied.
func (a *applier) recorded(b *entryBatch, id op.RequestID) (res op.Result, is bool, err error) {
	if id.Incarnation == 0 {
		return res, false, nil
	}
	known, is, err := a.dedup.lookup(b, &RequestID{Incarnation: id.Incarnation, Slot: id.Slot, Seq: id.Seq}, 1)
	if err != nil || !is {
		return res, false, err
	}
	return known[0], true, nil
}

func (a *applier) record(b *entryBatch, id op.RequestID, res op.Result) {
	if id.Incarnation != 0 {
		a.dedup.record(b, &RequestID{Incarnation: id.Incarnation, Slot: id.Slot, Seq: id.Seq}, []op.Result{res})
	}
}

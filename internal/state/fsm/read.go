package fsm

import (
	"math"
	"sync"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/internal/state/leases"
	"kahuna/mvcc"
	"kahuna/txn/participant"
)

// Read runs a read-only operation at a timestamp, or on the current state for mvcc.Latest. The
// snapshot r must contain all writes at or below the timestamp, except for unresolved intents, and
// no more may follow. On mvcc.ErrNeedsTime, the caller must repeat the read at a fresh timestamp.
func (m *Machine) Read(r mvcc.Reader, at op.Timestamp, o op.Op) (op.Result, error) {
	if !owns(m.id, m.state.Load(), o) {
		return op.Result{Status: op.Moved}, nil
	}
	if m.collected(at, o) {
		return op.Result{Status: op.Collected}, nil
	}
	if err := m.checkExport(r, at, o); err != nil {
		return op.Result{}, err
	}
	if n, ok, err := m.countFromCounters(r, at, o); ok || err != nil {
		return outcome(op.CountOf(n), err)
	}
	if h, ok := o.(*op.LockHistory); ok {
		return outcome(m.lockHistory(r, at, h))
	}
	if _, ok := o.(*op.Scan); ok && at != mvcc.Latest {
		r = timestampReader{r, m.cache, at}
	}
	if c, ok := o.(*op.Changes); ok {
		if res, ok, err := m.indexedChanges(r, at, c); ok || err != nil {
			return outcome(res, err)
		}
	}
	res, err := read(m.state.Load().Flushes.Pending.Reader(r), at, m.Safe(), m.Version(), o)
	return outcome(res, err)
}

// Read runs a read-only operation without checking which partition owns its keys. It uses the
// rules of the newest version.
func Read(r mvcc.Reader, at op.Timestamp, o op.Op) (op.Result, error) {
	return read(r, at, 0, op.Newest, o)
}

// read is Read for a given safe point, under the rules of a given version.
func read(r mvcc.Reader, at, safe op.Timestamp, rules op.ClusterVersion, o op.Op) (op.Result, error) {
	switch o := o.(type) {
	case *op.Changes:
		return changes(r, at, safe, o)
	case *op.History:
		return history(r, at, safe, rules, o, math.MaxUint64)
	case *op.HistoryBefore:
		return history(r, at, safe, rules, &o.History, max(o.Before, 1)-1)
	}
	if u, ok := o.(*op.Usage); ok {
		return mvcc.Usage(r, u)
	}
	res, err := readRecords(r, at, rules, o)
	if oversized(rules, o, &res, err) {
		return op.Result{Status: op.Oversized}, nil
	}
	if err != nil || len(res.Items) == 0 && !res.Key().Type.IsCollection() {
		return res, err
	}
	return flattenVersions(r, at, safe, o, res)
}

// readViews holds the views of finished reads. No result refers to its view.
var readViews = sync.Pool{New: func() any { return new(mvcc.At) }}

func releaseView(v *mvcc.At) {
	*v = mvcc.At{}
	readViews.Put(v)
}

// readRecords is read without the whole values of the collections that an operation lists.
func readRecords(r mvcc.Reader, at op.Timestamp, rules op.ClusterVersion, o op.Op) (op.Result, error) {
	v := readViews.Get().(*mvcc.At)
	defer releaseView(v)
	*v = *mvcc.NewAt(r, at).WithVersion(rules)
	switch o := o.(type) {
	case *op.Get:
		if o.AtRev > 0 {
			return getRevision(v, o.Key, o.AtRev)
		}
	case *op.GetRaw:
		if o.AtRev > 0 {
			return lookRevision(v, o)
		}
		omitStrings(v, o.Values, o.StringBytesMax)
	case *op.StringLength:
		omitStrings(v, false, 0)
	case *op.Version:
		return version(v, o)
	case *op.LockHistory:
		return op.Result{}, errNotCached // Only Machine.Read knows the safe point.
	case *op.LockQueue:
		return op.Result{}, nil // The leader adds the waiters.
	case *op.TxnRead:
		state, found, err := participant.Load(r, o.Primary, o.Txn)
		return op.Result{Found: found, Txn: &state}, err
	case *op.LeaseNames:
		return leases.Names(v, o)
	case *op.LeaseAttached:
		if o.Name.Space == op.SpaceKey {
			v.WithoutValues()
		}
	case *op.FindIntents:
		return findIntents(r, o)
	case *op.Scan:
		if !o.Values {
			v.WithoutValues()
		}
		if o.ByName {
			return scanByName(v, o)
		}
		return scan(v, o)
	case *op.Count:
		var n int64
		err := v.WithoutValues().Scan(o.Space, o.From, o.To, countIn(&n))
		return op.CountOf(n), err
	case *op.CountDatabase:
		var n int64
		keys := op.ScannedRange{Space: o.Space, From: o.From, To: o.To, Prefix: o.DB.Prefix()}
		err := v.WithoutValues().WalkRange(&keys, nil, countIn(&n))
		return op.CountOf(n), err
	case *op.Export:
		return export(v, o)
	case *op.ExportVersions:
		return exportVersions(v, o)
	case *op.ValidateReads:
		return participant.ValidateReads(r, o, o.Txn)
	case *op.ValidateReadsSince:
		return participant.ValidateReads(r, &o.ValidateReads, o.Snapshot)
	case *op.MetaGet:
		return metaGet(r, o)
	case *op.MetaList:
		return metaList(r, o)
	}
	return runOn(v, o)
}

// omitStrings makes a view leave out the strings above bytesMax, or nearly all if the read returns no values.
func omitStrings(v *mvcc.At, values bool, bytesMax uint32) {
	if !values {
		bytesMax = 1
	}
	v.OmitStringsAbove(bytesMax)
}

func version(v *mvcc.At, o *op.Version) (op.Result, error) {
	omitStrings(v, o.Full, o.StringBytesMax)
	seen, rec, err := v.Seen(o.Name)
	if err != nil {
		return op.Result{}, err
	}
	res := op.Result{TS: seen.TS, Rev: rec.Rev, Found: seen.Live}
	if !seen.Live {
		res.ExpireAt = rec.ExpireAt
	}
	if o.Full && seen.Live {
		res.Value, res.ExpireAt, res.Done = clip(rec.Value), rec.ExpireAt, rec.NoRev
		res.SetKey(op.KeyResult{Type: rec.Type, Lease: rec.Lease, OmittedBytes: int64(rec.OmittedBytes)})
	}
	return res, nil
}

// getRevision reads an old revision of a string.
func getRevision(v *mvcc.At, key []byte, rev uint64) (op.Result, error) {
	res, err := lookRevision(v, &op.GetRaw{Key: key, AtRev: rev, Values: true})
	if res.Found && res.Key().Type != op.TypeString {
		return op.Result{Status: op.WrongType}, err
	}
	res.Int = 0
	return res, err
}

// lookRevision finds a version by its revision. Revisions count from 1 without gaps, so one below
// the oldest kept revision was collected.
func lookRevision(v *mvcc.At, o *op.GetRaw) (res op.Result, err error) {
	lost := false
	collected, err := v.VersionsFrom(op.Key(o.Key), o.AtRev, func(r mvcc.Record, gone bool) (bool, error) {
		if r.Rev == o.AtRev && !r.Deleted {
			lost = gone
			res = op.Result{Found: !gone, Rev: r.Rev, TS: r.TS, ExpireAt: r.ExpireAt}
			res.SetKey(op.KeyResult{Type: r.Type, Lease: r.Lease})
			if o.Values {
				res.Value = clip(r.Value)
			}
		}
		return false, nil
	})
	if err == nil && (lost || collected) {
		return op.Result{Status: op.Collected}, nil
	}
	return res, err
}

// history lists the revisions up to from, newest first. A revision can have several versions, which
// differ in their expiry time. Its item is the newest of them, but from op.V11 on with the timestamp
// of the oldest that is stored. The status is TooLarge if the values exceed ResultBytesMax.
func history(reader mvcc.Reader, at, safe op.Timestamp, rules op.ClusterVersion, o *op.History, from uint64) (res op.Result, err error) {
	var last uint64
	var written []op.Timestamp // for each item
	bytes := 0
	v := mvcc.NewAt(reader, at).WithVersion(rules)
	v.OmitStringsAbove(o.ValueBytesMax)
	_, err = v.VersionsFrom(op.Key(o.Key), from, func(r mvcc.Record, gone bool) (bool, error) {
		if newest := len(res.Items) - 1; newest >= 0 && r.Rev == last {
			if rules >= op.V11 && r.Deleted == res.Items[newest].Deleted {
				written[newest] = r.TS
			}
			return true, nil
		}
		if len(res.Items) == int(o.Limit) {
			return false, nil
		}
		if o.ValueBytesMax > 0 && max(int(r.OmittedBytes), collection.Size(r.Type, r.Value)) > int(o.ValueBytesMax) {
			r.Value, gone = nil, true
		}
		if bytes += len(r.Value); bytes > ResultBytesMax {
			res = op.Result{Status: op.TooLarge}
			return false, nil
		}
		last = r.Rev
		written = append(written, r.TS)
		res.Items = append(res.Items, op.Item{Value: clip(r.Value), Rev: r.Rev, TS: r.TS, ExpireAt: r.ExpireAt,
			Deleted: r.Deleted, Lost: gone, Type: ItemType(r.Type)})
		return true, nil
	})
	if err != nil {
		return res, err
	}
	// The pages of a collection are read by the timestamp of the newest version, which stays readable longest.
	res, err = flattenVersions(reader, at, safe, o, res)
	for i := range res.Items {
		res.Items[i].TS = written[i]
	}
	return res, err
}

// ItemType converts a value type to op.Item.Type, in which a string is 0.
func ItemType(t op.Type) op.Type {
	if t == op.TypeString {
		return 0
	}
	return t
}

// clip copies borrowed bytes.
func clip(b []byte) []byte { return append([]byte(nil), b...) }

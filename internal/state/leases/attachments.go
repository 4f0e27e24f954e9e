package leases

import (
	"bytes"

	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/locks"
	"kahuna/mvcc"
)

// attach writes only the attachment, so transactions that attach different names do not conflict.
func attach(v mvcc.View, o *op.LeaseAttach) (op.Result, error) {
	l, res, err := load(v, o.ID, &o.Caller)
	if !res.Done {
		if res.Status == op.OK {
			res.Status = op.LeaseEnded
		}
		return res, err
	}
	if invariants.Enabled {
		l.assertUnsealed()
	}
	entry := o.ID.Attachment(o.Name)
	_, listed, err := v.Get(entry)
	if err != nil {
		return res, err
	}
	if !listed {
		if n, err := Attachments(v, o.ID); err != nil || n+int64(o.Ahead) >= op.LeaseNamesMax {
			return op.Result{Status: op.LeaseFull}, err
		}
		_, err = v.Put(entry, mvcc.Record{Type: op.TypeString})
	}
	if err == nil && o.Waits && !l.Waited {
		l.Waited = true
		err = l.amend()
	}
	return res, err
}

// Attachments returns the number of a lease's committed attachments, including stale ones.
func Attachments(v mvcc.View, id op.LeaseID) (int64, error) {
	read := v.Get
	if p, ok := v.(mvcc.Peeker); ok {
		read = p.Peek
	}
	rec, _, err := read(id.Counter())
	return mvcc.CounterValue(rec), err
}

// Count updates the counters of leases for the attachments among the changes of one operation. The
// state machine counts, and not the transaction, so that the counter causes no conflicts.
func Count(w mvcc.Writer, changes []mvcc.Change) error {
	var delta int64
	var last *mvcc.Change
	flush := func() error {
		if delta == 0 {
			return nil
		}
		return w.AddToCounter(op.Name{Space: op.SpaceAttach, Key: last.Name.Key}, delta, last.Record.TS)
	}
	for i := range changes {
		c := &changes[i]
		if c.Name.Space != op.SpaceAttach || c.WasLive != c.Record.Deleted {
			continue
		}
		if last != nil && !bytes.Equal(last.Name.Key, c.Name.Key) {
			if err := flush(); err != nil {
				return err
			}
			delta = 0
		}
		if last = c; c.WasLive {
			delta--
		} else {
			delta++
		}
	}
	return flush()
}

func attached(v mvcc.View, m *op.Member) (bool, error) {
	if m.Name.Space == op.SpaceHold {
		return locks.Attached(v, m.Name.Key, m.Name.Sub, m.ID)
	}
	rec, found, err := v.Get(m.Name)
	return found && rec.Lease == m.ID, err
}

func unattached(v mvcc.View, m *op.Member) (bool, error) {
	if is, err := attached(v, m); is || err != nil {
		return false, err
	}
	_, err := release(v, m, op.EndUnknown) // It can only find a stale holder record.
	return true, err
}

func release(v mvcc.View, m *op.Member, cause op.EndCause) (bool, error) {
	if m.Name.Space == op.SpaceHold {
		return locks.ReleaseAttached(v, m.Name.Key, m.Name.Sub, m.ID, cause)
	}
	is, err := attached(v, m)
	if is {
		err = mvcc.DeleteForLease(v, m.Name)
	}
	return is, err
}

// namesBytesMax limits the result of LeaseNames.
const namesBytesMax = 1 << 20

// Names reads a page of a lease's attachments.
func Names(v *mvcc.At, o *op.LeaseNames) (op.Result, error) {
	after := o.ID.Counter()
	hi := storage.PrefixEnd(nil, storage.AppendCurrent(nil, after))
	after.Sub = o.After
	res, size := op.Result{Done: true}, 0
	err := v.ScanKeys(append(storage.AppendCurrent(nil, after), 0), hi, func(n op.Name, _ mvcc.Record) (bool, error) {
		if res.Done = len(res.Items) < max(int(o.Limit), 1) && size < namesBytesMax; res.Done {
			res.Items, size = append(res.Items, op.Item{Key: bytes.Clone(n.Sub)}), size+len(n.Sub)
		}
		return res.Done, nil
	})
	return res, err
}

package fsm

import (
	"bytes"
	"cmp"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// The change index lists all changes on the node, so a read of a narrow prefix may pass many that it
// does not want. Visiting the names with the prefix can then be cheaper. The read measures its wasted
// work, in units of one listed version, and compares the two ways whenever that has grown eightfold.
const (
	indexRowWork = 16  // of reading a row of the index
	nameWork     = 128 // of visiting a name
	// The first comparison is at indexWorkFirst. At indexWorkMax the read gives up the index,
	// because only a visit of the names can end after a bounded amount of work without a change.
	indexWorkFirst = 1 << 12
	indexWorkMax   = 1 << 24
)

// indexedChanges answers a Changes from the change index. ok is false if the index does not reach
// back far enough, or if the caller should visit the names instead.
func (m *Machine) indexedChanges(r mvcc.Reader, at op.Timestamp, o *op.Changes) (res op.Result, ok bool, err error) {
	if o.Exact { // The history of one name is never more to read than the index.
		return res, false, nil
	}
	floor, complete, err := storage.ChangeFloor(r)
	if err != nil || !complete || o.Since < floor || !storage.ChangeIndexed(o.Space) {
		return res, false, err
	}
	x := indexReader{lister: newLister(r, at, m.Safe(), o), cache: m.cache, compareAt: indexWorkFirst}
	lo, hi := storage.ChangeBounds(o.Space, o.Since, x.w.UpTo)
	if err := r.Scan(lo, hi, false, false, x.row); err != nil || x.abandoned {
		return res, false, err
	}
	if err := x.fetch(); err != nil {
		return res, false, err
	}
	// A version enters the index when its intent is resolved, which may be long after its timestamp.
	s, found, err := LoadState(r, m.id)
	if err == nil && (!found || s.Intents > 0 || !s.covers(o.From, o.To)) {
		err = mvcc.CheckIntents(r, o.Space, o.From, o.To, o.Prefix, x.page.UpTo)
	}
	if err != nil {
		return res, false, err
	}
	res, err = x.result()
	return res, true, err
}

// indexReader fills a page of changes from the change index, one millisecond at a time.
type indexReader struct {
	*lister
	cache *recordCache
	// listed holds the wanted versions of the millisecond that starts at first, in any order.
	first  op.Timestamp
	listed []listedVersion

	// versions, bytes and last describe the page, which ends at last if full is set.
	versions, bytes int
	last            op.Timestamp
	full            bool

	wasted, compareAt int
	abandoned         bool
}

type listedVersion struct {
	ts  op.Timestamp
	key []byte
}

func compareListed(a, b listedVersion) int {
	return cmp.Or(cmp.Compare(a.ts, b.ts), bytes.Compare(a.key, b.key))
}

func (x *indexReader) row(key, value []byte) (more bool, err error) {
	if first := storage.ChangeTime(key); first != x.first {
		if err := x.fetch(); err != nil || x.full {
			return false, err
		}
		x.first = first
	}
	x.wasted += indexRowWork
	err = storage.ParseChanges(key, value, func(ts op.Timestamp, name []byte) {
		if ts > x.w.Since && ts <= x.w.UpTo && op.Selects(x.o.Prefix, name) && InRange(name, x.o.From, x.o.To) {
			x.listed = append(x.listed, listedVersion{ts, bytes.Clone(name)})
		} else {
			x.wasted++
		}
	})
	if err != nil || x.wasted < x.compareAt {
		return err == nil, err
	}
	if x.versions > 0 && x.compareAt >= indexWorkMax { // A short page is progress enough.
		x.listed, x.page.UpTo = nil, x.first-1
		return false, nil
	}
	if x.abandoned = x.compareAt >= indexWorkMax; !x.abandoned {
		x.abandoned, err = fewerNames(x.r, x.o, x.compareAt/nameWork)
	}
	x.compareAt *= 8
	return !x.abandoned, err
}

// fetch adds the listed versions to the page, oldest first, until it is full.
func (x *indexReader) fetch() error {
	slices.SortFunc(x.listed, compareListed)
	listed := slices.CompactFunc(x.listed, func(a, b listedVersion) bool { return compareListed(a, b) == 0 })
	x.listed = x.listed[:0]
	var buf [128]byte
	for _, l := range listed {
		n := op.Name{Space: x.o.Space, Key: l.key}
		current, _ := x.cache.peek(storage.AppendCurrent(buf[:0], n))
		v, found, err := mvcc.VersionAt(x.r, n, l.ts, current.Value)
		if err != nil {
			return err
		}
		if !found {
			continue
		}
		limited := x.versions >= max(int(x.o.Limit), 1) || x.o.MaxBytes > 0 && x.bytes >= int(x.o.MaxBytes)
		if x.full = limited && l.ts != x.last; x.full {
			x.page.UpTo = x.last
			return nil
		}
		_, size := x.page.measure(&v)
		x.versions, x.bytes, x.last = x.versions+1, x.bytes+size, l.ts
		x.page.Add(v)
	}
	return nil
}

// fewerNames reports whether answering o without the change index visits fewer than limit names.
func fewerNames(r mvcc.Reader, o *op.Changes, limit int) (bool, error) {
	lo, hi := storage.Bounds(storage.KindCurrent, o.Space, o.From, o.To)
	if storage.NameIndexed(o.Space) {
		lo, hi = storage.NameBounds(o.Space, o.Prefix, nil, nil)
	}
	err := r.Scan(lo, hi, false, true, func(_, _ []byte) (bool, error) {
		limit--
		return limit > 0, nil
	})
	return limit > 0, err
}

package gc

import (
	"bytes"
	"context"
	"errors"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// These limits bound one SweepPages and the scan that finds its pages.
const (
	sweepBytesMax = 32 << 10 // by name size plus mvcc.RowBytes
	sweepRowsMax  = 8192
)

// sweepPages deletes the pages that deleted, replaced and expired collections have left in a
// partition. After a failure it leaves the rest to the next round.
func (c *Collector) sweepPages(ctx context.Context, r *partition.Replica) {
	state := r.Machine().State()
	from, end := storage.Bounds(storage.KindCurrent, op.SpacePage, state.From, state.To)
	for from != nil && r.Leads() && !c.deps.Disk.reached(diskFull) {
		snap := c.deps.Store.Snapshot()
		now, err := c.deps.Router.Now(ctx, 1) // It is above all versions in the snapshot.
		if err != nil {
			snap.Close()
			return
		}
		f := pageFinder{view: mvcc.NewAt(snap, now), end: end}
		err = f.run(mvcc.NewAt(snap, now).WithoutValues(), from)
		snap.Close()
		if err != nil {
			c.deps.OnFatal(err)
			return
		}
		if len(f.found.Subs) > 0 {
			_, err = c.write(ctx, r, &f.found)
		}
		from = f.next
		if err != nil || !c.throttle(ctx, float64(len(f.found.Subs))+float64(f.rows)*scanCost) {
			return
		}
	}
}

// pageFinder finds the next abandoned pages of one key. It seeks past the pages of a live
// collection, and past those that a transaction is writing or has staged.
type pageFinder struct {
	view  *mvcc.At
	end   []byte // the storage key at which the partition's pages end
	found op.SweepPages
	next  []byte // the storage key at which to resume; nil at the end
	rows  int
	bytes int

	key     []byte // the key whose pages are being visited
	live    []byte // the prefix of its live pages
	blocked bool   // it has an intent
	err     error
}

func (f *pageFinder) run(pages *mvcc.At, from []byte) error {
	err := pages.WalkKeys(from, f.end, f.skip, func(n op.Name, _ mvcc.Record) (bool, error) {
		f.found.Key, f.found.Subs = f.key, append(f.found.Subs, bytes.Clone(n.Sub))
		f.bytes += len(n.Key) + len(n.Sub) + mvcc.RowBytes
		return true, nil
	})
	if isIntent(err) {
		f.next, err = afterPages(f.key), nil
	}
	return errors.Join(err, f.err)
}

// skip returns the storage key at which to continue if a page is not to be visited.
func (f *pageFinder) skip(n op.Name) (to []byte) {
	other := f.key == nil || !bytes.Equal(n.Key, f.key)
	if f.rows++; f.rows > sweepRowsMax || f.bytes >= sweepBytesMax || other && len(f.found.Subs) > 0 {
		f.next = storage.AppendCurrent(nil, n)
		return f.end
	}
	if other {
		f.key = append([]byte{}, n.Key...)
		var err error
		f.live, err = collection.LivePrefix(f.view, f.key)
		if f.blocked = isIntent(err); err != nil && !f.blocked {
			f.err = err
			return f.end
		}
	}
	staged := collection.StagedPrefix(n.Sub, f.view.Now())
	switch {
	case f.blocked:
		return afterPages(f.key)
	case f.live != nil && bytes.HasPrefix(n.Sub, f.live):
		return afterGeneration(f.key, f.live)
	case staged != nil:
		return afterGeneration(f.key, staged)
	}
	return nil
}

// afterGeneration returns the first storage key after the pages of a key whose Name.Sub has a prefix.
func afterGeneration(key, prefix []byte) []byte {
	return storage.AppendCurrent(nil, op.Name{Space: op.SpacePage, Key: key, Sub: storage.PrefixEnd(nil, prefix)})
}

// afterPages returns the first storage key after the pages of a key.
func afterPages(key []byte) []byte {
	next := op.Position{Slot: op.Slot(key), Name: append(bytes.Clone(key), 0)}
	lo, _ := storage.Bounds(storage.KindCurrent, op.SpacePage, next, op.Position{})
	return lo
}

func isIntent(err error) bool {
	var intent *mvcc.IntentError
	return errors.As(err, &intent)
}

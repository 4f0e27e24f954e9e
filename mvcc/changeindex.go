package mvcc

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// IndexVersion adds the version in a raw key and value to the change index. It ignores other rows,
// and rows that cannot be decoded, which no reader could return.
func IndexVersion(w *storage.ChangeWriter, key, value []byte) error {
	if len(key) < 2 || !storage.ChangeIndexed(op.Space(key[1])) {
		return nil
	}
	n, err := storage.ParseCurrent(key)
	if err != nil {
		n, _, err = storage.ParseHistory(key)
	}
	if err != nil {
		return nil
	}
	if s, err := decode(value); err == nil {
		return w.Add(n, s.TS)
	}
	return nil
}

// IndexBuilder adds the versions in a store to its change index, a page at a time. The zero value
// starts at the first one. Each page may be read from another snapshot: versions only move from the
// current records, which it reads first, to the history.
type IndexBuilder struct {
	// next is the first key of the next page.
	next []byte
}

// Next adds the versions in up to limit rows. It returns false after the last row.
func (b *IndexBuilder) Next(s *storage.Store, limit int) (more bool, err error) {
	var w storage.ChangeWriter
	w.Begin(s)
	defer w.End()
	snap := s.Snapshot()
	defer snap.Close()
	visit := func(key, value []byte) (bool, error) {
		if more = limit == 0; more {
			b.next = bytes.Clone(key)
			return false, nil
		}
		limit--
		return true, IndexVersion(&w, key, value)
	}
	for _, kind := range []storage.Kind{storage.KindCurrent, storage.KindHistory} {
		for _, sp := range op.DataSpaces {
			if more || !storage.ChangeIndexed(sp) {
				continue
			}
			lo, hi := storage.Bounds(kind, sp, op.Position{}, op.Position{})
			if bytes.Compare(b.next, lo) > 0 {
				lo = b.next
			}
			if err := snap.Scan(lo, hi, false, false, visit); err != nil {
				return false, err
			}
		}
	}
	return more, w.Flush()
}

// VersionAt returns the version of a name that has exactly a timestamp. cached, which may be nil, is an encoded current
// record of the name from any time. The result keeps n and cached.
func VersionAt(r Reader, n op.Name, ts op.Timestamp, cached []byte) (v Version, found bool, err error) {
	s, _ := decode(cached)           // A damaged or missing record has TS 0.
	if s.TS == ts && s.chunks == 0 { // r may lack the chunks.
		return Version{s, n}, true, nil
	}
	key := make([]byte, keyBytes)
	s, err = filedAt(r, key, n, ts)
	if s.TS > 0 || err != nil {
		return Version{s, n}, s.TS == ts, err
	}
	s, found, err = loadKey(r, storage.AppendCurrent(key[:0], n))
	if err != nil || !found || s.TS <= ts {
		return Version{s, n}, err == nil && found && s.TS == ts, err
	}
	value, found, err := r.Get(storage.AppendHistory(nil, n, ts))
	if err != nil || !found {
		return Version{}, false, err
	}
	s, err = decode(value)
	return Version{s, n}, err == nil, err
}

// KeysAddedSince returns by how much the number of selected keys has grown after a timestamp, which the
// change index must reach. It ignores expiry, intents and later flushes.
func KeysAddedSince(r Reader, at op.Timestamp, selected func(key []byte) bool) (added int64, err error) {
	changed := map[string]struct{}{}
	lo, hi := storage.ChangeBounds(op.SpaceKey, at, op.MaxTimestamp)
	err = r.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
		return true, storage.ParseChanges(key, value, func(_ op.Timestamp, name []byte) {
			if selected(name) {
				changed[string(name)] = struct{}{}
			}
		})
	})
	if err != nil {
		return 0, err
	}
	for key := range changed {
		n := op.Key([]byte(key))
		now, _, err := load(r, n)
		then := now
		if err == nil && now.TS > at {
			then, err = older(r, n, at)
		}
		if err != nil {
			return 0, err
		}
		if now.present(Latest) {
			added++
		}
		if then.present(at) {
			added--
		}
	}
	return added, nil
}

// CheckIntents returns an IntentError if a name with a prefix in [from, to) has an intent that may
// commit at or below a timestamp.
func CheckIntents(r Reader, sp op.Space, from, to op.Position, prefix []byte, upTo op.Timestamp) error {
	lo, hi := storage.Bounds(storage.KindIntent, sp, from, to)
	return r.WalkLive(lo, hi, 0, func(key, _ []byte) (visit storage.Visit, err error) {
		n, err := storage.ParseIntent(key)
		if err == nil && op.Selects(prefix, n.Key) {
			err = checkIntent(r, n, 0, upTo)
		}
		return visit, err
	})
}

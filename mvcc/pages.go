package mvcc

import (
	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// readPage reads a page of a collection without adding it to the operation's rows. The key's own
// record protects its pages, so a page that is only read needs no intent.
func (w *Working) readPage(n op.Name) (Record, bool, error) {
	s, _, err := load(w.r, n)
	switch {
	case err != nil:
		return Record{}, false, err
	case s.intent:
		return Record{}, false, blocked(w.r, n)
	case s.TS >= w.now:
		return Record{}, false, ErrOrder
	case !s.liveAt(w.end):
		return Record{Rev: s.Rev}, false, nil
	}
	err = s.loadValue(w.r, n)
	return s.Record, err == nil, err
}

// ReplacedAt returns the timestamp of the version that follows a name's version at ts, or 0 if
// there is none.
func ReplacedAt(r Reader, n op.Name, ts op.Timestamp) (at op.Timestamp, err error) {
	cur, _, err := load(r, n)
	if err != nil || cur.TS <= ts {
		return 0, err
	}
	at = cur.TS
	lo, hi := storage.AppendHistory(nil, n, cur.TS), storage.AppendHistory(nil, n, ts)
	err = r.Scan(lo, hi, true, true, func(key, _ []byte) (more bool, err error) {
		_, at, err = storage.ParseHistory(key)
		return false, err
	})
	return at, err
}

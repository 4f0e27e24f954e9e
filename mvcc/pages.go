package mvcc

import (
	"kahuna/internal/op"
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

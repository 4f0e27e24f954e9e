package mvcc

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// InRange tells whether a name lies in what a transaction scanned.
func InRange(s *op.ScanSeen, n op.Name) bool {
	return bytes.HasPrefix(n.Key, s.Prefix) && bytes.Compare(n.Key, s.Start) >= 0 &&
		(len(s.End) == 0 || bytes.Compare(n.Key, s.End) < 0)
}

// UnchangedRange tells whether every name in a range that a transaction scanned is at a timestamp as it was at its
// snapshot, since: no newer version, deletions included, and nothing that ran out meanwhile. Another transaction's intent in it is an
// IntentError.
func UnchangedRange(r Reader, s *op.ScanSeen, txn op.TxnID, since, at op.Timestamp) (same bool, err error) {
	same = true
	lo, hi := storage.Bounds(storage.KindCurrent, s.Space, s.From, s.To)
	err = r.Walk(lo, hi, func(key, value []byte) (to []byte, more bool, err error) {
		n, err := storage.ParseCurrent(key)
		if err != nil {
			return nil, false, err
		}
		if !InRange(s, n) {
			return nextInRange(s, n), true, nil
		}
		cur, err := decode(value)
		if err != nil {
			return nil, false, err
		}
		if cur.intent {
			if err := undecided(r, n, txn, op.MaxTimestamp); err != nil {
				return nil, false, err
			}
		}
		same = cur.TS <= since && cur.liveAt(since) == cur.liveAt(at)
		return nil, same, nil
	})
	return same, err
}

// nextInRange is where the next names of a range may be, behind a name that is not in it: further on in its slot, or in the next one.
func nextInRange(s *op.ScanSeen, n op.Name) []byte {
	first := s.Start
	if bytes.Compare(s.Prefix, first) > 0 {
		first = s.Prefix
	}
	at := op.Position{Slot: n.Slot(), Name: first}
	if bytes.Compare(n.Key, first) >= 0 {
		at = op.Position{Slot: at.Slot + 1}
	}
	next, _ := storage.Bounds(storage.KindCurrent, s.Space, at, op.Position{})
	return next
}

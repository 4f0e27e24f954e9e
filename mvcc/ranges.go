package mvcc

import (
	"bytes"

	"kahuna/internal/op"
)

// InRange reports whether a name matches the prefix and name bounds of a scanned range.
func InRange(s *op.ScannedRange, n op.Name) bool {
	return op.Selects(s.Prefix, n.Key) && bytes.Compare(n.Key, s.Start) >= 0 &&
		(len(s.End) == 0 || bytes.Compare(n.Key, s.End) < 0)
}

// UnchangedRange reports whether a range that a transaction scanned at its snapshot, since, is the
// same at timestamp at: it has no newer version or tombstone, and nothing expired in between. The
// deletion of a version that had expired by since is not a change. It returns an IntentError for
// another transaction's intent in the range.
func UnchangedRange(r Reader, s *op.ScannedRange, txn op.TxnID, since, at op.Timestamp) (same bool, err error) {
	same = true
	err = walkRange(r, s, since, func(n op.Name, value []byte) (to []byte, more bool, err error) {
		cur, err := decode(value)
		if err != nil {
			return nil, false, err
		}
		if cur.intent {
			if err := checkIntent(r, n, txn, op.MaxTimestamp); err != nil {
				return nil, false, err
			}
		}
		if cur.TS <= since {
			same = cur.liveAt(since) == cur.liveAt(at)
			return nil, same, nil
		}
		was, ok, err := deletedVersion(r, n, &cur)
		same = ok && was.TS <= since && !was.liveAt(since)
		return nil, same, err
	})
	return same, err
}

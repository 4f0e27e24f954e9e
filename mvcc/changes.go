package mvcc

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// Version is a version of a name. Its value may still need a Fetch.
type Version struct {
	stored
	Name op.Name
}

// Lost reports whether the value was not retained (NOREV).
func (v *Version) Lost() bool { return v.lost }

// ValueBytes returns the length of the value.
func (v *Version) ValueBytes() int { return len(v.Value) + int(v.chunks) }

// Fetch reads the value if it is stored in chunks.
func (v *Version) Fetch(r Reader) error { return v.loadValue(r, v.Name) }

// Window selects the versions with timestamps in (Since, UpTo]. A callback may lower UpTo during the scan.
type Window struct{ Since, UpTo op.Timestamp }

// Changes calls fn for the versions in a window of the names in a range, name by name and oldest first. fn owns its
// argument. Changes calls stop before each name and ends if stop returns true.
//
// The result is complete if r contains every write at or below UpTo, except for unresolved intents,
// and nothing above Since was collected. An intent prewritten below UpTo may commit inside the
// window, so it ends the scan with an IntentError. An intent prewritten at or above UpTo commits
// above it.
func Changes(r Reader, names *op.ScannedRange, w *Window, stop func(next op.Name) bool, fn func(Version) error) error {
	return walkRange(r, names, w.Since, func(n op.Name, value []byte) ([]byte, bool, error) {
		s, err := decode(value)
		if err != nil || stop(n) {
			return nil, false, err
		}
		return nil, true, changesOf(r, n, s, w, fn)
	})
}

func changesOf(r Reader, n op.Name, s stored, w *Window, fn func(Version) error) error {
	if s.intent {
		if err := checkIntent(r, n, 0, w.UpTo); err != nil {
			return err
		}
	}
	if s.TS <= w.Since {
		return nil
	}
	own := n.Clone()
	if err := olderChanges(r, own, min(s.TS-1, w.UpTo), w, fn); err != nil || s.TS > w.UpTo {
		return err
	}
	s.Value = bytes.Clone(s.Value)
	return fn(Version{s, own})
}

// olderChanges visits the history of a name up to a timestamp, oldest first. That is a reverse
// scan, because the newest version is stored first.
func olderChanges(r Reader, n op.Name, upTo op.Timestamp, w *Window, fn func(Version) error) error {
	lo, hi := storage.AppendHistory(nil, n, upTo), storage.AppendHistory(nil, n, w.Since)
	return r.Scan(lo, hi, true, false, func(_, value []byte) (bool, error) {
		s, err := decode(bytes.Clone(value))
		if err != nil || s.TS > w.UpTo {
			return false, err
		}
		return true, fn(Version{s, n})
	})
}

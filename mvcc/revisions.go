package mvcc

import (
	"bytes"

	"kahuna/internal/op"
)

// nearRevisions is the distance within which a search steps through the history. A seek costs as much
// as a few dozen steps.
const nearRevisions = 32

// VersionsFrom calls fn for each version of a name at or below the read timestamp whose revision is at
// most rev, newest first. lost is set if the version's value was not retained (NOREV). collected is set
// if the name has higher revisions, and rev is no longer stored.
func (a *At) VersionsFrom(n op.Name, rev uint64, fn func(r Record, lost bool) (more bool, err error)) (collected bool, err error) {
	s, err := a.version(n)
	if err != nil || s.TS == 0 {
		return false, err
	}
	if s.Rev > rev {
		s, err = searchRevision(a.r, n, s, rev)
		if err != nil || s.TS == 0 || a.skipsRevision(rev+1, s.Rev) {
			return err == nil, err
		}
	}
	more, err := a.visit(n, s, fn)
	if err != nil || !more {
		return false, err
	}
	newer := s.Rev
	err = scanHistory(a.r, n, s.TS-1, func(s stored) (bool, error) {
		if s.TS == 0 || a.skipsRevision(newer, s.Rev) { // TS is 0 in the placeholder of a tombstone.
			return false, nil
		}
		newer = s.Rev
		return a.visit(n, s, fn)
	})
	return false, err
}

// skipsRevision reports whether a revision between two others was collected. The older one is then
// garbage too, but waits for Collect because it is not filed.
func (a *At) skipsRevision(newer, older uint64) bool { return a.rules >= op.V3 && older+1 < newer }

func (a *At) visit(n op.Name, s stored, fn func(Record, bool) (bool, error)) (bool, error) {
	s.omitString(a.stringBytesMax)
	if err := s.loadValue(a.r, n); err != nil {
		return false, err
	}
	return fn(s.Record, s.lost)
}

// searchRevision returns the newest version in the history whose revision is at most rev, or one with
// TS 0. above is a version with a higher revision. Revisions rise with timestamps, so it bisects
// those. It steps back by growing distances first, because a lookup before the oldest version is slow.
func searchRevision(r Reader, n op.Name, above stored, rev uint64) (best stored, err error) {
	// The versions at or below low have revisions of at most rev, and best is the newest of them.
	back := op.Timestamp(1 << op.CounterBits)
	for low := op.Timestamp(0); low+1 < above.TS; {
		if above.Rev-rev <= nearRevisions {
			s, found, err := stepToRevision(r, n, above.TS-1, rev)
			if err != nil || found {
				return s, err
			}
			above = s
		}
		back = min(8*back, (above.TS-low+1)/2)
		middle := above.TS - back
		s, err := older(r, n, middle)
		switch {
		case err != nil:
			return stored{}, err
		case s.TS > 0 && s.Rev > rev:
			above = s
		default:
			low, best = middle, s
		}
	}
	return best, nil
}

// stepToRevision is searchRevision by a scan that starts at a timestamp. It gives up if changes of the
// expiry time have left many versions per revision, and then returns the last one that it has seen.
func stepToRevision(r Reader, n op.Name, from op.Timestamp, rev uint64) (s stored, found bool, err error) {
	steps := 0
	err = scanHistory(r, n, from, func(next stored) (bool, error) {
		s = next
		found = s.Rev <= rev
		if found {
			s.Value = bytes.Clone(s.Value)
		}
		steps++
		return !found && steps < 2*nearRevisions, nil
	})
	if !found && steps < 2*nearRevisions { // the history has ended
		return stored{}, true, err
	}
	return s, found, err
}

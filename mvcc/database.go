package mvcc

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// NameRanges is storage.NameBounds for the names that op.Selects. Those of database 0 may lie on
// both sides of the other databases, so there can be two ranges.
func NameRanges(sp op.Space, prefix, start, end []byte) func(yield func(lo, hi []byte) bool) {
	return func(yield func(lo, hi []byte) bool) {
		lo, hi := storage.NameBounds(sp, prefix, start, end)
		gapLo, gapHi := storage.NameBounds(sp, nil, op.DB(1).Prefix(), op.AfterDatabases())
		if op.DatabaseOf(prefix) != 0 || bytes.Compare(hi, gapLo) <= 0 || bytes.Compare(lo, gapHi) >= 0 {
			yield(lo, hi)
			return
		}
		if (bytes.Compare(lo, gapLo) >= 0 || yield(lo, gapLo)) && bytes.Compare(gapHi, hi) < 0 {
			yield(gapHi, hi)
		}
	}
}

// CountDatabases is CountCurrent for keys, by database. It omits the keys that the flushes hide.
func CountDatabases(r Reader, from, to op.Position, flushes ...Flush) (keys [op.Databases]int64, err error) {
	err = ScanVersions(r, op.SpaceKey, from, to, func(v Version) error {
		if Flushes(flushes).HiddenAt(v.Name, v.TS) == 0 {
			keys[op.DatabaseOf(v.Name.Key)]++
		}
		return nil
	})
	return keys, err
}

package badgerx

import (
	"sync/atomic"

	"github.com/dgraph-io/badger/v4/y"
)

// mismatchCounter replaces y.ErrChecksumMismatch and counts how often Badger formats it.
//
// Badger treats a block with a wrong checksum as the end of its table: table.Iterator.Valid returns
// false and no caller checks the cause. A TableChecker finds such a block, unless the disk delivers
// it intact to the checker and damaged to Badger. The only trace is then that y.VerifyChecksum has
// formatted the error variable.
type mismatchCounter struct{ n atomic.Uint64 }

var mismatches mismatchCounter

func init() { y.ErrChecksumMismatch = &mismatches }

func (c *mismatchCounter) Error() string {
	c.n.Add(1)
	return "checksum mismatch"
}

// ChecksumMismatches returns how many wrong table checksums Badger has met in this process. A
// caller must discard the result of a read if the count has changed. The count does not identify
// the database, so one mismatch stops every store that is open in the process.
func ChecksumMismatches() uint64 { return mismatches.n.Load() }

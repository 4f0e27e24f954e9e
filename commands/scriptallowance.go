package commands

import (
	"hash/maphash"
	"time"
)

// writeAllowance gives a script extra time for each key that it writes. The first use of a key may
// need a round trip to another node. Without the allowance, the number of keys that a script can
// write would depend on where their partitions are. A loop over the same keys gains nothing.
type writeAllowance struct {
	calls int
	keys  map[uint64]struct{} // by hash
}

const (
	allowancePerKey = time.Millisecond
	// allowanceAfter is the number of writes that are not tracked, to keep small scripts cheap.
	allowanceAfter = 128
	// allowanceKeysMax is the most keys that a transaction can write.
	allowanceKeysMax = 100_000
)

var allowanceSeed = maphash.MakeSeed()

func (a *writeAllowance) noteWrite(key []byte) {
	if a.calls++; a.calls <= allowanceAfter || len(a.keys) == allowanceKeysMax {
		return
	}
	if a.keys == nil {
		a.keys = map[uint64]struct{}{}
	}
	a.keys[maphash.Bytes(allowanceSeed, key)] = struct{}{}
}

// ExtraTime implements script.TimeGranter.
func (a *writeAllowance) ExtraTime() time.Duration {
	return time.Duration(len(a.keys)) * allowancePerKey
}

package locks

import "kahuna/internal/op"

// At cluster version 1, a lock's record contains all its holds.

// StateBytesMaxV1 bounds the state of a lock at cluster version 1. It allows about 4,800 holders
// with 36-byte owners.
const StateBytesMaxV1 = 256 << 10

// usesV1 reports whether the rules of version 1 apply. A transaction that began at version 1 can
// meet a lock that already has a holder list.
func (l *lock) usesV1() bool { return l.v.Version() < op.V2 && !l.HasList() }

// tooLargeV1 reports whether the last hold must be refused.
func (l *lock) tooLargeV1() bool { return l.usesV1() && len(l.encodeV1()) > StateBytesMaxV1 }

// noRevV1 reports whether the state is left out of the history. Otherwise each of thousands of
// readers would leave a copy of all holds there.
func (l *lock) noRevV1() bool { return len(l.encodeV1()) > inlineBytesMax }

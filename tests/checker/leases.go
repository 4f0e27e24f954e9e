package checker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

// Lease is what clients observed of one lease.
type Lease struct {
	ID int64
	// SafeUntil is the time before which the lease must not end: its length after the call of the
	// last successful grant or renewal, or else the call of the first revocation.
	SafeUntil time.Duration
	// Ended is the return of the first reply which showed that the lease had ended, or history.Never.
	Ended time.Duration
	// LastUsed is the call of the last successful renewal or attachment.
	LastUsed time.Duration
	// Names is the number of keys and holds that were attached, or may have been.
	Names int
	// Complete means that all of them were attached before the first of Reads.
	Complete bool
	Reads    []LeaseRead
}

// LeaseRead is a read of all names of a lease on one snapshot.
type LeaseRead struct {
	Call, Return time.Duration
	Present      int
}

// Leases checks that no lease or name ends early, that no name outlives its lease, and that no read
// sees only some of a lease's names.
func Leases(all []Lease) (found []string) {
	for _, l := range all {
		fail := func(format string, args ...any) {
			found = append(found, fmt.Sprintf("lease %d: ", l.ID)+fmt.Sprintf(format, args...))
		}
		if l.Ended < l.SafeUntil {
			fail("ended early: at %v, but was safe until %v", l.Ended, l.SafeUntil)
		}
		if l.LastUsed > l.Ended {
			fail("was used at %v, after its end at %v", l.LastUsed, l.Ended)
		}
		for _, r := range l.Reads {
			switch {
			case r.Present > 0 && r.Call > l.Ended:
				fail("a name outlived the end at %v: %+v", l.Ended, r)
			case !l.Complete || r.Present == l.Names:
			case r.Present > 0:
				fail("a read saw half of a revocation of %d names: %+v", l.Names, r)
			case r.Return < l.SafeUntil:
				fail("the names went early, before %v: %+v", l.SafeUntil, r)
			}
		}
	}
	return found
}

// FencingHold is a hold of the lock that fences the writes of one key.
type FencingHold struct {
	Token   op.Timestamp
	Granted time.Duration // the return of the grant
	Lost    time.Duration // when its owner knew that it had ended, or history.Never
}

// FencedWrite is a write with IFHELD that took effect.
type FencedWrite struct {
	Token op.Timestamp
	Call  time.Duration
	Rev   uint64
}

// FencedWrites checks that no write took effect after its exclusive lock was lost: none was called
// after that was known, and none follows a write with a larger token.
func FencedWrites(holds []FencingHold, writes []FencedWrite) (found []string) {
	lost := map[op.Timestamp]time.Duration{}
	replaced := time.Duration(history.Never) // the earliest grant of a larger token
	for _, h := range slices.SortedFunc(slices.Values(holds), func(a, b FencingHold) int { return cmp.Compare(b.Token, a.Token) }) {
		lost[h.Token], replaced = min(h.Lost, replaced), min(h.Granted, replaced)
	}
	var last FencedWrite
	for _, w := range slices.SortedFunc(slices.Values(writes), func(a, b FencedWrite) int { return cmp.Compare(a.Rev, b.Rev) }) {
		if at, granted := lost[w.Token]; !granted || w.Call > at {
			found = append(found, fmt.Sprintf("fencing: a write landed after its lock was lost at %v: %+v", at, w))
		}
		if w.Token < last.Token {
			found = append(found, fmt.Sprintf("fencing: a write follows one with a larger token: %+v, %+v", last, w))
		}
		last = w
	}
	return found
}

package checker

import (
	"fmt"

	"kahuna/internal/op"
)

// AssertedHold is a hold that transactions have asserted.
type AssertedHold struct {
	Token op.Timestamp
	// EndedBy is the timestamp of a commit that has ended the hold or found it ended, or 0.
	EndedBy op.Timestamp
}

// AssertedTxn is a transaction with LOCKASSERT that writes keys of its own.
type AssertedTxn struct {
	Keys  []string
	Holds []*AssertedHold
	// Committed and Refused tell what the client was told. Neither is set after an unknown outcome.
	Committed, Refused bool
	// WrittenAt has the timestamp of each key at the end of the run, or 0 if the key is missing.
	WrittenAt []op.Timestamp
}

// AssertedTxns checks that each transaction took effect as a whole, within all its holds, and as its client was told.
func AssertedTxns(txns []*AssertedTxn) (found []string) {
	for _, x := range txns {
		at := x.WrittenAt[0]
		for _, other := range x.WrittenAt {
			if other != at {
				found = append(found, fmt.Sprintf("assertions: %q were not written together: %v", x.Keys, x.WrittenAt))
			}
		}
		if x.Committed && at == 0 || x.Refused && at != 0 {
			found = append(found, fmt.Sprintf("assertions: the timestamp %d of %q contradicts the reply", at, x.Keys))
		}
		for _, h := range x.Holds {
			within := h.Token < at && (h.EndedBy == 0 || at <= h.EndedBy)
			if at != 0 && !within {
				found = append(found, fmt.Sprintf("assertions: %q were written at %d, outside the hold %+v", x.Keys, at, *h))
			}
		}
	}
	return found
}

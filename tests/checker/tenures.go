package checker

import (
	"fmt"
	"time"
)

// Tenure is one exclusive hold of a lock, as its holder has seen it.
type Tenure struct {
	Lock  string
	Token int64
	// SafeUntil is the time before which the hold cannot have ended: its TTL after the request, or the
	// moment at which its holder gave it up.
	SafeUntil time.Duration
	// Missed is when a reply showed that the hold had ended or changed its mode, or history.Never.
	Missed time.Duration
	// Delayed lists the requests of earlier holds that were sent during this one.
	Delayed []string
}

// Tenures checks that no hold ended before its time, and that each hold of a lock has a larger token
// than the one before. The holds of one lock must be in the order of their acquisition.
func Tenures(tenures []Tenure) (found []string) {
	last := map[string]int64{}
	for _, t := range tenures {
		if t.Missed < t.SafeUntil {
			found = append(found, fmt.Sprintf("tenure: hold %d of %s ended early, by %v and not after %v; delayed requests: %q",
				t.Token, t.Lock, t.Missed, t.SafeUntil, t.Delayed))
		}
		if t.Token <= last[t.Lock] {
			found = append(found, fmt.Sprintf("tenure: hold %d of %s has no new token; the one before had %d", t.Token, t.Lock, last[t.Lock]))
		}
		last[t.Lock] = t.Token
	}
	return found
}

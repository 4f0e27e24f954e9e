package checker

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// TTLGrant is a SET NX PX that succeeded. Its key is never deleted, so the lock ends only by expiry.
type TTLGrant struct {
	Key          string
	Call, Return time.Duration
	TTL          time.Duration
}

// Interval is a closed range of time.
type Interval struct{ From, To time.Duration }

// TTLSlack is by how much a key may seem to expire early. It is the distance that cluster time may have
// from right clocks.
const TTLSlack = 250 * time.Millisecond

// heldUntil returns the time before which the key cannot have expired. A lock library counts the TTL from
// the call in the same way.
func (g TTLGrant) heldUntil() time.Duration { return g.Call + g.TTL - TTLSlack }

// TTLLocks checks in real time that no lock of the form SET NX PX had two holders. It skips pairs of grants
// that overlap an excused interval, in which cluster time was allowed to jump. It also returns how many
// handovers from one grant to the next it has judged.
func TTLLocks(grants []TTLGrant, excused []Interval) (found []string, judged int) {
	sorted := slices.SortedFunc(slices.Values(grants), func(a, b TTLGrant) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Return, b.Return))
	})
	for i, a := range sorted {
		for k, b := range sorted[i+1:] {
			overlaps := b.Return < a.heldUntil()
			if b.Key != a.Key || k > 0 && !overlaps {
				break
			}
			if slices.ContainsFunc(excused, func(e Interval) bool { return e.From <= b.Return && min(a.Call, b.Call) <= e.To }) {
				continue
			}
			if k == 0 {
				judged++
			}
			// The reply to b may have been slow, so b may have come first.
			if overlaps && a.Return < b.heldUntil() {
				found = append(found, fmt.Sprintf("TTL lock: %s had two holders: %+v, %+v", a.Key, a, b))
			}
		}
	}
	return found, judged
}

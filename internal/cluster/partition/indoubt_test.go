package partition

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// A later leader's entry with the same first timestamp must not pass for the entry in doubt.
func TestEntryInDoubtIsIdentifiedByItsTerm(t *testing.T) {
	var tracker inDoubtTracker
	e := tracker.begin(1000, 3, 0)
	for _, term := range []uint64{4, 3} {
		tracker.applied(fsm.IDOf(fsm.AppendHeader(nil, op.Newest, term, 1000, 0, 0)), []op.Result{{Int: int64(term)}})
	}
	if len(e.results) != 1 || e.results[0].Int != 3 {
		t.Errorf("the entry of term 3 has the results %+v", e.results)
	}
}

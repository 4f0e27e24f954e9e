package node

import (
	"bytes"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// Rounds do not walk over what was swept long ago, but miss nothing that is left, and what comes late is found by a round from the beginning.
func TestSweepBegins(t *testing.T) {
	at := func(ts op.Timestamp) []byte { return storage.AppendDuePrefix(nil, ts) }
	now := op.Timestamp(1).Add(3600_000)
	old, zero := at(now.Add(-60_000)), at(0)
	var b sweepBegin
	round := func(want []byte, firsts ...[]byte) {
		t.Helper()
		if from := b.next(); !bytes.Equal(from, want) {
			t.Errorf("round %d begins at %x, want %x", b.rounds, from, want)
		}
		for _, first := range firsts {
			b.saw(first, now)
		}
	}
	round(zero, nil)
	recent := at(now.Add(-sweepBehindMS))
	round(recent, old, at(now)) // in two pages
	round(old, at(now))
	round(recent)
	round(zero, nil) // the one before has looked at nothing
	for b.rounds < sweepWhole {
		round(recent, nil)
	}
	round(zero, nil)
}

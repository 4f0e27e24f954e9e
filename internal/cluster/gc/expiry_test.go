package gc

import (
	"bytes"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// A round skips keys that expired long ago but misses none that remain, and a periodic full round
// finds keys that appear late.
func TestExpiryRoundStart(t *testing.T) {
	at := func(ts op.Timestamp) []byte { return storage.AppendExpiryPrefix(nil, ts) }
	now := op.Timestamp(1).Add(3600_000)
	old, zero := at(now.Add(-60_000)), at(0)
	var b expiryStart
	round := func(want []byte, firsts ...[]byte) {
		t.Helper()
		if from := b.next(); !bytes.Equal(from, want) {
			t.Errorf("round %d begins at %x, want %x", b.rounds, from, want)
		}
		for _, first := range firsts {
			b.observe(first, now)
		}
	}
	round(zero, nil)
	recent := at(now.Add(-expiryLookbackMS))
	round(recent, old, at(now)) // in two pages
	round(old, at(now))
	round(recent)
	round(zero, nil) // the previous round scanned nothing
	for b.rounds < fullRoundEvery {
		round(recent, nil)
	}
	round(zero, nil)
}

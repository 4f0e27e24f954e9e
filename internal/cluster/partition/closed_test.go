package partition

import (
	"testing"

	"kahuna/internal/op"
)

// What was written when a timestamp was closed is in the state at the index that is told, and
// nothing is written at or below that timestamp afterwards, also where the write had taken a lower
// one before.
func TestNothingIsWrittenBelowAClosedTimestamp(t *testing.T) {
	timestamps := &counterClock{}
	onReplica(t, timestamps, func(t *testing.T, r *Replica) {
		write := func(value string) op.Timestamp {
			t.Helper()
			if _, err := r.Write(t.Context(), setTo("k", value)); err != nil {
				t.Fatal(err)
			}
			results, err := r.Read(t.Context(), 0, []op.Op{&op.Get{Key: []byte("k")}})
			if err != nil || string(results[0].Value) != value {
				t.Fatalf("%+v, %v", results, err)
			}
			return results[0].TS
		}
		r.awaitLead(t)
		write("before")
		const at = 50 // the clock's leader has given it out; the timestamps that this node gets next are older
		index, err := r.CloseAt(t.Context(), at)
		if err != nil || index == 0 || index > r.Machine().Applied() {
			t.Fatalf("closed at %d: %v", index, err)
		}
		if ts := write("after"); ts <= at {
			t.Errorf("%d is written at %d", at, ts)
		}
	})
}

package partition

import (
	"testing"

	"kahuna/internal/op"
)

// The state at the returned index contains all earlier writes. No later write lands at or below the
// closed timestamp, even if it was first given a lower one.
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
		const at = 50 // already allocated by the oracle; this node's next timestamps are older
		index, err := r.CloseAt(t.Context(), at)
		if err != nil || index == 0 || index > r.Machine().Applied() {
			t.Fatalf("closed at %d: %v", index, err)
		}
		if ts := write("after"); ts <= at {
			t.Errorf("%d is written at %d", at, ts)
		}
	})
}

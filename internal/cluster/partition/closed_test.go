package partition

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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
		index, err := r.CloseAt(t.Context(), Confirmer{}, at)
		if err != nil || index == 0 || index > r.Machine().Applied() {
			t.Fatalf("closed at %d: %v", index, err)
		}
		if ts := write("after"); ts <= at {
			t.Errorf("%d is written at %d", at, ts)
		}
	})
}

// closeNow closes a fresh timestamp and records it as of a time.
func (w *rig) closeNow(asOf time.Duration) {
	w.t.Helper()
	at := w.now()
	index, err := w.CloseAt(w.t.Context(), Confirmer{}, at)
	if err == nil {
		err = w.AdvanceClosed(w.t.Context(), at, index, asOf)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *rig) servesLocally(since time.Duration, ops ...op.Op) bool {
	_, ok := w.ReadClosed(since, ops)
	return ok
}

func TestClosedTimestampBoundsStaleness(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		get := getsOf("a")[0]
		if _, known := w.ClosedAsOf(); known || w.servesLocally(0, get) {
			t.Error("the replica serves without a closed timestamp")
		}
		w.closeNow(10)
		w.closeNow(5) // a late response
		if asOf, _ := w.ClosedAsOf(); asOf != 10 || !w.servesLocally(10, get) || w.servesLocally(11, get) {
			t.Errorf("closed as of %d", asOf)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := w.AdvanceClosed(ctx, w.now(), w.machine.Applied()+1, 20); err == nil || w.servesLocally(20, get) {
			t.Errorf("a timestamp counts as closed before its index is applied: %v", err)
		}
		w.closed.Store(&closed{at: w.now(), index: w.machine.Applied() + 1, asOf: 30})
		if w.servesLocally(0, get) {
			t.Error("a state below the closed index is served")
		}
	})
}

// A local read has everything that is applied, and judges expiry at the closed timestamp.
func TestClosedReadNeverGoesBack(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.closeNow(1)
		w.mustWrite(t, &op.Set{Key: []byte("a"), Value: []byte("2"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1}})
		if results, ok := w.ReadClosed(1, getsOf("a")); !ok || string(results[0].Value) != "2" {
			t.Errorf("after a write: %+v, %v", results, ok)
		}
		w.oracle.last.Add(uint64(op.Timestamp(0).Add(2)))
		w.closeNow(2)
		if results, ok := w.ReadClosed(2, getsOf("a")); !ok || results[0].Found {
			t.Errorf("after the expiry: %+v, %v", results, ok)
		}
	})
}

func TestClosedReadsThatGoToTheLeader(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.mustWrite(t, setTo("large", strings.Repeat("x", readBytesMax/8))[0])
		w.leaveIntent("undecided")
		w.closeNow(1)
		if w.servesLocally(1, getsOf("undecided")...) {
			t.Error("a key with an intent is served")
		}
		if !w.servesLocally(1, getsOf("large")...) || w.servesLocally(1, slices.Repeat(getsOf("large"), 9)...) {
			t.Error("only results within readBytesMax are served")
		}
		get := &op.Get{Key: []byte(leftKey)}
		if w.servesLocally(1, &askedOp{get, w.split}) {
			t.Error("a read across a change of the range is served")
		}

		// The wait for a read slot lies between the two checks for a snapshot.
		w.cfg.Limits.Reads = NewReadSlots(1)
		for _, interrupt := range []func(){w.restore, w.machine.InvalidateReads} {
			slot, _ := w.cfg.Limits.Reads.acquire(t.Context())
			served := make(chan bool, 1)
			go func() { served <- w.servesLocally(1, get) }()
			synctest.Wait()
			interrupt()
			slot.release()
			if <-served {
				t.Error("a read across a snapshot is served")
			}
		}
		if w.servesLocally(1, get) {
			t.Error("a read during a snapshot is served")
		}
	})
}

func TestClosedScanNeedsItsTimestampAndItsData(t *testing.T) {
	for name, spoil := range map[string]func(w *rig, at op.Timestamp) op.Timestamp{
		"":                  func(_ *rig, at op.Timestamp) op.Timestamp { return at },
		"a later timestamp": func(_ *rig, at op.Timestamp) op.Timestamp { return at + 1 },
		"a missing entry": func(w *rig, at op.Timestamp) op.Timestamp {
			w.closed.Store(&closed{at: at, index: w.machine.Applied() + 1})
			return at
		},
		"a snapshot": func(w *rig, at op.Timestamp) op.Timestamp {
			w.machine.InvalidateReads()
			return at
		},
		"a merge": func(w *rig, at op.Timestamp) op.Timestamp {
			w.mustWrite(w.t, &op.Freeze{By: 7, Epoch: w.machine.Epoch()})
			return at
		},
		"a split": func(w *rig, at op.Timestamp) op.Timestamp {
			w.split()
			return at
		},
	} {
		withRig(t, func(t *testing.T, w *rig) {
			w.mustWrite(t, setTo("a", "1")[0])
			w.closeNow(UnknownTime)
			if _, known := w.ClosedAsOf(); known || w.servesLocally(0, getsOf("a")...) {
				t.Error("the timestamp of a scan counts as fresh")
			}
			at := spoil(w, w.closed.Load().at)
			res, ok := ScanClosed(t.Context(), at, scanByName(), []Part{{Replica: w.Replica}})
			if ok != (name == "") || ok && len(res.Items) != 1 {
				t.Errorf("with %q, the scan has returned %+v, %v", name, res, ok)
			}
		})
	}
}

// A scan at an old timestamp must not take back what replica reads have seen.
func TestClosedTimestampNeverFalls(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.closeNow(10)
		before := *w.closed.Load()
		if err := w.AdvanceClosed(t.Context(), 1, 0, UnknownTime); err != nil || *w.closed.Load() != before {
			t.Errorf("%+v became %+v: %v", before, *w.closed.Load(), err)
		}
	})
}

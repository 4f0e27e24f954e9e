package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/interest"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

// A call for ends that comes twice takes none the second time, for that answer reaches nobody.
func TestEndsAreNotTakenTwice(t *testing.T) {
	s := newWaitSessions(nil)
	of := s.get("a", 7, true)
	defer s.close()
	ask := func(poll uint64) []byte {
		b := binary.AppendUvarint(binary.AppendUvarint(appendText(nil, "a"), 7), poll)
		answer, err := s.handleEnds(t.Context(), binary.AppendUvarint(b, 1))
		if err != nil {
			t.Fatal(err)
		}
		return answer
	}
	none := []byte{sessionKnown, 0}
	if got := ask(1); !bytes.Equal(got, none) {
		t.Errorf("without ends: %v", got)
	}
	h := &hosted{number: 1, cancel: func() {}}
	of.waits[1] = h
	of.ended(h, op.Result{}, partition.ErrNotLeader)
	if got := ask(1); !bytes.Equal(got, none) || len(of.ends) != 1 {
		t.Errorf("the same call again: %v, and %d ends are left", got, len(of.ends))
	}
}

// Who waits in a session hears at once that it is gone, as when a message that began an older one comes late.
func TestALateBeginningIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		watches, waits := newSessions(interest.NewTable()), newWaitSessions(nil)
		defer watches.close()
		defer waits.close()
		head := func(number uint64) []byte { return binary.AppendUvarint(appendText(nil, "a"), number) }
		type handler func(context.Context, []byte) ([]byte, error)
		for what, s := range map[string]struct {
			begin, wait handler
			none, ask   []byte
		}{
			"changes": {watches.handleWatch, watches.handleChanged, []byte{1, 0}, binary.AppendUvarint(binary.AppendUvarint(head(2), 10_000), 0)},
			"locks":   {waits.handleStand, waits.handleEnds, []byte{1, 0, 0}, binary.AppendUvarint(binary.AppendUvarint(head(2), 1), 5_000)},
		} {
			begin := func(number uint64) {
				if got, err := s.begin(t.Context(), append(head(number), s.none...)); err != nil || got[0] != sessionKnown {
					t.Fatalf("%s: %v, %v", what, got, err)
				}
			}
			begin(2)
			go func() {
				time.Sleep(time.Millisecond)
				begin(1)
			}()
			began := time.Now()
			if got, err := s.wait(t.Context(), s.ask); err != nil || got[0] != sessionUnknown || time.Since(began) > time.Second {
				t.Errorf("%s: %v, %v after %v", what, got, err, time.Since(began))
			}
		}
	})
}

// What nobody waits for any more is taken back also when the other node was just being told of it.
func TestInterestEndsWhileASessionBegins(t *testing.T) {
	beginning := &link{}
	l := &links{watches: map[uint64]*linked{}, byNode: map[string]*link{"b": beginning}}
	l.remove(&linked{id: 7})
	if len(beginning.gone) != 1 {
		t.Error("the other node keeps it for as long as the session lasts")
	}
}

package partition

import (
	"testing"
	"testing/synctest"
	"time"
)

// testGate counts how often a gate reports that it is open.
type testGate struct {
	appendGate
	t      *testing.T
	opened chan struct{}
}

func newTestGate(t *testing.T) *testGate {
	g := &testGate{t: t, opened: make(chan struct{}, 100)}
	g.onOpen = func() { g.opened <- struct{}{} }
	return g
}

// expect checks the state, and that an open gate has reported it since the last call.
func (g *testGate) expect(when string, open bool) {
	g.t.Helper()
	if g.isOpen() != open || open && len(g.opened) == 0 {
		g.t.Errorf("%s: open is %t after %d reports, want %t", when, g.isOpen(), len(g.opened), open)
	}
	for len(g.opened) > 0 {
		<-g.opened
	}
}

func (g *testGate) propose(size int, early bool, spacing time.Duration) []byte {
	entry := make([]byte, size)
	g.drafted(false, size)
	g.expect("with a draft", false)
	g.proposed(entry, early, spacing)
	return entry
}

// An entry of another leader, or an earlier one, does not open the gate. One large entry does not keep it closed.
func TestAppendGateOpensAtTheCommitUnlessItIsEarly(t *testing.T) {
	for _, early := range []bool{false, true} {
		gate := newTestGate(t)
		entry := gate.propose(2*overlapBytesMax, early, 0)
		gate.end([]byte("another"))
		gate.end(nil)
		gate.expect("after another entry's commit", false)
		gate.stored(entry)
		gate.expect("after the local write", early)
		gate.end(entry)
		gate.completed(entry)
		gate.expect("after the commit", true)
	}
}

func TestAppendGateLimitsTheBytesInFlight(t *testing.T) {
	gate := newTestGate(t)
	var entries [][]byte
	for _, size := range []int{1, 1, overlapBytesMax} {
		entries = append(entries, gate.propose(size, true, 0))
		gate.stored(entries[len(entries)-1])
		gate.expect("after the local write", size == 1)
	}
	gate.completed(entries[0])
	gate.expect("with two entries", false)
	gate.completed(entries[1])
	gate.expect("with one entry", true)
}

func TestAppendGateSpacesEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := newTestGate(t)
		gate.stored(gate.propose(1, true, time.Second))
		time.Sleep(time.Second - 1)
		gate.expect("before the spacing has passed", false)
		time.Sleep(2 * time.Nanosecond)
		gate.expect("afterwards", true)
	})
}

// While a distant oracle does not respond, only a bounded number of entries and bytes leave the queue.
func TestAppendGateLimitsTheDrafts(t *testing.T) {
	for bytes, want := range map[int]int{1: draftsMax, overlapBytesMax: 1} {
		gate := newTestGate(t)
		for i := 1; i <= want; i++ {
			gate.drafted(true, bytes)
			gate.expect("after a draft", i < want)
		}
		gate.dropped()
		gate.expect("after a draft has failed", true)
	}
}

func TestAppendGateDrainsReorderedDrafts(t *testing.T) {
	gate := newTestGate(t)
	gate.drafted(true, 1)
	gate.drafted(true, 1)
	gate.reordered()
	gate.dropped()
	gate.expect("with a draft left", false)
	gate.dropped()
	gate.drafted(true, 1)
	gate.expect("with a new draft", true)
}

// A group can lead before Open has stored it. A draft would then find no group.
func TestNoDraftBeforeTheReplicaIsOpen(t *testing.T) {
	var pr proposer
	pr.init(&core{}, nil, nil, nil)
	defer pr.rounds.Close()
	if pr.appending.isOpen() {
		t.Error("the gate of a new proposer is open")
	}
}

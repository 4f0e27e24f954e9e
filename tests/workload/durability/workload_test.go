package durability

import (
	"strings"
	"testing"

	"kahuna/internal/base/testutil/nettest"
	"kahuna/tests/framework/wire"
)

func integer(n int64) *wire.Reply { return &wire.Reply{Kind: ':', Int: n} }

func array(parts ...*wire.Reply) *wire.Reply { return &wire.Reply{Kind: '*', Parts: parts} }

func text(s string) *wire.Reply { return &wire.Reply{Kind: '$', Text: s} }

// Each case ends with a reply that no correct server gives.
func TestInvalidRepliesAreDetected(t *testing.T) {
	for _, c := range []struct {
		name string
		play func(w *Workload, a *client)
	}{
		{"a timestamp twice", func(w *Workload, a *client) {
			first, second := w.timestamp(2), w.timestamp(1)
			w.record(first, integer(10))
			w.record(second, integer(11))
		}},
		{"a timestamp that goes back", func(w *Workload, a *client) {
			w.record(w.timestamp(1), integer(10))
			w.record(w.timestamp(1), integer(9))
		}},
		{"a token below a timestamp", func(w *Workload, a *client) {
			w.record(w.timestamp(1), integer(10))
			w.record(a.locks[0].acquire("o"), integer(9))
		}},
		{"a lock that is held is granted", func(w *Workload, a *client) {
			w.record(a.locks[0].acquire("o"), integer(9))
			w.record(a.locks[0].acquire("p"), integer(10))
		}},
		{"a free lock is not granted", func(w *Workload, a *client) { w.record(a.locks[0].acquire("o"), &wire.Reply{Kind: '_'}) }},
		{"a lock is lost", func(w *Workload, a *client) {
			w.record(a.locks[0].acquire("o"), integer(9))
			w.record(a.locks[0].release("o"), integer(0))
		}},
		{"two hold the hot lock", func(w *Workload, a *client) {
			w.record(w.hot.change(w, "a"), integer(9))
			w.record(w.hot.change(w, "b"), integer(10))
		}},
		{"a sequence repeats", func(w *Workload, a *client) {
			first, second := w.sequences[0].next(w, 2), w.sequences[0].next(w, 1)
			w.record(first, array(integer(1), integer(2), integer(1)))
			w.record(second, array(integer(2), integer(2), integer(1)))
		}},
		{"a sequence goes back", func(w *Workload, a *client) {
			w.record(w.sequences[0].next(w, 1), array(integer(5), integer(5), integer(1)))
			w.record(w.sequences[0].nextIdem(w, "k", 1), array(integer(4), integer(4), integer(1)))
		}},
		{"a counter stands still", func(w *Workload, a *client) {
			w.record(w.counters[0].increment(), integer(1))
			w.record(w.counters[0].increment(), integer(1))
		}},
		{"half a transaction is read", func(w *Workload, a *client) { w.record(a.pairs[0].read(), array(text("x"), text("y"))) }},
		{"an error inside a transaction", func(w *Workload, a *client) {
			w.record(a.pairs[0].write("x"), array(text("OK"), &wire.Reply{Kind: '-', Text: "ERR"}, integer(1)))
		}},
		{"a revision is skipped", func(w *Workload, a *client) {
			g := a.registers[0]
			g.checkRevision(2)
		}},
		{"an error that nobody should get", func(w *Workload, a *client) {
			w.record(a.journal.append(10), &wire.Reply{Kind: '-', Text: "ERR something"})
		}},
		{"a lost connection while the server runs", func(w *Workload, a *client) { a.run(nettest.RefusingAddr(t)) }},
	} {
		w := New("", 1, 1)
		c.play(w, w.clients[0])
		if got := w.Violations(); len(got) != 1 {
			t.Errorf("%s: %d violations: %s", c.name, len(got), strings.Join(got, "; "))
		}
	}
}

// Only an error that guarantees no change counts as a rejection. Replies after Freeze are unknown.
func TestOutcomes(t *testing.T) {
	w := New("", 1, 1)
	a := w.clients[0]
	for _, reply := range []*wire.Reply{text("OK"), {Kind: '-', Text: "TRYAGAIN x"}, {Kind: '-', Text: "UNCERTAIN x"}, nil} {
		w.record(a.journal.append(10), reply)
	}
	w.Freeze()
	w.record(a.journal.append(10), text("OK"))
	if got := w.Counts(); got != (Counts{1, 1, 3}) || len(w.Violations()) > 0 {
		t.Errorf("%v; %v", got, w.Violations())
	}
}

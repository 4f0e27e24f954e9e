package router

import (
	"fmt"
	"testing"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

func atSlot(n uint16) op.Position { return op.Position{Slot: n} }

// An extent corrects the range map only if the map is out of date.
func TestLearnedRanges(t *testing.T) {
	known := placement.Range{ID: 1, Epoch: 1, From: atSlot(10), To: atSlot(50), Replicas: []string{"a"}}
	next := placement.Range{ID: 9, Epoch: 4, From: atSlot(50), To: atSlot(70), Replicas: []string{"a"}}
	last := placement.Range{ID: 8, Epoch: 1, From: atSlot(70), Replicas: []string{"a"}}
	child := func(id uint32, from, to uint16, epoch uint64) fsm.Child {
		return fsm.Child{ID: id, From: atSlot(from), To: atSlot(to), Epoch: epoch}
	}
	for name, test := range map[string]struct {
		said extent
		want string // The ID, start and epoch of each part.
	}{
		"one split":             {extent{1, 2, atSlot(10), atSlot(30), []fsm.Child{child(2, 30, 50, 2)}}, "1 10 2, 2 30 2"},
		"two splits":            {extent{1, 3, atSlot(10), atSlot(20), []fsm.Child{child(2, 30, 50, 2), child(3, 20, 30, 3)}}, "1 10 3, 3 20 3, 2 30 2"},
		"nothing new":           {extent{1, 1, atSlot(10), atSlot(50), nil}, ""},
		"of an earlier epoch":   {extent{1, 1, atSlot(10), atSlot(30), []fsm.Child{child(2, 30, 50, 2)}}, ""},
		"a fence":               {extent{1, 2, atSlot(10), atSlot(50), nil}, ""},
		"a gap":                 {extent{1, 3, atSlot(10), atSlot(20), []fsm.Child{child(2, 30, 50, 2)}}, ""},
		"beyond what was known": {extent{1, 2, atSlot(10), atSlot(30), []fsm.Child{child(2, 30, 60, 2)}}, ""},
		"another beginning":     {extent{1, 2, atSlot(11), atSlot(30), []fsm.Child{child(2, 30, 50, 2)}}, ""},
		"a merge":               {extent{1, 7, atSlot(10), atSlot(70), nil}, "1 10 7"},
		"two merges":            {extent{1, 7, atSlot(10), op.Position{}, nil}, "1 10 7"},
		"a merge of a part":     {extent{1, 7, atSlot(10), atSlot(60), []fsm.Child{child(5, 60, 70, 5)}}, "1 10 7, 5 60 5"},
		"a merge up to nowhere": {extent{1, 7, atSlot(10), atSlot(60), nil}, ""},
		"children of before":    {extent{1, 2, atSlot(10), atSlot(30), []fsm.Child{child(2, 30, 50, 1)}}, ""},
	} {
		got := ""
		parts, replaced := test.said.parts([]placement.Range{known, next, last})
		news := replaced > 0
		for i, p := range parts {
			if i > 0 {
				got += ", "
			}
			got += fmt.Sprint(p.ID, p.From.Slot, p.Epoch)
			if end := i == len(parts)-1; end && fsm.Compare(p.To, []placement.Range{known, next, last}[max(replaced, 1)-1].To) != 0 || !end && p.To.Slot != parts[i+1].From.Slot || len(p.BootstrapPeers) > 0 {
				t.Errorf("%s: %+v", name, parts)
			}
		}
		if want := test.want; news != (want != "") || news && got != want {
			t.Errorf("%s: %q, %v, want %q", name, got, news, want)
		}
		back, err := decodeExtent(test.said.append(nil))
		if err != nil || fmt.Sprint(*back) != fmt.Sprint(test.said) {
			t.Errorf("%s: %+v became %+v, %v", name, test.said, back, err)
		}
	}
}

func TestExtentWithoutNewsIsIgnored(t *testing.T) {
	runScripted(t, twoRanges, func(s *scripted) {
		before := s.Routes()
		s.learn(&extent{id: 9, epoch: 5, to: atSlot(1)})
		s.learn(&extent{id: 1, epoch: 1, to: middle})
		if s.Routes() != before {
			t.Errorf("the ranges have become %+v", s.State().Ranges)
		}
	})
}

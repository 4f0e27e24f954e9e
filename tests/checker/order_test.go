package checker

import (
	"strings"
	"testing"
)

func TestOrder(t *testing.T) {
	valid := func() Pipeline {
		return Pipeline{
			Writes: []PipelinedWrite{{Key: "a", Acked: true, TS: 5}, {Key: "b", Rejected: true}, {Key: "c"}, {Key: "d", Acked: true, TS: 8}},
			Reads:  [][]Presence{{Present, Absent, Absent, Absent}, {Present, Absent, Absent, Present}, {Unread, Absent, Absent, Present}},
		}
	}
	if found := Order(valid()); len(found) > 0 {
		t.Errorf("a valid pipeline: %q", found)
	}
	for want, plant := range map[string]func(*Pipeline){
		"d was written at 4, before a": func(p *Pipeline) { p.Writes[3].TS = 4 },
		"c was written at 3, before a": func(p *Pipeline) { p.Writes[2].TS = 3 },
		"b was rejected":               func(p *Pipeline) { p.Writes[1].TS = 6 },
		"saw d and then missed a":      func(p *Pipeline) { p.Reads[1][0] = Absent },
	} {
		p := valid()
		plant(&p)
		if found := Order(p); len(found) != 1 || !strings.Contains(found[0], want) {
			t.Errorf("got %q, want %q", found, want)
		}
	}
}

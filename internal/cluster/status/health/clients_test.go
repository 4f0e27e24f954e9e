package health

import (
	"fmt"
	"strings"
	"testing"
)

func TestWarningOfTooLittleRoomForClients(t *testing.T) {
	type counts = [3]int64
	equal := counts{100, 100, 100}
	for _, c := range []struct {
		name            string
		clients, limits counts
		down            []string
		want            string
	}{
		{"exact fit", counts{60, 80, 60}, equal, nil, ""},
		{"one too many", counts{60, 81, 60}, equal, nil, "if n2 fails, the other nodes have room for 80 of its 81 "},
		{"different limits", counts{90, 90, 30}, counts{100, 100, 500}, nil, "if n3 fails, the other nodes have room for 20 of its 30 "},
		{"above a lowered limit", counts{50, 40, 10}, counts{100, 1, 60}, nil, ""},
		{"unknown limit", counts{90, 90, 0}, counts{100, 100, 0}, nil, ""},
		{"room of a stopped node", counts{60, 50, 0}, equal, []string{"n3"}, "room for 50 of its 60 "},
		{"unknown limit of a stopped node", counts{60, 50, 0}, counts{100, 100, 0}, []string{"n3"}, "room for 50 of its 60 "},
		{"clients of a stopped node", counts{50, 50, 500}, counts{100, 100, 500}, []string{"n3"}, ""},
		{"one running node", counts{90, 0, 0}, equal, []string{"n2", "n3"}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := healthyView(t, 3)
			v.stop(c.down...)
			before := v.evaluate()
			for i := range c.clients {
				n := v.nodes[fmt.Sprint("n", i+1)]
				n.Clients, n.ClientsMax = c.clients[i], c.limits[i]
			}
			r := v.evaluate()
			if got := strings.Join(r.Warnings, "\n"); !strings.Contains(got, c.want) || c.want == "" && got != "" {
				t.Errorf("the warnings are %q, want %q", got, c.want)
			}
			if r.Verdict != before.Verdict || r.Reason != before.Reason {
				t.Errorf("the verdict changed to %s: %s", r.Verdict, r.Reason)
			}
		})
	}
}

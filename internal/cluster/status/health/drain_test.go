package health

import (
	"fmt"
	"strings"
	"testing"
)

func TestDrainWarning(t *testing.T) {
	const node, zone = "no fault tolerance", "one zone"
	for _, c := range []struct {
		nodes    string // u is up, x down, d draining and r replaced; the first is drained
		zones    string
		replicas int
		want     string
	}{
		{"uuu", "", 3, node},
		{"xuu", "", 3, node},
		{"uuuu", "", 3, ""},
		{"xuuu", "", 3, ""},
		{"uuux", "", 3, node},
		{"uuud", "", 3, node},
		{"uuuu", "", 1, node},
		{"uuuux", "", 3, ""},
		{"uuuuu", "", 5, ""},
		{"uuuux", "", 5, node},
		{"uuuud", "", 5, ""},
		{"uuuur", "", 5, ""},
		{"uuuu", "aabc", 3, ""},
		{"uuuu", "abbc", 3, zone},
	} {
		r := &Report{Partitions: []Partition{{Replicas: make([]string, 5)}, {ID: 1, Replicas: make([]string, c.replicas)}}}
		r.ZoneTolerance.Tolerant = c.zones != ""
		for i, state := range c.nodes {
			n := Node{ID: fmt.Sprint(i), Status: "active", Up: state == 'u' || state == 'd', Replaced: state == 'r'}
			if state == 'd' {
				n.Status = "draining"
			}
			if c.zones != "" {
				n.Zone = c.zones[i : i+1]
			}
			r.Nodes = append(r.Nodes, n)
		}
		got := r.DrainWarning("0")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

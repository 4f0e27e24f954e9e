package cli

import (
	"strings"
	"sync/atomic"
	"testing"
)

func TestSpreadChoosesAnyAddress(t *testing.T) {
	for _, c := range []struct {
		line, variable string
		spreads        bool
	}{
		{"lock x --ttl 9s", "", false}, {"lock x --ttl 9s --spread", "", true}, {"lease --ttl 9s", "1", true}, {"lease --ttl 9s --spread=false", "1", false},
	} {
		var second atomic.Bool
		node := stubNode{reply: "-ERR refused"}
		addrs := node.listen(t, func(bool) {}) + "," + node.listen(t, func(bool) { second.Store(true) })
		for range 40 {
			command([]string{"KAHUNA_ADDR=" + addrs, "KAHUNA_SPREAD=" + c.variable}, strings.Fields(c.line+" -- true")...)
		}
		if second.Load() != c.spreads {
			t.Errorf("%q with KAHUNA_SPREAD=%s used the second address: %v", c.line, c.variable, second.Load())
		}
	}
}

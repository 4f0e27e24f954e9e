package importer

import (
	"fmt"
	"testing"
)

// TestLargeStreamChanges changes a server once, after the first batch of a large stream was written.
// tests/e2e compares all details of copied streams.
func TestLargeStreamChanges(t *testing.T) {
	from, to := startRedis(t), startRedis(t)
	for name, test := range map[string]struct {
		server  redis
		command []string
	}{
		"entry added":         {from, []string{"XADD", "events", "9000-0", "f", "v"}},
		"entry delivered":     {from, []string{"XREADGROUP", "GROUP", "g", "c", "COUNT", "1", "STREAMS", "events", ">"}},
		"entry acknowledged":  {from, []string{"XACK", "events", "g", "1-0"}},
		"group destroyed":     {from, []string{"XGROUP", "DESTROY", "events", "g"}},
		"batch applied twice": {to, []string{"XADD", "events", "2500-0", "f", "v"}},
	} {
		to.must("FLUSHALL")
		from.must("EVAL", `redis.call('del', 'events')
			for i = 1, 4000 do redis.call('xadd', 'events', i .. '-0', 'number', i) end
			redis.call('xgroup', 'create', 'events', 'g', 0)
			redis.call('xreadgroup', 'group', 'g', 'c', 'count', 3000, 'streams', 'events', '>')`, "0")
		changed := false
		r, err := to.importFrom(from, Options{Progress: func(*Report) {
			if !changed {
				test.server.must(test.command...)
				changed = true
			}
		}})
		if err != nil || r.Copied["stream"] != 1 || r.Unstable.Count != 0 || r.Elements != from.must("XLEN", "events").Int {
			t.Errorf("%s: %v, %+v", name, err, r)
		}
		for _, read := range [][]string{{"XRANGE", "events", "-", "+"}, {"XINFO", "GROUPS", "events"}} {
			if got, want := fmt.Sprint(to.must(read...)), fmt.Sprint(from.must(read...)); got != want {
				t.Errorf("%s: %s returns %.300s, want %.300s", name, read[0], got, want)
			}
		}
	}
}

package daemon

import (
	"fmt"
	"math"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/commands"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
)

// allocations returns the allocations of a pipeline, from its parsed arguments to its replies. It
// takes the fewest of many runs, because background work and emptied pools can only add some.
func (c *conversation) allocations(lines ...string) float64 {
	requests := make([]commands.Request, len(lines))
	for i, line := range lines {
		for word := range strings.FieldsSeq(line) {
			requests[i].Args = append(requests[i].Args, []byte(word))
		}
	}
	fewest := math.Inf(1)
	for range 30 {
		fewest = min(fewest, testing.AllocsPerRun(1, func() {
			c.w.Reset()
			c.s.Serve(c.t.Context(), requests, &c.w)
		}))
	}
	if replies := string(c.w.Bytes()); strings.ContainsRune(replies, '-') {
		c.t.Errorf("%s: got %q", lines[0], replies)
	}
	return fewest
}

// instrumented reports whether the build has instrumentation, which changes what the compiler keeps on the stack.
func instrumented() bool {
	info, ok := debug.ReadBuildInfo()
	return testing.CoverMode() != "" || ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

func TestAllocations(t *testing.T) {
	if instrumented() {
		t.Skip("the counts hold only without -race and -cover")
	}
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		h, stop := startHandler(t, n)
		defer stop()
		time.Sleep(5 * time.Second) // The controller enables the fast path of the oracle.
		c := converse(t, h)
		defer c.s.Close()
		c.expect("SET plain value", "OK", "SET session value EX 3600", "OK", "TTL session", ":3600")
		var sets []string
		for i := range 100 {
			sets = append(sets, fmt.Sprintf("SET key:%d value", i))
		}
		for _, tc := range []struct {
			name  string
			lines []string
			most  int // for each command, rounded down
		}{
			{"GET", []string{"GET plain"}, 9},
			{"GET of an expiring key", []string{"GET session"}, 9},
			// A pipeline shares the allocations of a log entry, as concurrent clients do.
			{"pipelined SET", sets, 9},
		} {
			if got := c.allocations(tc.lines...); int(got)/len(tc.lines) > tc.most {
				t.Errorf("%s allocates %.2f times, want at most %d", tc.name, got/float64(len(tc.lines)), tc.most)
			}
		}
	})
}

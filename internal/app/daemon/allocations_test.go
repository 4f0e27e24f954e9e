package daemon

import (
	"bytes"
	"fmt"
	"math"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/commands"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
)

// allocations returns the allocations for each command, from its parsed arguments to its reply, while
// each of some clients sends a pipeline. It takes the fewest of many runs, because background work
// and emptied pools can only add some.
func allocations(t *testing.T, h *commands.Handler, clients int, lines []string) float64 {
	requests := make([]commands.Request, len(lines))
	for i, line := range lines {
		for word := range strings.FieldsSeq(line) {
			requests[i].Args = append(requests[i].Args, []byte(word))
		}
	}
	var running, round sync.WaitGroup
	starts := make([]chan struct{}, clients)
	for i := range starts {
		c := converse(t, h)
		starts[i] = make(chan struct{})
		running.Go(func() {
			defer c.s.Close()
			for range starts[i] {
				c.w.Reset()
				c.s.Serve(t.Context(), requests, &c.w)
				if bytes.ContainsRune(c.w.Bytes(), '-') {
					t.Errorf("%s: got %q", lines[0], c.w.Bytes())
				}
				round.Done()
			}
		})
	}
	fewest := math.Inf(1)
	for range 30 {
		fewest = min(fewest, testing.AllocsPerRun(1, func() {
			round.Add(clients)
			for _, start := range starts {
				start <- struct{}{}
			}
			round.Wait()
		}))
	}
	for _, start := range starts {
		close(start)
	}
	running.Wait()
	return fewest / float64(clients*len(lines))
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
			name    string
			clients int
			lines   []string
			most    int // for each command, rounded down
		}{
			{"GET", 1, []string{"GET plain"}, 5},
			{"GET of an expiring key", 1, []string{"GET session"}, 5},
			// Concurrent clients and pipelines share a log entry, which takes about 55 allocations.
			{"SET", 50, []string{"SET plain value"}, 20},
			{"pipelined SET", 1, sets, 9},
		} {
			got := allocations(t, h, tc.clients, tc.lines)
			t.Logf("%s allocates %.2f times", tc.name, got)
			if int(got) > tc.most {
				t.Errorf("%s allocates more than %d times", tc.name, tc.most)
			}
		}
	})
}

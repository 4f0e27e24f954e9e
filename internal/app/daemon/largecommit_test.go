package daemon

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/raftgroup/simnet"
)

// largeCommits has the beginning and the end of a transaction for each path that a large commit takes.
var largeCommits = map[string][2]string{"BEGIN": {"BEGIN TIMEOUT 300000", "COMMIT"}, "MULTI": {"MULTI", "EXEC"}}

// duringLargeCommit commits 6 MiB on slow links, through a node that leads nothing. It calls meanwhile when the first key has
// its intent, and returns the reply to the commit.
func duringLargeCommit(s *simulated, form [2]string, meanwhile func(coordinator, other int)) string {
	coordinator := 0
	for coordinator == s.AwaitLeader(1) {
		coordinator++
	}
	other := s.AwaitLeader(1)
	c := s.dial(coordinator)
	defer c.Close()
	lines := []string{form[0]}
	for i := range 12 {
		lines = append(lines, fmt.Sprintf("SET k%d %s", i, strings.Repeat("v", 512<<10)))
	}
	c.do(lines...)
	// The latency keeps the commit point from following the last intent between two polls.
	s.Net.SetFaults(simnet.Faults{BytesPerSec: 1 << 20, Latency: 20 * time.Millisecond})
	defer s.Net.SetFaults(simnet.Faults{})
	var running sync.WaitGroup
	defer running.Wait()
	var failure string
	var ended atomic.Bool
	running.Go(func() {
		for s.Nodes[other].Replica(1).Machine().State().Intents == 0 {
			if ended.Load() {
				s.t.Errorf("%s ended with %q before it had an intent", form[1], failure)
				return
			}
			time.Sleep(10 * time.Millisecond)
		}
		meanwhile(coordinator, other)
	})
	failure = firstError(c.try(form[1])[0])
	ended.Store(true)
	return failure
}

const readLargeCommit = "EXISTS k0 k1 k2 k3 k4 k5 k6 k7 k8 k9 k10 k11"

// awaitKeys returns how many keys of the commit exist, once they can be read.
func awaitKeys(s *simulated, node int) string {
	for {
		if reply := s.reply(node, readLargeCommit); len(reply) <= 2 {
			return reply
		}
	}
}

// The readers would abort the commit if its record were not extended.
func TestLargeCommitOutlastsItsFirstDeadline(t *testing.T) {
	longtest.SkipIfShort(t)
	for name, form := range largeCommits {
		simulate(t, configWith(t, "partitions", "2", "memtable-bytes", "32MiB"), 3, func(s *simulated) {
			began := time.Now()
			failure := duringLargeCommit(s, form, func(_, other int) { awaitKeys(s, other) })
			if took := time.Since(began); failure != "" || took < 4*time.Second || awaitKeys(s, 0) != "12" {
				t.Errorf("%s: the commit ended after %v with %q", name, took, failure)
			}
		})
	}
}

func TestLargeCommitOfAFailedNodeBlocksBriefly(t *testing.T) {
	longtest.SkipIfShort(t)
	for name, form := range largeCommits {
		simulate(t, configWith(t, "partitions", "2", "memtable-bytes", "32MiB"), 3, func(s *simulated) {
			duringLargeCommit(s, form, func(coordinator, other int) {
				for i := range 3 {
					s.Net.Cut(s.PeerAddress(coordinator), s.PeerAddress(i))
				}
				s.Net.SetFaults(simnet.Faults{})
				began := time.Now()
				if keys := awaitKeys(s, other); keys != "0" || time.Since(began) > blockedKeysBound {
					t.Errorf("%s: %s keys exist, and were blocked for %v", name, keys, time.Since(began))
				}
			})
		})
	}
}

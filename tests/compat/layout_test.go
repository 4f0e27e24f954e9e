package compat

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/commands/scripttest"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/tests/framework"
)

// TestRandomCommandsWhilePartitionsChange runs the comparisons with Redis through a follower, while
// partitions split and merge.
func TestRandomCommandsWhilePartitionsChange(t *testing.T) {
	redis := scripttest.Redis(t)
	nodes := startCluster(t, 3)
	admin := scripttest.Dial(t, nodes[0].Listen)
	var changing sync.WaitGroup
	var cycles atomic.Int64
	var stop atomic.Bool
	defer changing.Wait()
	defer stop.Store(true)
	changing.Go(func() {
		for r := rand.New(rand.NewPCG(*seed, 2)); !stop.Load() && !t.Failed(); cycles.Add(1) {
			splitAndMerge(t, admin, r)
		}
	})
	r := rand.New(rand.NewPCG(*seed, 3))
	for i := 0; (i < *rounds/10 || cycles.Load() < 3) && !t.Failed(); i++ {
		compareCommands(t, redis, nodes[2].Listen, r, 2+i%2)
		if i%20 == 10 {
			compareCollections(t, redis, nodes[2].Listen, collectionScript(r, 2))
		}
		if i%20 == 5 {
			if difference := compareStreams(t, redis, nodes[2].Listen, (&streamScript{r: r, last: 1}).lines(2), nil); difference != "" {
				t.Error(difference)
			}
		}
	}
	t.Logf("%d cycles of two splits and two merges", cycles.Load())
}

// startCluster starts nodes n0, n1 and so on. The cluster has one partition, which n0 leads.
func startCluster(t *testing.T, n int) (nodes []*framework.Server) {
	for i := range n {
		args := []string{"--node-name", fmt.Sprint("n", i), "--request-timeout-ms", "15000"}
		if i > 0 {
			args = append(args, "--join", nodes[0].Peer)
		}
		s, err := framework.Start(framework.ServerConfig{Binary: kahunaPath, Dir: disktest.Dir(t), Args: args})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Kill)
		nodes = append(nodes, s)
	}
	return nodes
}

// splitAndMerge divides partition 1 in three, with leaders on n0 and n1, and merges it again.
func splitAndMerge(t *testing.T, admin scripttest.Call, r *rand.Rand) {
	upper := operate(t, admin, "PARTITION SPLIT 1 AT ", 8192+r.IntN(7000))
	middle := operate(t, admin, "PARTITION SPLIT 1 AT ", 3301+r.IntN(4000))
	operate(t, admin, "PARTITION LEADER ", upper, " n1")
	operate(t, admin, "PARTITION MERGE 1 ", middle)
	operate(t, admin, "PARTITION MERGE 1 ", upper)
}

// operate repeats an operator's command while the cluster is not ready for it, and returns the reply
// without its type.
func operate(t *testing.T, admin scripttest.Call, parts ...any) string {
	line := fmt.Sprint(parts...)
	for until := time.Now().Add(time.Minute); !t.Failed(); time.Sleep(10 * time.Millisecond) {
		reply, err := admin(strings.Fields(line))
		switch {
		case err == nil && reply[0] != '-':
			return strings.TrimSpace(reply[1:])
		case err != nil || time.Now().After(until):
			t.Errorf("%s: %q, %v", line, reply, err)
		}
	}
	return ""
}

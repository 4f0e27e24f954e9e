package compat

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"kahuna/commands/scripttest"
	"kahuna/internal/base/testutil/longtest"
)

// TestBullMQ runs BullMQ through a follower, and kills the leader of all partitions meanwhile.
func TestBullMQ(t *testing.T) {
	longtest.SkipIfShort(t)
	modules := nodeLibraries(t)
	nodes := startCluster(t, 3)
	admin := scripttest.Dial(t, nodes[2].Listen)
	for !t.Failed() && !strings.Contains(operate(t, admin, "INFO cluster"), "placement:complete") {
		time.Sleep(10 * time.Millisecond)
	}
	partitions := []string{"0", "1"}
	for _, slot := range []int{12288, 8192, 4096} {
		partitions = append(partitions, operate(t, admin, "PARTITION SPLIT 1 AT ", slot))
	}

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "node", "testdata/clients/bullmq.js", nodes[2].Listen)
	cmd.Env, cmd.Stderr = append(os.Environ(), "NODE_PATH="+modules), &stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if line, _ := bufio.NewReader(out).ReadString('\n'); line != "kill\n" {
		cancel()
		t.Fatalf("the program printed %q: %v\n%s", line, cmd.Wait(), &stderr)
	}
	for _, id := range partitions { // The cluster may have balanced the leaders.
		operate(t, admin, "PARTITION LEADER ", id, " n0")
	}
	nodes[0].Kill()
	in.Close()
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, &stderr)
	}
	t.Log(&stderr)
}

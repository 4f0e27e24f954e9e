//go:build linux

package e2e

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
)

// TestLargeRepliesWithinBudget sends pipelines whose replies together are several times the budget
// and reads only one of them. That one must be complete and in order.
func TestLargeRepliesWithinBudget(t *testing.T) {
	longtest.SkipIfQuick(t)
	s := start(t, framework.ServerConfig{Dir: t.TempDir(), Args: []string{"--memory-bytes-max", "268435456", "--partitions", "4"}})
	c := connect(t, s.Listen)
	value := func(i int) string { return strings.Repeat(strconv.Itoa(i%6), 600<<10) }
	for i := range 6 {
		do(t, c, "SET", strconv.Itoa(i), value(i))
	}
	var pipeline [][]string
	for i := range 120 {
		pipeline = append(pipeline, []string{"GET", strconv.Itoa(i % 6)})
	}
	for range 8 {
		if err := connect(t, s.Listen).Send(pipeline...); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Send(pipeline...); err != nil {
		t.Fatal(err)
	}
	for i := range pipeline {
		r, err := c.Receive()
		if err != nil || string(r.Text) != value(i) {
			t.Fatalf("reply %d is not the value of key %d: %v", i, i%6, err)
		}
	}
	mget := append([]string{"MGET"}, slices.Repeat([]string{"0"}, 1000)...)
	if got := do(t, c, mget...).Err(); !strings.HasPrefix(got, "ERR reply too large") {
		t.Errorf("an oversized MGET returned %q", got)
	}
	// The race detector multiplies the memory of a process, so the test reads Go's own figure.
	info := string(do(t, c, "INFO", "memory").Text)
	_, used, _ := strings.Cut(info, "used_memory:")
	used, _, _ = strings.Cut(used, "\r")
	if n, err := strconv.Atoi(used); err != nil || n > 256<<20 || !strings.Contains(info, "maxmemory:268435456") {
		t.Errorf("the node is not within its budget:\n%s", info)
	}
}

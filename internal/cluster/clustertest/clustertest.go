// Package clustertest runs real nodes in tests and checks their stores. It is meant for
// testing/synctest bubbles, where waiting costs no real time.
package clustertest

import (
	"fmt"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/clock/clocktest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/raftgroup"
)

// Epoch is added to the wall clock of a bubble, which starts in 2000, because timestamps start in
// 2025.
const Epoch = 30 * 365 * 24 * time.Hour

// Clock returns a wall clock that starts in 2029 and that a test can move.
func Clock() *clocktest.Skewed {
	c := clocktest.Skew(clock.Real())
	c.Set(Epoch)
	return c
}

// Config returns the configuration of a single node in dir.
func Config(dir string, partitions int) node.Config {
	s := node.DefaultSettings()
	s.DataDir, s.Partitions = dir, partitions
	s.Store.MemTableBytes, s.Log.SegmentBytes, s.DiskReserveBytes = 4<<20, 1<<20, 0
	s.Timing = raftgroup.Timing{HeartbeatTimeout: 200 * time.Millisecond, ElectionTimeout: 200 * time.Millisecond}
	s.Consistency.Interval = 0
	s.Limits.AlwaysSpread = true // Three nodes then use the paths between leaders, as larger clusters do.
	return node.Config{Settings: s, Clock: Clock(), Network: rpctest.Loopback("node:1"), BootID: "boot",
		RandomID: func() string { return fmt.Sprintf("%040x", 1) }, Logger: zerolog.Nop()}
}

// Open opens a node and waits until it is ready. The caller must close it.
func Open(t *testing.T, cfg node.Config) *node.Node {
	t.Helper()
	n, err := node.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	for range 10_000 {
		if err = n.Ready(); err == nil {
			return n
		}
		time.Sleep(5 * time.Millisecond)
	}
	n.Close()
	t.Fatalf("the node did not become ready: %v", err)
	return nil
}

// Close closes a node.
func Close(t *testing.T, n *node.Node) {
	t.Helper()
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}

// AwaitIdle waits until the node has no intents, pessimistic locks or unfinished transaction records,
// and checks that its store is consistent. There must be no concurrent writes.
func AwaitIdle(t *testing.T, n *node.Node) Inspection {
	t.Helper()
	var found Inspection
	var err error
	for range 1000 {
		found, err = Inspect(n)
		if err == nil && found.Intents+found.Pending+found.Committed+found.PessimisticLocks == 0 && len(found.Problems) == 0 {
			return found
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Errorf("the node did not become idle: %+v, %v", found, err)
	return found
}

package raftgroup

import (
	"errors"
	"io"
	"sync/atomic"
	"testing"
)

// Only a blank replica ingests a snapshot, and a failed ingestion is retried.
func TestSnapshotIngestion(t *testing.T) {
	inCluster(t, 3, 1, Timing{TrailingLogs: 1}, func(t *testing.T, c *cluster) {
		var calls atomic.Int64
		tune := func(cfg *GroupConfig) {
			cfg.Ingest = func(stream io.Reader, spool io.Writer) error {
				if calls.Add(1) == 1 {
					return errors.New("before the first byte")
				}
				if _, err := io.Copy(spool, stream); err != nil || calls.Load() == 2 {
					return errors.New("behind the last")
				}
				return nil
			}
		}
		leader, stale := behind(c)
		stale.tune = tune
		stale.start()
		c.caughtUp(leader, stale)
		if stale.machine.restored() != 1 || calls.Load() != 0 {
			t.Fatalf("one with a log has restored %d snapshots and preloaded %d", stale.machine.restored(), calls.Load())
		}
		blank := c.nodes[3]
		blank.stop()
		blank.tune = tune
		blank.start()
		if err := leader.group.AddNonvoter(t.Context(), Peer{ID: blank.id, Addr: blank.id}); err != nil {
			t.Fatal(err)
		}
		c.caughtUp(leader, blank)
		if blank.machine.restored() != 1 || calls.Load() != 3 {
			t.Errorf("a blank one has restored %d snapshots and preloaded %d", blank.machine.restored(), calls.Load())
		}
	})
}

package raftgroup

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The test reads and queues entries as hashicorp/raft does, for a slow state machine.
func TestBacklogOfLargeEntriesIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const entries, batch, entryBytes = 400, 8, 4 << 20
		var b applyBacklog
		var applied atomic.Uint64
		b.read(entries, entryBytes) // Raft reads its last entry when it starts.
		queue := make(chan uint64, 128)
		go func() {
			defer close(queue)
			for index := uint64(1); index <= entries; index++ {
				time.Sleep(time.Millisecond)
				b.read(index, entryBytes)
				if held := index - applied.Load(); held > 2*batch {
					t.Errorf("%d entries are in memory", held)
					return
				}
				if index%batch == 0 {
					queue <- index
				}
			}
		}()
		for last := range queue {
			b.beginBatch()
			time.Sleep(100*time.Millisecond + time.Microsecond)
			applied.Store(last)
			b.endBatch(last)
		}
		if applied.Load() != entries || b.bytes != 0 {
			t.Errorf("%d entries were applied, and %d bytes remain", applied.Load(), b.bytes)
		}
	})
}

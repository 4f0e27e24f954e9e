package raftgroup

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/base/async/notify"
)

// hashicorp/raft reads all committed entries from the log and queues up to 128 batches of them for
// the state machine, whatever their size. A replica that replays or receives large entries faster
// than it applies them would hold gigabytes. applyBacklog slows those reads down: beyond
// backlogBytesMax, each read of another large entry waits for the batch that is being applied.
//
// A read never waits for a batch that has not started, because Raft may be reading the entries of
// that batch. The state machine needs nothing from Raft to finish a batch, so this cannot deadlock.
const (
	// backlogEntryBytesMin is the size from which an entry counts. On a small node, a full queue of
	// smaller ones takes about as much as the limit.
	backlogEntryBytesMin = 16 << 10
	backlogBytesMax      = 16 << 20
	// backlogWaitMax keeps Raft responsive while the state machine waits for disk space.
	backlogWaitMax = 500 * time.Millisecond
)

// applyBacklog tracks the large entries that were read from the log and are not applied yet. The zero
// value is ready to use.
type applyBacklog struct {
	mu sync.Mutex
	// sizes holds the size of each entry by its index, and bytes their sum. They may include entries
	// that Raft has read for another purpose, which only makes reads wait sooner.
	sizes   map[uint64]int
	bytes   int
	applied uint64
	// applying is set while a batch is being applied. done is notified at its end.
	applying bool
	done     notify.Broadcast
}

// read accounts for an entry that was read, and waits if the backlog is too large.
func (b *applyBacklog) read(index uint64, bytes int) {
	if bytes < backlogEntryBytesMin {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if index <= b.applied {
		return
	}
	if b.sizes == nil {
		b.sizes = map[uint64]int{}
	}
	b.bytes += bytes - b.sizes[index]
	b.sizes[index] = bytes
	if b.bytes > backlogBytesMax && b.applying {
		ctx, cancel := context.WithTimeout(context.Background(), backlogWaitMax)
		defer cancel()
		b.done.Wait(ctx, &b.mu)
	}
}

// beginBatch is called before a batch is applied.
func (b *applyBacklog) beginBatch() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.applying = true
}

// endBatch is called after the batch that ends at an index.
func (b *applyBacklog) endBatch(index uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for at, bytes := range b.sizes {
		if at <= index {
			b.bytes -= bytes
			delete(b.sizes, at)
		}
	}
	b.done.Notify()
	b.applying, b.applied = false, index
}

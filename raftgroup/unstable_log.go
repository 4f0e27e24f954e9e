package raftgroup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/async/notify"
)

// unstableLog holds the entries that a leader has appended but not synced yet. Raft sees them as
// part of the log, so followers write concurrently with the leader (Ongaro's thesis, 10.2.1).
// Invariants:
//
//  1. Nothing commits before it is durable on the leader. Raft counts its own log on append, so
//     groupTransport.AppendEntries withholds each acknowledgement until the local log is durable up
//     to it. With two or more voters, every majority includes such an acknowledgement.
//  2. A single voter commits alone, so it waits for the disk. So does every membership change,
//     because it may leave a single voter (Group.asyncAppender).
//  3. Every other write to the group's log, above all of a term or vote, waits until these entries
//     are durable. A former leader therefore never reports entries that are not durable.
//  4. If the disk rejects an entry, the replica disconnects and restarts from its on-disk state, as
//     after a crash. It cannot lead in that term again, so no index gets two entries of one term.
type unstableLog struct {
	mu      sync.Mutex
	entries []*raft.Log      // contiguous, in log order
	calls   int              // appends in flight
	lost    error            // why entries[0] could not be written, or nil
	ended   notify.Broadcast // notified when an append ends
	added   notify.Broadcast // notified by add
}

// add records entries that are about to be appended.
func (t *unstableLog) add(entries []*raft.Log) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lost != nil {
		return t.lost
	}
	t.entries = append(t.entries, entries...)
	t.calls++
	t.added.Notify()
	return nil
}

// nextAdd returns a channel that is closed when entries are added.
func (t *unstableLog) nextAdd() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.added.Next()
}

// end records the result of appending the oldest n entries.
func (t *unstableLog) end(n int, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.lost != nil: // Entries after a lost one are lost too.
	case err != nil:
		t.lost = fmt.Errorf("writing a log entry failed: %w", err)
	default:
		t.entries = slices.Delete(t.entries, 0, n)
	}
	t.calls--
	t.ended.Notify()
}

// undoAdd reverts the latest add.
func (t *unstableLog) undoAdd(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries = t.entries[:len(t.entries)-n]
	t.calls--
}

func (t *unstableLog) find(index uint64) *raft.Log {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.entries) == 0 || index < t.entries[0].Index || index-t.entries[0].Index >= uint64(len(t.entries)) {
		return nil
	}
	return t.entries[index-t.entries[0].Index]
}

// bounds returns zeros if there are no entries.
func (t *unstableLog) bounds() (first, last uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.entries) == 0 {
		return 0, 0
	}
	return t.entries[0].Index, t.entries[len(t.entries)-1].Index
}

// await waits until the log is durable up to index. It fails if an entry up to index is lost or ctx
// ends.
func (t *unstableLog) await(ctx context.Context, index uint64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.entries) > 0 && t.entries[0].Index <= index {
		if err := cmp.Or(t.lost, ctx.Err()); err != nil {
			return err
		}
		t.ended.Wait(ctx, &t.mu)
	}
	return nil
}

// flush waits until all entries appended so far are durable or lost.
func (t *unstableLog) flush() error {
	_, last := t.bounds()
	return t.await(context.Background(), last)
}

// reset waits for all appends in flight and forgets lost entries. It must not run concurrently with
// add.
func (t *unstableLog) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.calls > 0 {
		t.ended.Wait(context.Background(), &t.mu)
	}
	t.entries, t.lost = nil, nil
}

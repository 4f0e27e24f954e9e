package raftgroup

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// unstableLog is what a leader has appended to its log and not yet synced. Raft and its followers see it as if it were in the log, so that the
// followers write while the leader does (Diego Ongaro's thesis, 10.2.1). What holds:
//
//  1. Raft counts its own log up to the last entry as soon as it was appended. So that nothing is committed before the leader's own log has
//     it durably, a follower's acknowledgement reaches Raft only when the leader's log is durable up to what is acknowledged
//     (groupTransport.AppendEntries). The commit index is never above what a majority has; a majority of two voters or more has one
//     in it beside the leader.
//  2. A single voter commits by itself, so it waits for the disk; so does everybody for an entry that changes the members, for
//     with it somebody may become the only voter (parallel).
//  3. Every other write to the group's log, above all that of a term or a vote, waits until the tail is durable. So a replica that has left the
//     term in which it led says nothing of its log, as a candidate or as a follower, that is not durable.
//  4. When the disk refuses what is in the tail, the replica says nothing to anybody any more (sever) and starts anew from what is on
//     disk, as if its process had ended. It can't lead in that term again, so no index gets two entries of one term.
type unstableLog struct {
	mu      sync.Mutex
	entries []*raft.Log   // in log order, without gaps
	calls   int           // to the log that have not ended
	lost    error         // why the log has not taken the first of entries; nil: none is lost
	changed chan struct{} // closed when a call ends; nil while nobody waits
}

// add notes entries that are about to be appended.
func (t *unstableLog) add(entries []*raft.Log) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lost != nil {
		return t.lost
	}
	t.entries = append(t.entries, entries...)
	t.calls++
	return nil
}

// end notes the end of the call for the oldest n entries.
func (t *unstableLog) end(n int, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.lost != nil: // what follows a lost entry is lost
	case err != nil:
		t.lost = fmt.Errorf("writing a log entry failed: %w", err)
	default:
		t.entries = slices.Delete(t.entries, 0, n)
	}
	t.calls--
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}

// undoAdd undoes the latest add.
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

// bounds are 0, 0 when there is nothing.
func (t *unstableLog) bounds() (first, last uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.entries) == 0 {
		return 0, 0
	}
	return t.entries[0].Index, t.entries[len(t.entries)-1].Index
}

// await waits until the log is durable up to an index. An error says that it won't be, or that ctx ended.
func (t *unstableLog) await(ctx context.Context, index uint64) error {
	return t.wait(ctx, func() (bool, error) {
		return len(t.entries) == 0 || t.entries[0].Index > index || t.lost != nil, t.lostAt(index)
	})
}

// lostAt is why an entry is not in the log; nil: it is, or it is on its way. t.mu is held.
func (t *unstableLog) lostAt(index uint64) error {
	if t.lost != nil && len(t.entries) > 0 && t.entries[0].Index <= index {
		return t.lost
	}
	return nil
}

// flush waits until what was appended before is durable, or lost.
func (t *unstableLog) flush() error {
	_, last := t.bounds()
	return t.await(context.Background(), last)
}

// reset waits until every call to the log has ended, and forgets what is lost. Nobody may append meanwhile.
func (t *unstableLog) reset() {
	_ = t.wait(context.Background(), func() (bool, error) { return t.calls == 0, nil })
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries, t.lost = nil, nil
}

// wait waits until something is over, which is asked with the lock held, and returns its error.
func (t *unstableLog) wait(ctx context.Context, over func() (bool, error)) error {
	for {
		t.mu.Lock()
		done, err := over()
		if !done && t.changed == nil {
			t.changed = make(chan struct{})
		}
		changed := t.changed
		t.mu.Unlock()
		if done {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

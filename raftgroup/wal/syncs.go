package wal

import (
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/histogram"
)

// SyncProgress describes the syncs that make batches durable.
type SyncProgress struct {
	// Count is the number of syncs that have ended since Open, and Total is the sum of their durations.
	Count uint64
	Total time.Duration
	// Last is the duration of the last sync that has ended. Running is the age of the sync in progress, or 0.
	Last, Running time.Duration
}

// syncTimer times the writer's syncs. It is safe for concurrent use.
type syncTimer struct {
	durations histogram.Durations
	shortest  clock.Shortest

	mu    sync.Mutex
	ended SyncProgress
	began time.Time // zero unless a sync is in progress
}

func (t *syncTimer) begin() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.began = time.Now()
}

func (t *syncTimer) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	took := time.Since(t.began)
	t.shortest.Observe(t.began, took)
	t.began = time.Time{}
	t.ended.Count++
	t.ended.Total += took
	t.ended.Last = took
	t.durations.Observe(took)
}

// SyncTimes returns the durations of the syncs that made batches durable.
func (l *Log) SyncTimes() *histogram.Durations { return &l.syncs.durations }

// ShortestSync returns the duration of the shortest recent sync.
func (l *Log) ShortestSync() time.Duration { return l.syncs.shortest.Get() }

// Latest returns the duration of the last sync, or of the running one if that has already taken longer.
func (p SyncProgress) Latest() time.Duration { return max(p.Last, p.Running) }

// SyncProgress returns the current progress. It does not wait for the disk.
func (l *Log) SyncProgress() SyncProgress {
	l.syncs.mu.Lock()
	defer l.syncs.mu.Unlock()
	progress := l.syncs.ended
	if !l.syncs.began.IsZero() {
		progress.Running = time.Since(l.syncs.began)
	}
	return progress
}

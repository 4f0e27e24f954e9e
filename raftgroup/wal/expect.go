package wal

import (
	"time"

	"kahuna/internal/base/round"
)

// Expect announces a call of each of some groups, so that these calls share a sync. The writer waits for them for at
// most round.Gathering. It ignores the announcement if it already has a reason to wait or a batch to write, so that
// successive announcements cannot postpone a call.
func (l *Log) Expect(groups []uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.expected) > 0 || l.hasBatch() {
		return
	}
	for _, id := range groups {
		l.expected[id] = true
	}
	if l.gathering == nil {
		l.gathering = time.AfterFunc(round.Gathering, l.stopExpecting)
	}
	l.gathering.Reset(round.Gathering)
}

// arrived wakes the writer for a group's call, unless other calls are expected. It requires l.mu.
func (l *Log) arrived(group uint32) {
	if l.expected[group] && len(l.expected) == 1 {
		l.gathering.Stop()
	}
	delete(l.expected, group)
	if len(l.expected) == 0 {
		l.work.Signal()
	}
}

func (l *Log) stopExpecting() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.expected)
	l.work.Signal()
}

// hasBatch requires l.mu.
func (l *Log) hasBatch() bool { return len(l.queue) > 0 && len(l.queue[0].ops) > 0 }

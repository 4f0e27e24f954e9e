package stats

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// Limits of the command line in an entry, as in Redis.
const (
	maxSlowArgs     = 32
	maxSlowArgBytes = 128
)

// SlowLog records slow commands. Pipelined commands that ran in one batch share one entry, under
// the first command. It is safe for concurrent use.
type SlowLog struct {
	Threshold atomic.Int64 // in microseconds; a negative value disables the log
	maxLen    atomic.Int64

	mu      sync.Mutex // guards the fields below
	entries []SlowEntry
	next    int64
}

// SlowEntry is an entry of the slow log.
type SlowEntry struct {
	ID         int64
	At         time.Time
	Took       time.Duration
	Args       [][]byte
	Addr       string
	ClientName string
}

// MaxSlowLogLen is the upper bound of the setting slowlog-max-len.
const MaxSlowLogLen = 100_000

// IsSlow reports whether a command that lasted took belongs in the log.
func (l *SlowLog) IsSlow(took time.Duration) bool {
	threshold := l.Threshold.Load()
	return threshold >= 0 && took.Microseconds() >= threshold
}

// Add assigns e an ID and appends it with a redacted and truncated copy of e.Args. others is the
// number of further commands that ran in the same batch.
func (l *SlowLog) Add(e SlowEntry, others int) {
	e.Args = truncateArgs(redact(e.Args), others)
	l.mu.Lock()
	defer l.mu.Unlock()
	e.ID = l.next
	l.next++
	l.entries = append(l.entries, e)
	l.trim()
}

// trim drops the oldest entries. l.mu must be held. It reslices instead of copying, because a copy
// per command would be expensive when every command is slow.
func (l *SlowLog) trim() {
	if over := len(l.entries) - int(l.maxLen.Load()); over > 0 {
		clear(l.entries[:over]) // let the garbage collector free their arguments
		l.entries = l.entries[over:]
	}
}

// truncateArgs returns a copy of args, shortened as in Redis.
func truncateArgs(args [][]byte, others int) (kept [][]byte) {
	for i, a := range args {
		if i == maxSlowArgs-1 && len(args) > maxSlowArgs {
			kept = append(kept, fmt.Appendf(nil, "... (%d more arguments)", len(args)-i))
			break
		}
		if len(a) > maxSlowArgBytes {
			a = fmt.Appendf(a[:maxSlowArgBytes:maxSlowArgBytes], "... (%d more bytes)", len(a)-maxSlowArgBytes)
		}
		kept = append(kept, append([]byte(nil), a...))
	}
	if others > 0 {
		kept = append(kept, fmt.Appendf(nil, "... (%d more commands of the pipeline)", others))
	}
	return kept
}

// SetMaxLen sets the number of entries that the log keeps.
func (l *SlowLog) SetMaxLen(maxLen int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.maxLen.Store(maxLen)
	l.trim()
}

// MaxLen returns the number of entries that the log keeps.
func (l *SlowLog) MaxLen() int64 { return l.maxLen.Load() }

// Len returns the number of entries.
func (l *SlowLog) Len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries)
}

// Reset drops all entries.
func (l *SlowLog) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
}

// Newest returns up to n entries, newest first.
func (l *SlowLog) Newest(n int) []SlowEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := make([]SlowEntry, 0, min(n, len(l.entries)))
	for i := len(l.entries) - 1; i >= 0 && len(all) < n; i-- {
		all = append(all, l.entries[i])
	}
	return all
}

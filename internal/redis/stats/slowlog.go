package stats

import (
	"fmt"
	"sync/atomic"
	"time"

	"kahuna/internal/base/recent"
	"kahuna/internal/redis/acl"
)

// Limits of the command line in an entry, as in Redis.
const (
	maxSlowArgs     = 32
	maxSlowArgBytes = 128
)

// SlowLog records slow commands. Pipelined commands that ran in one batch share one entry, under
// the first command. It is safe for concurrent use.
type SlowLog struct {
	recent.Log[SlowEntry]
	Threshold atomic.Int64 // in microseconds; a negative value disables the log
	next      int64        // the next ID; used only within Update
}

// SlowEntry is an entry of the slow log.
type SlowEntry struct {
	ID         int64
	At         time.Time
	Took       time.Duration
	Args       [][]byte
	Addr       string
	ClientName string
	User       *acl.Entry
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
	l.Update(func(entries []SlowEntry) []SlowEntry {
		e.ID = l.next
		l.next++
		return append(entries, e)
	})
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

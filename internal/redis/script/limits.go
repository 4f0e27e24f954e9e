package script

import (
	"errors"
	"fmt"
	"time"
)

// Limits bounds the resources of scripts. A zero field selects the default.
type Limits struct {
	ScriptBytes int           // source size of one script
	Steps       int64         // instructions and equivalent work per run
	Time        time.Duration // duration of one run
	MemoryBytes int64         // allocations per run, including garbage
	TotalBytes  int64         // allocations of all running scripts
	ReplyBytes  int           // size of one script's reply
}

var defaultLimits = Limits{
	ScriptBytes: 1 << 20,
	Steps:       50_000_000,
	Time:        time.Second,
	MemoryBytes: 64 << 20,
	TotalBytes:  512 << 20,
	ReplyBytes:  64 << 20,
}

func (l Limits) withDefaults() Limits {
	d := defaultLimits
	if l.ScriptBytes > 0 {
		d.ScriptBytes = l.ScriptBytes
	}
	if l.Steps > 0 {
		d.Steps = l.Steps
	}
	if l.Time > 0 {
		d.Time = l.Time
	}
	if l.MemoryBytes > 0 {
		d.MemoryBytes = l.MemoryBytes
	}
	if l.TotalBytes > 0 {
		d.TotalBytes = l.TotalBytes
	}
	if l.ReplyBytes > 0 {
		d.ReplyBytes = l.ReplyBytes
	}
	return d
}

// ErrLimit is wrapped by the error of a run that exceeded a limit or was killed. That error's text
// is suitable for the client.
var ErrLimit = errors.New("script stopped")

func limitError(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrLimit, fmt.Sprintf(format, args...))
}

package script

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// Limits bounds the resources of scripts. A zero field selects the default.
type Limits struct {
	ScriptBytes int           // source size of one script
	Steps       int64         // Lua operations and equivalent work per run
	Time        time.Duration // duration of one run, without its commands and its waits for the CPU
	MemoryBytes int64         // Lua values that one run holds at a time
	TotalBytes  int64         // the same for all running scripts
	ReplyBytes  int           // size of one script's reply
}

// DefaultLimits returns the limits that the zero Limits stands for.
func DefaultLimits() Limits { return Limits{}.withDefaults() }

func (l Limits) withDefaults() Limits {
	return Limits{
		ScriptBytes: cmp.Or(max(l.ScriptBytes, 0), 512<<10),
		Steps:       cmp.Or(max(l.Steps, 0), 50_000_000),
		Time:        cmp.Or(max(l.Time, 0), time.Second),
		MemoryBytes: cmp.Or(max(l.MemoryBytes, 0), 64<<20),
		TotalBytes:  cmp.Or(max(l.TotalBytes, 0), 512<<20),
		ReplyBytes:  cmp.Or(max(l.ReplyBytes, 0), 64<<20),
	}
}

// ErrLimit is wrapped by the error of a run that exceeded a limit, would have rounded an integer, or
// was killed. That error's text is suitable for the client.
var ErrLimit = errors.New("script stopped")

func limitError(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrLimit, fmt.Sprintf(format, args...))
}

package badgerx

import (
	"errors"
	"fmt"
	"strings"
)

// DamagedError reports that a file's content differs from what was written.
type DamagedError struct {
	File   string // base name; empty if unknown
	Offset int64  // position in File, if known
	Reason string
}

func (e *DamagedError) Error() string {
	if e.File == "" {
		return "storage: damaged: " + e.Reason
	}
	return fmt.Sprintf("storage: damaged: %s at byte %d: %s", e.File, e.Offset, e.Reason)
}

// PanicError converts a recovered panic, which is how Badger reacts to some damage, to an error.
func PanicError(file string, r any) *DamagedError {
	text := strings.TrimSpace(fmt.Sprint(r))
	if i := strings.IndexByte(text, '\n'); i > 0 {
		text = text[:i]
	}
	return &DamagedError{File: file, Reason: "Badger cannot read the data (" + text + ")"}
}

// Logger is a badger.Logger that separates failed background work from warnings. Badger reports
// such failures only to its logger. It calls Errorf for failed I/O alone (DB.doWrites,
// flushMemtable, memTable.OnClose, subcompactions). It logs a failed compaction as a warning, which
// Logger recognises by its text.
type Logger struct {
	OnFailure func(error)
	OnWarning func(string)
}

// Errorf reports a failure.
func (l Logger) Errorf(format string, args ...any) {
	l.OnFailure(fmt.Errorf("badger: "+strings.TrimSpace(format), args...))
}

// Warningf reports a failed compaction as a failure, and anything else as a warning.
func (l Logger) Warningf(format string, args ...any) {
	text := "badger: " + strings.TrimSpace(fmt.Sprintf(format, args...))
	if strings.Contains(format, "doCompact") || strings.Contains(format, "Compact FAILED") {
		l.OnFailure(errors.New(text))
		return
	}
	l.OnWarning(text)
}

// Infof discards the message.
func (Logger) Infof(string, ...any) {}

// Debugf discards the message.
func (Logger) Debugf(string, ...any) {}

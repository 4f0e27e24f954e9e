package badgerx

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"syscall"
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
func PanicError(file string, r any) error {
	text := strings.TrimSpace(fmt.Sprint(r))
	if i := strings.IndexByte(text, '\n'); i > 0 {
		text = text[:i]
	}
	return readError(file, errors.New("Badger cannot read the data ("+text+")"))
}

// systemErrors are the errors of system calls that say nothing about the content of a file.
var systemErrors = []syscall.Errno{
	syscall.EACCES, syscall.EPERM, syscall.EROFS, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EAGAIN,
	syscall.EINTR, syscall.ENOSPC, syscall.EDQUOT, syscall.EIO, syscall.ESTALE, syscall.ENODEV, syscall.ETIMEDOUT,
	syscall.ENOTCONN,
}

// readError returns a *DamagedError for a file that could not be read, unless the operating system
// is the cause. It compares texts because Badger does not wrap errors.
func readError(file string, err error) error {
	for _, errno := range systemErrors {
		if strings.Contains(err.Error(), errno.Error()) {
			return fmt.Errorf("storage: cannot read %s: %w (%v)", cmp.Or(file, "the store"), errno, err)
		}
	}
	return &DamagedError{File: file, Reason: err.Error()}
}

// Logger is a badger.Logger that separates failed background work from warnings. Badger reports
// such failures only to its logger. It calls Errorf for failed I/O alone (DB.doWrites,
// flushMemtable, memTable.OnClose, subcompactions). It logs a failed compaction as a warning, which
// Logger recognises by its text.
type Logger struct {
	OnFailure func(error)
	OnWarning func(string)
	// BeforeTable is called before a compaction creates a table, with the ID of its worker. The
	// compaction holds no lock and waits for the call. OnCompacted is called when the compaction
	// has removed its input. Both may be nil.
	BeforeTable func(worker int)
	OnCompacted func(worker int)
}

// Errorf reports a failure.
func (l Logger) Errorf(format string, args ...any) {
	l.OnFailure(fmt.Errorf("badger: "+strings.TrimSpace(format), args...))
}

// Warningf reports a failed compaction as a failure, and anything else as a warning.
func (l Logger) Warningf(format string, args ...any) {
	text := "badger: " + strings.TrimSpace(fmt.Sprintf(format, args...))
	if strings.Contains(text, "Unable to fill tables") || strings.Contains(text, "non-empty level") {
		return // The compaction lost a race with another one before it began, and is picked again.
	}
	if strings.Contains(format, "doCompact") || strings.Contains(format, "Compact FAILED") {
		l.OnFailure(errors.New(text))
		return
	}
	l.OnWarning(text)
}

// Infof discards the message.
func (Logger) Infof(string, ...any) {}

// Debugf reports the progress of compactions and discards all other messages.
func (l Logger) Debugf(format string, args ...any) {
	var report func(int)
	switch {
	case strings.HasPrefix(format, "[%d] LOG Compact. Added"):
		report = l.BeforeTable
	case strings.HasPrefix(format, "[Compactor: %d] Compaction for level: %d DONE"):
		report = l.OnCompacted
	}
	if report != nil {
		worker, _ := args[0].(int)
		report(worker)
	}
}

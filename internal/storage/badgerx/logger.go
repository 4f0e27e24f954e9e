package badgerx

import (
	"errors"
	"fmt"
	"strings"

	badger "github.com/dgraph-io/badger/v4"
)

// ErrManifest reports a failed write or sync of MANIFEST. The file may then end with a partial
// record, or with one that Badger has rolled back (see FindAborted). No record may follow it, so the
// caller must not close Badger, which would flush a memtable.
var ErrManifest = errors.New("cannot update MANIFEST")

// Logger is a badger.Logger that separates failed background work from warnings. Badger reports
// such failures only to its logger. It calls Errorf for failed I/O alone (DB.doWrites,
// flushMemtable, memTable.OnClose, subcompactions). It logs a failed compaction as a warning, which
// Logger recognises by its text. Logger also enables the check in outputcheck.go.
type Logger struct {
	OnFailure func(error)
	OnWarning func(string)
	// BeforeTable is called before a compaction creates a table, with the ID of its worker. The
	// compaction holds no lock and waits for the call. OnCompacted is called when the compaction
	// has removed its input. Both may be nil.
	BeforeTable func(worker int)
	OnCompacted func(worker int)
	// BeforeCommit is called before a compaction records its result in MANIFEST, with its input
	// tables. If it returns an error, the compaction fails and keeps its input. It may be nil.
	BeforeCommit func(input []uint64) error
}

// Errorf reports a failure. It never returns to a flush that failed with ErrManifest, because
// Badger would retry the flush and then delete the memtable's log, which recovery needs.
func (l Logger) Errorf(format string, args ...any) {
	err := failure(format, args)
	l.OnFailure(err)
	if errors.Is(err, ErrManifest) && strings.HasPrefix(format, "error flushing memtable") {
		select {}
	}
}

// Warningf reports a failed compaction as a failure, and anything else as a warning.
func (l Logger) Warningf(format string, args ...any) {
	text := message(format, args)
	switch {
	case strings.Contains(text, "Unable to fill tables"), strings.Contains(text, "non-empty level"):
		// The compaction lost a race with another one before it began, and is picked again.
	case strings.Contains(format, "doCompact"), strings.Contains(format, "Compact FAILED"), strings.Contains(format, "compact def"):
		outputs.take() // The compaction may have failed before it encoded its record.
		l.OnFailure(failure(format, args))
	default:
		l.OnWarning(text)
	}
}

// Infof discards the message.
func (Logger) Infof(string, ...any) {}

// Debugf reports the progress of compactions and discards all other messages.
func (l Logger) Debugf(format string, args ...any) {
	switch {
	case strings.HasPrefix(format, "[%d] LOG Compact. Added"):
		kept := args[1].(uint64)
		outputs.add(l, int(min(kept, 1))) // Badger does not create an empty table.
		if l.BeforeTable != nil {
			l.BeforeTable(args[0].(int))
		}
	case strings.HasPrefix(format, "Discard stats"): // Every subcompaction ends with this message.
		outputs.add(l, 0)
	case strings.HasPrefix(format, "[Compactor: %d] Compaction for level: %d DONE"):
		if l.OnCompacted != nil {
			l.OnCompacted(args[0].(int))
		}
	}
}

func message(format string, args []any) string {
	return "badger: " + strings.TrimSpace(fmt.Sprintf(format, args...))
}

// failure converts a log message to an error.
func failure(format string, args []any) error {
	text, _, _ := strings.Cut(message(format, args), ": {compactorId") // A dump of Badger's state follows.
	if strings.Contains(text, "/"+badger.ManifestFilename) {
		return fmt.Errorf("%w: %s", ErrManifest, text)
	}
	return errors.New(text)
}

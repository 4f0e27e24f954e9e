package storage

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"kahuna/internal/storage/badgerx"
)

// fatalState holds the first fatal error of a store.
type fatalState struct {
	first        atomic.Pointer[FatalError]
	once         sync.Once
	raised       chan struct{} // closed at the first fatal error
	armed        atomic.Bool   // false while Badger opens, when Open returns the error instead of reporting it
	log          zerolog.Logger
	notify       func(error)
	recordDamage func(*DamagedError) // records damage on disk for the next Open
}

// raise records err if it is the first fatal error, and returns the first one.
func (f *fatalState) raise(err error) error {
	f.once.Do(func() {
		f.first.Store(&FatalError{Cause: err})
		armed := f.armed.Load()
		if armed {
			f.log.Error().Err(err).Msg("fatal storage error; stopping the store")
		}
		if damage, ok := errors.AsType[*DamagedError](err); ok {
			f.recordDamage(damage)
		}
		close(f.raised)
		if armed && f.notify != nil {
			f.notify(err)
		}
	})
	return f.first.Load()
}

// halt is like raise for a stop that is no failure. It reports nothing.
func (f *fatalState) halt(err error) error {
	f.once.Do(func() {
		f.first.Store(&FatalError{Cause: err})
		close(f.raised)
	})
	return f.first.Load()
}

// check returns the fatal error, or nil.
func (f *fatalState) check() error {
	if e := f.first.Load(); e != nil {
		return e
	}
	return nil
}

// badgerLogger returns a logger that makes failures of Badger's background work fatal.
func (e *engine) badgerLogger() badgerx.Logger {
	return badgerx.Logger{
		OnFailure:    func(err error) { _ = e.fatal.raise(err) },
		OnWarning:    func(text string) { e.fatal.log.Warn().Msg(text) },
		BeforeCommit: e.mayCommitCompaction,
	}
}

// mayCommitCompaction returns an error if a compaction must keep its input: the store has failed,
// or the input is damaged. Badger skips the rest of a table at a block that it cannot read.
func (e *engine) mayCommitCompaction(input []uint64) error {
	if err := e.fatal.check(); err != nil && !errors.Is(err, ErrNoSpace) { // A halt is no failure.
		return err
	}
	if _, err := badgerx.VerifyTables(e.dir, input); err != nil {
		return e.fatal.raise(err)
	}
	return e.checkChecksums()
}

package storage

import (
	"kahuna/internal/storage/badgerx"
)

import (
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"
)

// fatalState holds the first fatal error of a store.
type fatalState struct {
	first  atomic.Pointer[FatalError]
	once   sync.Once
	raised chan struct{} // closed at the first fatal error
	armed  atomic.Bool   // false while Badger opens, when Open returns the errors
	log    zerolog.Logger
	notify func(error)
	mark   func(*DamagedError) // records damage on disk for the next Open
}

// raise records err if it is the first fatal error, and returns the first one.
func (f *fatalState) raise(err error) error {
	f.once.Do(func() {
		f.first.Store(&FatalError{Cause: err})
		f.log.Error().Err(err).Msg("fatal storage error; stopping the store")
		if damage, ok := err.(*DamagedError); ok && f.mark != nil {
			f.mark(damage)
		}
		close(f.raised)
		if f.notify != nil {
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

func (f *fatalState) background(err error) {
	if f.armed.Load() {
		_ = f.raise(err)
	}
}

// badgerLogger returns a logger that makes failures of Badger's background work fatal.
func (f *fatalState) badgerLogger() badgerx.Logger {
	return badgerx.Logger{OnFailure: f.background, OnWarning: func(text string) { f.log.Warn().Msg(text) }}
}

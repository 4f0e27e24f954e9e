package storage

import (
	"errors"
	"fmt"

	"kahuna/internal/storage/badgerx"
)

var (
	// ErrClosed is returned by calls after Close.
	ErrClosed = errors.New("storage: the store is closed")
	// ErrTooBig is returned for a batch that does not fit in one transaction. Nothing was written,
	// and the error is not fatal.
	ErrTooBig = errors.New("storage: the batch exceeds the size of one transaction")
	// ErrBadEntry is returned for a batch with an empty key, a key longer than KeyBytesMax, a
	// value above the size limit, or a chunk that has the form of a history.Pointer. Nothing was written, and the error is not fatal.
	ErrBadEntry = errors.New("storage: a key is empty or out of order, or a key or value is too long")
	// ErrNoSpace is returned if the disk is too full: by Open, by CheckSpace, and by all calls after
	// StopWaiting has ended a wait for space.
	ErrNoSpace = errors.New("storage: not enough disk space")
	// ErrInUse is returned by Open if another process has the store open.
	ErrInUse = errors.New("storage: another process is using the directory")
)

// ErrNewerFormat is returned by Open for a store that a later version wrote. The store is not
// modified.
type ErrNewerFormat struct {
	Found int
	Known int
}

func (e ErrNewerFormat) Error() string {
	return fmt.Sprintf("storage: the store has format %d, but this version supports formats up to %d; run a newer version", e.Found, e.Known)
}

// FatalError is returned by every call after the first disk or checksum error. The caller must
// close the store.
type FatalError struct{ Cause error }

func (e *FatalError) Error() string {
	return "storage: stopped after a fatal error: " + e.Cause.Error()
}

func (e *FatalError) Unwrap() error { return e.Cause }

// DamagedError reports that the data on disk differs from what was written. The store is not opened
// or not used any further, and nothing is repaired: the node must be rebuilt from other replicas.
type DamagedError = badgerx.DamagedError

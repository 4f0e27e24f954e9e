// Package exit defines the exit codes of the kahuna program and attaches them to errors.
package exit

import (
	"errors"
	"fmt"
)

// Exit codes follow sysexits.h where it has a matching one. Scripts depend on them.
const (
	Fatal        = 1   // server: stopped by a fatal error
	No           = 1   // kv, seq: the key or sequence does not exist, or a condition failed
	Degraded     = 1   // status: the cluster serves everything, with less redundancy than configured
	Down         = 2   // status: some reads or writes fail, or no server responds
	Usage        = 64  // the command line is invalid
	Refused      = 65  // the server rejected the request
	Unavailable  = 69  // no server or no quorum is reachable; nothing was changed
	Uncertain    = 74  // kv, seq: the request may or may not have taken effect
	Lost         = 74  // lock, lease: it was lost and the command was stopped
	Busy         = 75  // lock: held by another owner; server: data directory or port in use
	NoPermission = 77  // wrong password, or the user lacks the permission
	Config       = 78  // invalid setting, or the node was removed; a restart does not help
	CannotRun    = 126 // lock, lease: the command cannot be executed
	NotFound     = 127 // lock, lease: the command does not exist
)

type codedError struct {
	code int
	err  error
}

func (e *codedError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func (e *codedError) Unwrap() error { return e.err }

// With returns an error that ends the program with code. If err is nil, the program prints no
// message.
func With(code int, err error) error { return &codedError{code, err} }

// Silent reports whether err carries only an exit code and no message.
func Silent(err error) bool {
	e, ok := errors.AsType[*codedError](err)
	return ok && e.err == nil
}

// Code returns the exit code for err: 0 for nil, and Fatal if err has no code attached.
func Code(err error) int {
	if err == nil {
		return 0
	}
	if e, ok := errors.AsType[*codedError](err); ok {
		return e.code
	}
	return Fatal
}

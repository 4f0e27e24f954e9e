// Package invariants turns on assertions in test binaries and in the servers that tests build.
//
// Callers guard every assertion with "if invariants.Enabled", so that other binaries evaluate nothing.
// An assertion has no side effects and does not read the store. It detects bugs, and never replaces the
// validation of input or of stored data.
package invariants

import (
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"testing"
)

// LinkerFlag, as part of -ldflags, enables the assertions in a binary that is not a test. A build tag
// would make the test suite compile most packages twice.
const LinkerFlag = "-X kahuna/internal/base/invariants.linked=on"

// linked is set by LinkerFlag.
var linked string

// Enabled reports whether assertions run. It must not be changed.
var Enabled = testing.Testing() || linked == "on"

// catching is set while Catch runs.
var catching atomic.Bool

// violation is the value of the panic that Catch recovers.
type violation string

// Failf ends the process with a panic. The message should state the invariant and the values that violate it.
//
// Connections, scripts and Raft groups recover from panics, and a test with faults would accept the
// resulting error. Failf therefore panics in a new goroutine, where nothing can recover.
func Failf(format string, args ...any) {
	message := fmt.Sprintf(format, args...)
	if catching.Load() {
		panic(violation(message))
	}
	report := fmt.Sprintf("invariant violated: %s\n\n%s", message, debug.Stack())
	go func() { panic(report) }()
	select {}
}

// Catch calls f and returns the message of the assertion that fails in it, or "". It is for the
// negative controls of assertions, which must not run in parallel with other tests.
func Catch(f func()) (message string) {
	catching.Store(true)
	defer func() {
		catching.Store(false)
		switch caught := recover().(type) {
		case nil:
		case violation:
			message = string(caught)
		default:
			panic(caught)
		}
	}()
	f()
	return ""
}

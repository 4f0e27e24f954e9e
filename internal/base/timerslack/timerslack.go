// Package timerslack lets the kernel end the timed sleeps of this process slightly late, to save CPU time.
//
// Each sync of the log wakes the Go runtime's monitor thread, which then polls every 20 µs plus the slack. With
// Linux's default of 50 µs, that takes a tenth of a busy server's CPU time.
package timerslack

import "time"

// slack halves the CPU time of the monitor thread.
const slack = 300 * time.Microsecond

// Raise sets the slack of all threads. Later threads and child processes inherit it, so a process that runs a user's
// program must not call Raise. It has no effect and returns an error outside Linux, and in a binary that links cgo.
func Raise() error { return set(slack) }

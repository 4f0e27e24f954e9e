// Package lockrun implements `kahuna lock` and `kahuna lease`: it runs a command while holding
// locks or a lease, which package client acquires and renews.
//
// Invariant: the command runs only while they are held, as far as a client can ensure. If renewal
// fails, the command and its descendants are killed before the lease expires. A client cannot
// protect against being paused beyond its lease; the fencing token covers that case.
package lockrun

import (
	"fmt"
	"strings"
	"time"

	"kahuna/internal/base/text"
)

// HeldError reports that other owners hold some of the locks.
type HeldError struct {
	Names []string
	Wait  time.Duration
}

func (e *HeldError) Error() string {
	if e.Wait > 0 {
		return fmt.Sprintf("%s: still held by another owner after %v", text.Escape(strings.Join(e.Names, ", ")), e.Wait)
	}
	return fmt.Sprintf("%s: held by another owner (wait with --wait)", text.Escape(strings.Join(e.Names, ", ")))
}

// LostError reports that a lock or lease was lost and the command was stopped.
type LostError struct{ Why error }

func (e *LostError) Error() string { return "the command was stopped: " + e.Why.Error() }
func (e *LostError) Unwrap() error { return e.Why }

// Package lockrun implements `kahuna lock`: it runs a command while holding locks.
//
// Invariant: the command runs only while this owner holds the locks, as far as a client can ensure.
// A lease is measured on the local monotonic clock from before its request was sent, so it expires
// here no later than on the server. It is renewed every third of its length. If renewal fails, the
// command and its descendants are killed before the lease expires. A client cannot protect against
// being paused beyond its lease; the fencing token covers that case.
//
// Every request names the same owner, so a request with an unknown outcome can be retried.
//
// Several locks are acquired all or nothing. Without a wait, one transaction requests them all, and
// the granted ones are released if any is refused. With a wait, they are acquired in name order,
// which prevents deadlock and keeps each queue fair, while a second connection renews those already
// held. Locks are not released and reacquired unless one is lost, because a stalled server can
// apply an UNLOCK arbitrarily late and thereby release the owner's next grant.
package lockrun

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"kahuna/internal/base/text"
)

// Lock describes the locks to hold.
type Lock struct {
	Names   []string      // at least one, without duplicates
	Owner   string        // must be unique to this process
	TTL     time.Duration // lease duration, at least TTLMin
	Wait    time.Duration // how long to wait for other owners; 0 tries once
	Shared  bool
	Permits int // semaphore size; 0 means exclusive
}

// TTLMin is the shortest lease that leaves time to renew it.
const TTLMin = 500 * time.Millisecond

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

// LostError reports that a lock was lost and the command was stopped.
type LostError struct{ Why error }

func (e *LostError) Error() string { return "the command was stopped: " + e.Why.Error() }
func (e *LostError) Unwrap() error { return e.Why }

// errTaken means that the server no longer lists this owner as a holder.
var errTaken = errors.New("the lock is no longer held by this owner")

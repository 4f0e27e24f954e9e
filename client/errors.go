package client

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Errors of a Pool. Test for them with errors.Is.
var (
	ErrNotFound  = errors.New("the key does not exist")
	ErrCondition = errors.New("the condition failed; nothing was changed")
	ErrCollected = errors.New("the history is no longer retained")
	ErrHeld      = errors.New("the lock is held by another owner")
	ErrLost      = errors.New("the lock or lease has ended or could not be renewed in time")
	ErrReleased  = errors.New("the lock or lease was released")
	ErrClosed    = errors.New("the pool is closed")
)

// lostError is a specific reason for ErrLost.
type lostError string

func (e lostError) Error() string        { return string(e) }
func (e lostError) Is(target error) bool { return target == ErrLost }

const (
	errTaken        lostError = "the lock is no longer held by this owner"
	errLockOverdue  lostError = "the lock could not be renewed in time"
	errLeaseEnded   lostError = "the lease has ended"
	errAdopted      lostError = "another process has adopted the lease"
	errLeaseOverdue lostError = "the lease could not be renewed in time"
	errUnpublished  lostError = "the leader's key could not be published in time"
	errDeposed      lostError = "the leader's lock or key was removed before it resigned"
)

// HeldError reports that other owners hold some of the requested locks. It matches ErrHeld.
type HeldError struct {
	Names []string
	Wait  time.Duration
	// Holders hold the first of these locks. It is empty if the server has not named them within a second.
	Holders []Holder
}

func (e *HeldError) Error() string { return fmt.Sprintf("locks %q: %s", e.Names, e.Reason()) }

// Reason returns the text of the error without the names of the locks. It names up to three holders.
func (e *HeldError) Reason() string {
	const namedMax = 3
	reason := "held by another owner"
	if e.Wait > 0 {
		reason = fmt.Sprintf("still %s after %v", reason, e.Wait)
	}
	separator := ": "
	for _, h := range e.Holders[:min(len(e.Holders), namedMax)] {
		reason += fmt.Sprintf("%s%q", separator, h.Owner)
		separator = ", "
	}
	if more := len(e.Holders) - namedMax; more > 0 {
		reason += fmt.Sprintf(" and %d more", more)
	}
	return reason
}

// Is reports whether target is ErrHeld.
func (e *HeldError) Is(target error) bool { return target == ErrHeld }

// anotherHolder is part of the reply to the previous holder of an adopted lease.
const anotherHolder = " has another holder"

// ServerError is an error reply.
type ServerError struct{ Text string }

func (e *ServerError) Error() string { return e.Text }

// Is matches the replies that mean ErrCollected or ErrLost.
func (e *ServerError) Is(target error) bool {
	switch target {
	case ErrCollected:
		return e.Prefix() == "ERR" && strings.Contains(e.Text, "was collected")
	case ErrLost:
		leaseLost := strings.HasPrefix(e.Text, "ERR lease ") && (strings.Contains(e.Text, " has ended") || strings.Contains(e.Text, anotherHolder))
		return leaseLost || e.Prefix() == "NOTHELD"
	}
	return false
}

// Prefix returns the first word of the error, which identifies its kind.
func (e *ServerError) Prefix() string {
	word, _, _ := strings.Cut(e.Text, " ")
	return word
}

// serverErrorHas reports whether err is an ERR reply that contains a text.
func serverErrorHas(err error, text string) bool {
	server, ok := errors.AsType[*ServerError](err)
	return ok && server.Prefix() == "ERR" && strings.Contains(server.Text, text)
}

// UnreachableError reports that no address accepted a connection. Nothing was sent.
type UnreachableError struct{ Err error }

func (e *UnreachableError) Error() string {
	return "no server can be reached: " + strings.ReplaceAll(e.Err.Error(), "\n", "; ")
}

func (e *UnreachableError) Unwrap() error { return e.Err }

// BrokenError reports that the connection failed before all replies arrived. The commands may or
// may not take effect.
type BrokenError struct {
	Addr string
	Err  error
}

func (e *BrokenError) Error() string { return e.Addr + " gave no answer: " + e.Err.Error() }
func (e *BrokenError) Unwrap() error { return e.Err }

// tooManyClients is the reply to a connection beyond the server's limit.
const tooManyClients = "ERR max number of clients reached"

// Unchanged reports whether err guarantees that the request had no effect. It can be retried,
// preferably on another server.
func Unchanged(err error) bool {
	if server, ok := errors.AsType[*ServerError](err); ok {
		switch server.Prefix() {
		case "TRYAGAIN", "CLUSTERDOWN", "LOADING", "MASTERDOWN":
			return true
		}
		return strings.HasPrefix(server.Text, tooManyClients)
	}
	_, ok := errors.AsType[*UnreachableError](err)
	return ok
}

// Uncertain reports whether the request may have taken effect, or still may.
func Uncertain(err error) bool {
	if server, ok := errors.AsType[*ServerError](err); ok {
		return server.Prefix() == "UNCERTAIN"
	}
	return broken(err)
}

// broken reports whether a request has had no reply.
func broken(err error) bool {
	_, ok := errors.AsType[*BrokenError](err)
	return ok
}

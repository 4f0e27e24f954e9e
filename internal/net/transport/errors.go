package transport

import (
	"errors"
	"fmt"

	"kahuna/raftgroup"
)

// Errors of calls and streams. Those that are a raftgroup.ErrUnreachable prove that the request was not handled; after any other it
// may have been.
var (
	// ErrClosed: this node's network is closed.
	ErrClosed = fmt.Errorf("the peer network is closed: %w", raftgroup.ErrUnreachable)
	// ErrBusy: too many requests are on their way, or being handled there.
	ErrBusy = fmt.Errorf("too many requests in flight: %w", raftgroup.ErrUnreachable)
	// ErrTooLarge: the request exceeds the frame size limit.
	ErrTooLarge = fmt.Errorf("request is too large: %w", raftgroup.ErrUnreachable)
	// ErrConnectionLost: the connection ended before the answer came.
	ErrConnectionLost = errors.New("connection lost")
	// ErrStreamCut is what the receiver of a stream reads when it ends before its end.
	ErrStreamCut = errors.New("stream ended early")
)

// ErrRefused says why the other node refused the connection.
type ErrRefused struct{ Reason string }

// Error names the reason.
func (e ErrRefused) Error() string { return "the peer rejected the connection: " + e.Reason }

// Unwrap makes it a raftgroup.ErrUnreachable: nothing was handled.
func (e ErrRefused) Unwrap() error { return raftgroup.ErrUnreachable }

// RemoteError is an error that the other node's handler returned.
type RemoteError struct{ Text string }

// Error is the error's text over there.
func (e RemoteError) Error() string { return e.Text }

// errMalformed is why a connection ends whose bytes make no sense.
var errMalformed = errors.New("malformed frame")

// errNotPeerPort is for who answers as no node does: a node's port for clients, as a rule.
var errNotPeerPort = errors.New("not a Kahuna peer port; use that node's peer-listen address (default port 6381)")

// unreachable makes an error that happened before anything was sent a raftgroup.ErrUnreachable.
func unreachable(addr string, err error) error {
	if errors.Is(err, raftgroup.ErrUnreachable) {
		return fmt.Errorf("%s: %w", addr, err)
	}
	return fmt.Errorf("%w: %s: %w", raftgroup.ErrUnreachable, addr, err)
}

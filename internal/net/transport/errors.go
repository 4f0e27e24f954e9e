package transport

import (
	"errors"
	"fmt"

	"kahuna/raftgroup"
)

// Errors of calls and streams. An error that wraps raftgroup.ErrUnreachable proves that the request
// was not handled. After any other error it may have been.
var (
	// ErrClosed means that the local network is closed.
	ErrClosed = fmt.Errorf("the peer network is closed: %w", raftgroup.ErrUnreachable)
	// ErrBusy means that the caller or the peer has too many requests in flight.
	ErrBusy = fmt.Errorf("too many requests in flight: %w", raftgroup.ErrUnreachable)
	// ErrTooLarge means that the request does not fit in a frame.
	ErrTooLarge = fmt.Errorf("request is too large: %w", raftgroup.ErrUnreachable)
	// ErrConnectionLost means that the connection ended before the response arrived.
	ErrConnectionLost = errors.New("connection lost")
	// ErrStreamCut is returned to the reader of a stream that ends early.
	ErrStreamCut = errors.New("stream ended early")
)

// ErrRefused reports that the peer rejected the connection.
type ErrRefused struct{ Reason string }

func (e ErrRefused) Error() string { return "the peer rejected the connection: " + e.Reason }

// Unwrap returns raftgroup.ErrUnreachable, because no request was handled.
func (e ErrRefused) Unwrap() error { return raftgroup.ErrUnreachable }

// RemoteError is an error that the peer's handler returned.
type RemoteError struct{ Text string }

func (e RemoteError) Error() string { return e.Text }

var errMalformed = errors.New("malformed frame")

// errNotPeerPort means that the remote end does not speak this protocol. Usually it is a node's
// client port.
var errNotPeerPort = errors.New("not a Kahuna peer port; use that node's peer-listen address (default port 6381)")

// unreachable wraps an error that occurred before anything was sent in raftgroup.ErrUnreachable.
func unreachable(addr string, err error) error {
	if errors.Is(err, raftgroup.ErrUnreachable) {
		return fmt.Errorf("%s: %w", addr, err)
	}
	return fmt.Errorf("%w: %s: %w", raftgroup.ErrUnreachable, addr, err)
}

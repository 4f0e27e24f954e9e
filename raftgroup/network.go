package raftgroup

import (
	"context"
	"errors"
	"io"
	"time"
)

// Network carries the messages of all groups between nodes. The first byte of a request is its
// kind. This package uses KindFirst to KindLast and leaves the rest to other users of the network.
//
// An implementation must deliver a message whole and unchanged, or not at all. It may delay and
// reorder messages, and a message may be handled although the caller got an error. It may deliver a
// message again, but the caller must get the response to the first delivery, or an error. If a message
// of another package or its response is lost, the call must fail soon after the peer is reachable
// again, as a TCP connection does.
type Network interface {
	// LocalAddr returns the address at which peers reach this node.
	LocalAddr() string
	// Call sends a request and waits for the response or the end of ctx. After an error the request
	// may or may not have been handled. Call does not retain request. It may outlast the deadline
	// of ctx while large responses from that peer are arriving.
	Call(ctx context.Context, addr string, request []byte) (response []byte, err error)
	// Stream sends a request followed by body, which it reads until io.EOF. A read error also fails
	// the stream at the receiver. Stream does not read body after it returns, and does not
	// interrupt a blocked Read.
	Stream(ctx context.Context, addr string, request []byte, body io.Reader) (response []byte, err error)
	// Serve sets the handler for incoming requests. It is called once, before the first message.
	Serve(h NetworkHandler)
}

type sendDeadlineKey struct{}

// WithSendDeadline returns a context for a call that fails with ErrUnreachable if it still waits for a
// connection at the given time. The deadline does not limit a request that has been sent.
func WithSendDeadline(ctx context.Context, t time.Time) context.Context {
	return context.WithValue(ctx, sendDeadlineKey{}, t)
}

// UntilSendDeadline returns the context in which a network waits for the connection of a call.
func UntilSendDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if t, ok := ctx.Value(sendDeadlineKey{}).(time.Time); ok {
		return context.WithDeadline(ctx, t)
	}
	return ctx, func() {}
}

// NetworkHandler handles requests from peers. It must be safe for concurrent use.
type NetworkHandler interface {
	// HandleCall takes ownership of request. A response after ctx has ended is discarded. An error
	// is returned to the caller of Call.
	HandleCall(ctx context.Context, request []byte) (response []byte, err error)
	// HandleStream is like HandleCall with a body. Reading body fails after ctx ends or if the
	// stream is interrupted. The handler must not read body after it returns.
	HandleStream(ctx context.Context, request []byte, body io.Reader) ([]byte, error)
}

// PeerDownHandler is an optional interface of a NetworkHandler.
type PeerDownHandler interface {
	// HandlePeerDown reports that the connections from a peer have closed and that it refuses a new
	// one. Its process has probably ended, but the link may be at fault. The method must not block.
	HandlePeerDown(addr string)
}

// IsControl reports whether requests of a kind prove liveness or elect a leader. They are small,
// and a network should not queue them behind other requests.
func IsControl(kind byte) bool {
	return kind == kindHeartbeats || kind == kindConfirm || kind == kindVote || kind == kindPreVote || kind == kindTimeoutNow
}

// NeverBlocks reports whether the handler answers requests of a kind at once, from memory. A network
// needs no goroutine for them.
func NeverBlocks(kind byte) bool { return kind == kindConfirm }

const (
	// LargeBytes is the size above which the transfer time of a message matters.
	LargeBytes = 64 << 10
	// slowLinkBytesPerSec, about 1 Mbit/s, is the lowest rate that timeouts allow for.
	slowLinkBytesPerSec = 128 << 10
)

// TransferTime returns the time that a timeout must add for a message of this size.
func TransferTime(bytes int) time.Duration {
	if bytes <= LargeBytes {
		return 0
	}
	return time.Duration(bytes) * (time.Second / slowLinkBytesPerSec)
}

// KindFirst and KindLast bound the request kinds of this package.
const (
	KindFirst byte = 0x01
	KindLast  byte = 0x1f
)

// KindWait is the first kind of long-polling requests. There can be very many of them, so the
// network limits them separately.
const KindWait byte = 0x80

// ErrUnreachable means that the request could not be delivered and was not handled.
var ErrUnreachable = errors.New("unreachable")

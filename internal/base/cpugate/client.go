package cpugate

import (
	"context"
	"errors"
	"sync"
	"time"
)

// The gate treats these as users. A user's name contains no space.
const (
	// Node stands for the node's own work, and for reads that several clients share.
	Node = "node work"
	// Handshakes stands for the TLS handshakes of clients, which have no user yet.
	Handshakes = "tls handshakes"
)

// A client that has closed only its sending half looks like one that has gone, and still expects its
// replies. A read therefore ends only after one of these times, unless the client was abandoned.
const (
	// goneWaitMax applies to the waits for turns, which occur only under overload.
	goneWaitMax = time.Second
	// goneRunMax applies to the time since the command's first turn.
	goneRunMax = 5 * time.Second
)

// probeInterval is how often a batch of long reads tests whether its client still accepts replies.
const probeInterval = time.Second

// ErrGone ends a read whose client has disconnected.
var ErrGone = errors.New("the client closed the connection during a long read; keep it open until the reply arrives")

// Owner describes the connection of a Client. Any goroutine may call its methods.
type Owner interface {
	// UserName returns the name of the connection's current user.
	UserName() string
	// Gone reports whether the client has disconnected.
	Gone() bool
}

// Client is one connection as the gate sees it. It is safe for concurrent use. User, Check and
// Waited also accept a nil Client.
type Client struct {
	// Owner must be set before the first use.
	Owner Owner

	mu       sync.Mutex
	readOnly bool
	// abandoned is set if the client is certain to receive no more replies.
	abandoned bool
	since     time.Time // of the first Check in the command, or zero
	probed    time.Time // of the last probe or the first Check in the batch, or zero
	// waited is the batch's wait for turns, and waitedBefore the part of it before the command.
	waited, waitedBefore time.Duration

	// Gate.mu guards these fields.
	user *user
	used time.Duration // on the clock of user's queue
}

type clientKey struct{}

// WithClient returns a context whose long work belongs to c.
func WithClient(ctx context.Context, c *Client) context.Context {
	return context.WithValue(ctx, clientKey{}, c)
}

// WithUser returns a context whose long work belongs to a user that has no connection to this node.
func WithUser(ctx context.Context, name string) context.Context {
	return WithClient(ctx, &Client{Owner: remote(name)})
}

// ClientOf returns the context's client, or nil.
func ClientOf(ctx context.Context) *Client {
	c, _ := ctx.Value(clientKey{}).(*Client)
	return c
}

func clientOrNode(ctx context.Context) *Client {
	if c := ClientOf(ctx); c != nil {
		return c
	}
	return &Client{Owner: remote(Node)}
}

// remote is the Owner of WithUser.
type remote string

func (r remote) UserName() string { return string(r) }
func (remote) Gone() bool         { return false }

// User returns the name of the client's user, or Node if c is nil.
func (c *Client) User() string {
	if c == nil {
		return Node
	}
	return c.Owner.UserName()
}

// Gone reports whether the client has disconnected. It returns false if c is nil.
func (c *Client) Gone() bool { return c != nil && c.Owner.Gone() }

// BeginBatch restarts the times that ProbeDue and Waited use.
func (c *Client) BeginBatch() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.probed, c.waited = time.Time{}, 0
}

// ProbeDue returns true once per probeInterval while a batch has long reads.
func (c *Client) ProbeDue() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.probed.IsZero() || time.Since(c.probed) < probeInterval {
		return false
	}
	c.probed = time.Now()
	return true
}

// Abandon makes all later long reads end at once.
func (c *Client) Abandon() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.abandoned = true
}

// SetReadOnly records whether the current command is certain to change nothing. Only such a command
// ends when its client has gone. SetReadOnly restarts the times that Check uses.
func (c *Client) SetReadOnly(readOnly bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readOnly, c.since, c.waitedBefore = readOnly, time.Time{}, c.waited
}

// Check returns ErrGone if the client's long work should end.
func (c *Client) Check() error {
	if c != nil && c.mayEnd() && c.Owner.Gone() {
		return ErrGone
	}
	return nil
}

func (c *Client) mayEnd() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.readOnly {
		return false
	}
	if c.since.IsZero() {
		c.since = time.Now()
	}
	if c.probed.IsZero() {
		c.probed = c.since
	}
	return c.abandoned || c.waited-c.waitedBefore >= goneWaitMax || time.Since(c.since) >= goneRunMax
}

// Waited returns how long the current batch has waited for turns on this node.
func (c *Client) Waited() time.Duration {
	if c == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waited
}

func (c *Client) addWait(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waited += d
}

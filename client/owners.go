package client

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"regexp"
	"time"
)

// LabelBytesMax is the length of the longest LockRequest.Label.
const LabelBytesMax = 200

const (
	// waitersMax is the most waiters that a server lists.
	waitersMax = 1000
	// holdersTimeout is how long a failed acquisition asks for the holders.
	holdersTimeout = time.Second
)

// NewOwner returns a unique owner ID made of the host name, the process ID and random bytes.
func NewOwner() string {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return fmt.Sprintf("%s:%d:%x", hostName(), os.Getpid(), b)
}

func hostName() string {
	host, err := os.Hostname()
	if err != nil {
		return "unknown"
	}
	return host
}

// labelledOwner returns a unique owner ID that starts with a label, which may be empty.
func labelledOwner(label string) (string, error) {
	switch {
	case label == "":
		return NewOwner(), nil
	case len(label) > LabelBytesMax:
		return "", fmt.Errorf("the label has %d bytes; use at most %d", len(label), LabelBytesMax)
	}
	return label + "@" + NewOwner(), nil
}

var labelPattern = regexp.MustCompile(`(?s)^(.*)@[^@]*:\d+:[0-9a-f]+$`)

// labelOf returns the label in an owner ID, or "".
func labelOf(owner string) string {
	if match := labelPattern.FindStringSubmatch(owner); match != nil {
		return match[1]
	}
	return ""
}

// Holder is an owner that holds a lock.
type Holder struct {
	Owner string
	Label string // see LockRequest.Label
	Token int64
	TTL   time.Duration // the time until the hold expires, or 0 if it has a lease
	Lease int64         // the ID of the lease to which the hold is attached, or 0
}

// Waiter is an owner that waits for a lock.
type Waiter struct {
	Owner  string
	Label  string // see LockRequest.Label
	Mode   string // "exclusive", "shared" or "permits"
	Waited time.Duration
}

// Holders returns the owners that hold a lock, in any mode.
func (p *Pool) Holders(ctx context.Context, name string) ([]Holder, error) {
	info, err := p.call(ctx, true, "LOCKINFO", name)
	return parseHolders(info), withoutEffect(err)
}

// Waiters returns the first 1,000 owners that wait for a lock, in the order of the queue.
func (p *Pool) Waiters(ctx context.Context, name string) (waiters []Waiter, err error) {
	queue, err := p.call(ctx, true, "LOCKQUEUE", name, "COUNT", decimal(waitersMax))
	for _, w := range queue.Parts {
		owner := w.text("owner")
		waiters = append(waiters, Waiter{owner, labelOf(owner), w.text("mode"), time.Duration(w.number("waited-ms")) * time.Millisecond})
	}
	return waiters, withoutEffect(err)
}

// parseHolders converts a reply to LOCKINFO.
func parseHolders(info Reply) (holders []Holder) {
	list := info.Field("holders")
	if list == nil {
		return nil
	}
	for _, h := range list.Parts {
		owner, ttl := h.text("owner"), time.Duration(max(h.number("ttl-ms"), 0))*time.Millisecond
		holders = append(holders, Holder{owner, labelOf(owner), h.number("token"), ttl, h.number("lease")})
	}
	return holders
}

// nameHolders adds the holders to e if a server names them in time. A server that does not is not left for that.
func (h *claim) nameHolders(ctx context.Context, e *HeldError) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(holdersTimeout, cancel).Stop()
	e.Holders, _ = h.pool.Holders(ctx, e.Names[0])
}

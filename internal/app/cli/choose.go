package cli

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"kahuna/client"
	"kahuna/internal/app/remote"
)

// headStartMax is how long chooseServer waits for the first address before it also asks the others.
const headStartMax = time.Second

// lookupMax is short, because the client looks the name up again if withNodeAddresses finds no list of nodes.
const lookupMax = 100 * time.Millisecond

// serverState is what HELLO with REPLYTIME has shown about a server. That command needs no permission, and a slow
// cluster does not delay the reply. A higher state is a better choice.
type serverState int

const (
	stateUnknown     serverState = iota // has not replied
	stateRefused                        // has refused the client, but is not the only server that was asked
	stateLeaderless                     // knows no leader of some partition, as when it is cut off
	stateUndisclosed                    // has refused the command, as a proxy may
	stateServing                        // knows a leader of every partition
)

func (s serverState) mayServe() bool { return s >= stateUndisclosed }

// candidate is a client that has asked its server for its state.
type candidate struct {
	client *client.Client
	state  serverState
	// refusal is the reply to a failed login, or the reply that demands one.
	refusal error
	// took is the time until the reply.
	took time.Duration
}

// withNodeAddresses adds the IP addresses of the only host name, if it stands for several nodes. The subcommand can
// then choose among them. The name stays, because the addresses can change.
func withNodeAddresses(ctx context.Context, o client.Options, lookup func(context.Context, string) ([]string, error)) client.Options {
	if len(o.Addrs) != 1 {
		return o
	}
	ctx, cancel := context.WithTimeout(ctx, lookupMax)
	defer cancel()
	host, port, _ := net.SplitHostPort(o.Addrs[0])
	ips, _ := lookup(ctx, host)    // The client reports a failure.
	var preferred, others []string // by IP version, because one node can have an address of each
	for _, ip := range slices.Compact(ips) {
		if strings.Contains(ip, ":") == strings.Contains(ips[0], ":") {
			preferred = append(preferred, net.JoinHostPort(ip, port))
		} else {
			others = append(others, net.JoinHostPort(ip, port))
		}
	}
	if len(preferred) < 2 {
		return o
	}
	// One of the IP versions may not work from here, so the second address has the other. The order of a dual-stack name
	// can repeat a node, so that address is the last of its version.
	slices.Reverse(others)
	second := min(1, len(others))
	o.Addrs = slices.Concat(preferred[:1], others[:second], preferred[1:], others[second:], o.Addrs)
	if o.TLS != nil {
		o.TLS = o.TLS.Clone()
		o.TLS.ServerName = cmp.Or(o.TLS.ServerName, host)
	}
	return o
}

// chooseServer connects the session to a server that can serve data, if there are several addresses. A write needs
// that, because it cannot leave a server that has not replied. So does a request that may take long.
//
// The choice only changes the order of the addresses. If no server qualifies, the request is still sent, because its
// own partition may have a leader. The only error is a failed or missing login.
//
// The answered HELLO does not count against --timeout, so a timeout that suffices for the request alone suffices on any link.
func (c *session) chooseServer() error {
	if len(c.Options.Addrs) == 1 {
		return nil
	}
	began := time.Now()
	best := bestCandidate(c.ctx, c.Options, c.Timeout)
	c.Timeout -= time.Since(began)
	if best.state != stateUnknown {
		c.Timeout += best.took
		c.Close()
		c.Client, c.greeted = best.client, best.state == stateServing
		c.Options = startingAt(c.Options, slices.Index(c.Options.Addrs, best.client.Addr()))
	}
	return clientFailure(best.refusal)
}

// chooseServerForMany is chooseServer for a subcommand whose --timeout applies to each of its requests. The choice does
// not shorten them.
func (c *session) chooseServerForMany() error {
	timeout := c.Timeout
	defer func() { c.Timeout = timeout }()
	return c.chooseServer()
}

// bestCandidate asks the first address, and all others if that is late or cannot serve. A late server stays a
// candidate, so a distant client loses no time. If no server has admitted the client after half of timeout, it keeps asking
// all on new connections.
func bestCandidate(ctx context.Context, o client.Options, timeout time.Duration) (best candidate) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	candidates := make(chan candidate)
	asked := 0
	askUpTo := func(n int) {
		for ; asked < n; asked++ {
			go offerCandidate(ctx, startingAt(o, asked%len(o.Addrs)), candidates)
		}
	}
	askUpTo(1)
	headStart := min(timeout/4, headStartMax)
	firstIsLate, expired := time.After(headStart), time.After(timeout)
	allAreLate := time.After(timeout / 2)
	var othersAreLate <-chan time.Time // nil until a server has admitted the client
	for pending := len(o.Addrs); pending > 0 && !best.state.mayServe(); {
		select {
		case next := <-candidates:
			pending--
			if next.refusal != nil && asked > 1 { // During a rotation, a late server may still accept the password.
				next.state = stateRefused
			}
			if next.state > best.state {
				best, next = next, best
			}
			if othersAreLate == nil && best.state > stateRefused {
				othersAreLate = time.After(headStart)
			}
			if next.client != nil {
				next.client.Close()
			}
			if !best.state.mayServe() {
				askUpTo(len(o.Addrs))
			}
		case <-firstIsLate:
			askUpTo(len(o.Addrs))
		case <-allAreLate:
			if best.state > stateRefused {
				return best
			}
			pending += len(o.Addrs)
			askUpTo(asked + len(o.Addrs))
			allAreLate = time.After(timeout / 10)
		case <-othersAreLate:
			return best
		case <-expired:
			return best
		case <-ctx.Done():
			return best
		}
	}
	return best
}

// greeting returns the HELLO that names a connection, and asks for the server's state.
func greeting(o client.Options) []string {
	return []string{"HELLO", "2", "SETNAME", o.ConnectionName(), "REPLYTIME"}
}

// offerCandidate sends a candidate to out, or closes its client if ctx ends first.
func offerCandidate(ctx context.Context, o client.Options, out chan<- candidate) {
	c := candidate{client: client.New(o)}
	began := time.Now()
	replies, err := c.client.Pipeline(ctx, greeting(o))
	c.took = time.Since(began)
	switch {
	case client.Unchanged(err), client.Uncertain(err):
	case err != nil:
		c.state, c.refusal = stateUndisclosed, err
	case client.Unchanged(replies[0].Err()):
	case demandsLogin(replies[0].Err()):
		c.state, c.refusal = stateUndisclosed, replies[0].Err()
	case replies[0].Err() != nil:
		c.state = stateUndisclosed
		c.client.Close() // The server may have rejected the connection.
	case cmp.Or(replies[0].Field("cluster-state"), &client.Reply{}).Text == "ok":
		c.state = stateServing
	default:
		c.state = stateLeaderless
	}
	select {
	case out <- c:
	case <-ctx.Done():
		c.client.Close()
	}
}

// demandsLogin reports whether err comes from a server that has a password, or from one in protected mode.
func demandsLogin(err error) bool {
	return remote.HasPrefix(err, "NOAUTH", "DENIED")
}

// startingAt returns o with its addresses rotated, so that the one with an index comes first.
func startingAt(o client.Options, index int) client.Options {
	o.Addrs = slices.Concat(o.Addrs[index:], o.Addrs[:index])
	return o
}

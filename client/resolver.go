package client

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	lookupInterval = time.Second           // the least time between two lookups of a name
	lookupPatience = 50 * time.Millisecond // how long a lookup may delay a connection if earlier results are known
	lookupTimeout  = 30 * time.Second
)

// resolver keeps the targets of one of Options.Addrs, in the order in which connections try them. A target is an
// argument of Options.Dial: IP:PORT for each IP address of a host name, or else the address itself.
//
// A target that fails goes to the end. The last targets stay in use while lookups fail or are slow, so a holder does
// not depend on the name service.
type resolver struct {
	host, port string
	spread     bool                                                     // see Options.Spread
	lookup     func(ctx context.Context, host string) ([]string, error) // nil if the address is its only target

	mu      sync.Mutex
	targets []string      // is replaced, and never changed in place
	err     error         // of the last lookup
	began   time.Time     // when the last lookup began; zero before the first
	running chan struct{} // closed at the end of the lookup; nil if none is running
}

// newResolvers returns a resolver for each address. A custom dialer resolves names itself.
func newResolvers(o Options) []*resolver {
	resolvers := make([]*resolver, len(o.Addrs))
	for i, addr := range o.Addrs {
		host, port, _ := net.SplitHostPort(addr) // Dial reports a malformed address.
		if _, err := netip.ParseAddr(host); o.Dial == nil && host != "" && err != nil {
			resolvers[i] = &resolver{host: host, port: port, spread: o.Spread, lookup: net.DefaultResolver.LookupHost}
		} else {
			resolvers[i] = &resolver{targets: []string{addr}}
		}
	}
	return resolvers
}

// prefetch starts the first lookup, so that a later failover to this address needs none.
func (r *resolver) prefetch() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.began.IsZero() {
		r.refresh()
	}
}

// refresh starts a lookup, unless one is running or recent. The caller holds mu.
func (r *resolver) refresh() {
	if r.lookup == nil || r.running != nil || len(r.targets) > 0 && time.Since(r.began) < lookupInterval {
		return
	}
	r.began, r.running = time.Now(), make(chan struct{})
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		defer cancel()
		r.record(r.lookup(ctx, r.host))
	}()
}

// record ends a lookup. The targets that remain keep their order.
func (r *resolver) record(ips []string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.running)
	r.running, r.err = nil, err
	if len(ips) == 0 {
		return
	}
	if r.spread {
		preferred := ips[0]
		ips = shuffled(ips)
		first := slices.IndexFunc(ips, func(ip string) bool { return sameVersion(ip, preferred) })
		ips[0], ips[first] = ips[first], ips[0]
	}
	// One of the two IP versions may not work from here, so the second target has the other.
	isOther := func(ip string) bool { return !sameVersion(ip, ips[0]) }
	if i := slices.IndexFunc(ips, isOther); i > 1 {
		ips = slices.Concat(ips[:1], ips[i:i+1], ips[1:i], ips[i+1:])
	}
	found := make([]string, len(ips))
	for i, ip := range ips {
		found[i] = net.JoinHostPort(ip, r.port)
	}
	r.targets = slices.DeleteFunc(slices.Clone(r.targets), func(t string) bool { return !slices.Contains(found, t) })
	for _, t := range found {
		if !slices.Contains(r.targets, t) {
			r.targets = append(r.targets, t)
		}
	}
}

func sameVersion(ip, other string) bool {
	return strings.Contains(ip, ":") == strings.Contains(other, ":")
}

// resolve returns the targets for a new connection.
func (r *resolver) resolve(ctx context.Context, timeout time.Duration) ([]string, error) {
	r.mu.Lock()
	r.refresh()
	running := r.running
	if len(r.targets) > 0 {
		timeout = lookupPatience - time.Since(r.began)
	}
	r.mu.Unlock()
	if running != nil {
		select {
		case <-running:
		case <-time.After(timeout):
		case <-ctx.Done():
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case len(r.targets) > 0:
		return r.targets, nil
	case r.err != nil:
		return nil, r.err
	}
	return nil, fmt.Errorf("lookup %s: no answer in time", r.host)
}

// count returns the number of known targets, or 1 if there are none.
func (r *resolver) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return max(1, len(r.targets))
}

// demote makes new connections try a target last.
func (r *resolver) demote(target string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.Index(r.targets, target); i >= 0 {
		r.targets = slices.Concat(r.targets[:i], r.targets[i+1:], r.targets[i:i+1])
	}
}

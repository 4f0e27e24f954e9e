package transport

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"kahuna/internal/base/async/lastknown"
)

// lookupTimeout bounds the lookup of a name, which continues after its dial has ended.
const lookupTimeout = 15 * time.Second

// dialer opens TCP connections. It looks a host name up for each one, and uses the previous addresses of
// the name while the name servers fail or do not respond. Nodes therefore reconnect without them.
type dialer struct {
	lookup  func(ctx context.Context, network, host string) ([]netip.Addr, error)
	connect func(ctx context.Context, network, addr string) (net.Conn, error)
	hosts   sync.Map // has a *lastknown.Value[lookupResult] for each name
}

// lookupResult has addresses or an error.
type lookupResult struct {
	ips []netip.Addr
	err error
}

func newDialer() *dialer {
	return &dialer{lookup: net.DefaultResolver.LookupNetIP, connect: (&net.Dialer{KeepAlive: -1}).DialContext}
}

// dial implements Config.Dial.
func (d *dialer) dial(ctx context.Context, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil || host == "" {
		return d.connect(ctx, "tcp", addr)
	}
	known, _ := d.hosts.LoadOrStore(host, new(lastknown.Value[lookupResult]))
	found, err := known.(*lastknown.Value[lookupResult]).Get(ctx, func(previous lookupResult) lookupResult { return d.resolve(host, previous) })
	if err != nil {
		return nil, &net.DNSError{Name: host, Err: "no answer from the name servers", UnwrapErr: err}
	}
	if found.err != nil {
		return nil, found.err
	}
	return d.connectAny(ctx, found.ips, port)
}

// resolve looks host up. It forgets the previous addresses if the name does not exist, because they may
// now belong to another machine.
func (d *dialer) resolve(host string, previous lookupResult) lookupResult {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	ips, err := d.lookup(ctx, "ip", host)
	if failure, ok := errors.AsType[*net.DNSError](err); ok && !failure.IsNotFound && previous.ips != nil {
		return previous
	}
	return lookupResult{ips, err}
}

// connectAny tries the addresses in turn, and gives each an equal share of the remaining time. It returns the
// first error if all fail.
func (d *dialer) connectAny(ctx context.Context, ips []netip.Addr, port string) (net.Conn, error) {
	var first error
	for i, ip := range ips {
		limited, cancel := ctx, func() {}
		if deadline, ok := ctx.Deadline(); ok {
			limited, cancel = context.WithTimeout(ctx, time.Until(deadline)/time.Duration(len(ips)-i))
		}
		conn, err := d.connect(limited, "tcp", net.JoinHostPort(ip.Unmap().String(), port))
		cancel()
		if err == nil {
			return conn, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

package client

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"
)

// zone is a name service, and the machines at its addresses. All of them serve one fake.
type zone struct {
	mu     sync.Mutex
	ips    map[string][]string
	hangs  bool              // lookups get no answer
	faults map[string]string // by IP: "refusing", "lost", "frozen" or "isolated"
	dialed []string
	closed chan struct{}
}

func (z *zone) change(do func()) {
	z.mu.Lock()
	defer z.mu.Unlock()
	do()
}

func (z *zone) fault(ip string) string {
	z.mu.Lock()
	defer z.mu.Unlock()
	return z.faults[ip]
}

func (z *zone) lookup(ctx context.Context, host string) ([]string, error) {
	z.mu.Lock()
	ips, hangs := z.ips[host], z.hangs
	z.mu.Unlock()
	if hangs {
		select {
		case <-ctx.Done():
		case <-z.closed:
		}
		return nil, errors.New("the name service is down")
	}
	return ips, nil
}

// zoneConn applies the fault of its machine to each request.
type zoneConn struct {
	net.Conn
	fault  func() string
	server net.Conn
}

func (c zoneConn) Write(b []byte) (int, error) {
	switch c.fault() {
	case "":
		return c.Conn.Write(b)
	case "refusing":
		return 0, io.ErrClosedPipe
	case "isolated":
		go io.WriteString(c.server, "-CLUSTERDOWN no majority\r\n")
	}
	return len(b), nil
}

// named runs a test with a pool whose addresses are names in a zone.
func named(t *testing.T, addrs []string, test func(t *testing.T, z *zone, p *Pool)) {
	t.Helper()
	bubble(t, func(t *testing.T, f *fake) {
		z := &zone{faults: map[string]string{}, closed: make(chan struct{}),
			ips: map[string][]string{"all": {"10.0.0.1", "10.0.0.2", "10.0.0.3"}, "first": {"10.0.0.1"}, "second": {"10.0.0.2"}}}
		defer close(z.closed)
		p := NewPool(Options{Addrs: addrs})
		defer p.Close()
		for _, r := range p.resolvers {
			r.lookup = z.lookup
		}
		p.o.Dial = func(ctx context.Context, _, target string) (net.Conn, error) {
			ip, _, _ := net.SplitHostPort(target)
			z.change(func() { z.dialed = append(z.dialed, ip) })
			switch z.fault(ip) {
			case "refusing":
				return nil, errors.New("connection refused")
			case "lost":
				<-ctx.Done()
				return nil, ctx.Err()
			}
			ours, theirs := net.Pipe()
			f.joined.Go(func() { f.serve(theirs) })
			return zoneConn{ours, func() string { return z.fault(ip) }, theirs}, nil
		}
		test(t, z, p)
	})
}

var zoneFaults = []string{"refusing", "lost", "frozen", "isolated"}

func TestHolderFailsOverWithinAName(t *testing.T) {
	for _, fault := range zoneFaults {
		named(t, []string{"all:1"}, func(t *testing.T, z *zone, p *Pool) {
			hold := mustLock(t, p)
			z.change(func() { z.faults["10.0.0.1"], z.faults["10.0.0.2"] = fault, fault })
			time.Sleep(time.Minute)
			err := errors.Join(context.Cause(hold.Context()), hold.Unlock(t.Context()))
			if err != nil || !slices.Equal(z.dialed, z.ips["all"]) {
				t.Errorf("%s: %v after dialing %q", fault, err, z.dialed)
			}
		})
	}
}

func TestFirstRequestFailsOverWithinAName(t *testing.T) {
	for _, fault := range zoneFaults {
		named(t, []string{"all:1"}, func(t *testing.T, z *zone, p *Pool) {
			z.faults["10.0.0.1"] = fault
			if _, err := p.Acquire(t.Context(), LockRequest{Names: []string{"x"}, Wait: time.Second}); err != nil {
				t.Errorf("%s: %v", fault, err)
			}
		})
	}
}

func TestHolderNeedsNoNameService(t *testing.T) {
	for _, addrs := range [][]string{{"all:1"}, {"first:1", "second:1"}} {
		named(t, addrs, func(t *testing.T, z *zone, p *Pool) {
			hold := mustLock(t, p)
			time.Sleep(time.Second)
			z.change(func() { z.hangs, z.faults["10.0.0.1"] = true, "lost" })
			time.Sleep(time.Minute)
			if err := context.Cause(hold.Context()); err != nil {
				t.Errorf("%q: %v", addrs, err)
			}
		})
	}
}

func TestHolderFollowsAChangedName(t *testing.T) {
	named(t, []string{"first:1"}, func(t *testing.T, z *zone, p *Pool) {
		hold := mustLock(t, p)
		z.change(func() { z.ips["first"], z.faults["10.0.0.1"] = []string{"10.0.0.9"}, "lost" })
		time.Sleep(time.Minute)
		if err := context.Cause(hold.Context()); err != nil || !slices.Equal(z.dialed, []string{"10.0.0.1", "10.0.0.9"}) {
			t.Errorf("%v after dialing %q", err, z.dialed)
		}
	})
}

func TestSecondTargetHasTheOtherIPVersion(t *testing.T) {
	named(t, []string{"all:1"}, func(t *testing.T, z *zone, p *Pool) {
		z.ips["all"] = []string{"fd00::1", "fd00::2", "10.0.0.1"}
		got, err := p.resolvers[0].resolve(t.Context(), time.Second)
		if want := []string{"[fd00::1]:1", "10.0.0.1:1", "[fd00::2]:1"}; err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	})
}

func TestCustomDialerGetsTheName(t *testing.T) {
	var dialed []string
	c := New(Options{Addrs: []string{"localhost:1"}, Dial: func(_ context.Context, _, addr string) (net.Conn, error) {
		dialed = append(dialed, addr)
		return nil, errEnough
	}})
	if _, err := c.Do(t.Context(), "PING"); !errors.Is(err, errEnough) || !slices.Equal(dialed, []string{"localhost:1"}) {
		t.Errorf("%v after dialing %q", err, dialed)
	}
}

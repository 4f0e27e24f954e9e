package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// The slots of these names are 3300 and 15495.
const lowName, highName = "b", "a"

// fakeCluster has a fake server at each address, whose node ID is that address.
type fakeCluster map[string]*fake

// routed runs a test with a Pool on the nodes n0, n1 and n2. The leaders are n1 and n2.
func routed(t *testing.T, addrs []string, test func(t *testing.T, c fakeCluster, p *Pool)) {
	synctest.Test(t, func(t *testing.T) {
		c := fakeCluster{}
		for _, addr := range []string{"n0", "n1", "n2"} {
			c[addr] = &fake{locks: map[string]*fakeLock{}, began: time.Now()}
			defer c[addr].joined.Wait()
		}
		c.lead("n1", "n2")
		p := NewPool(Options{Addrs: addrs, Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if c[addr] == nil {
				return nil, errors.New("connection refused")
			}
			return c[addr].options().Dial(ctx, network, addr)
		}})
		defer p.Close()
		test(t, c, p)
	})
}

// lead sets the leaders of the lower and the upper half of the slots.
func (c fakeCluster) lead(low, high string) {
	const slots = "*3\r\n:%d\r\n:%d\r\n*3\r\n+elsewhere\r\n:1\r\n+%s\r\n"
	for id, f := range c {
		f.script(map[string][]string{"CLUSTER MYID": {"+" + id + "\r\n"}, "KSET": {":1\r\n"}, "SEQNEXT": {":1\r\n"}, "TIMESTAMP": {":1\r\n"},
			"CLUSTER SLOTS": {"*2\r\n" + fmt.Sprintf(slots, 0, 8191, low) + fmt.Sprintf(slots, 8192, 16383, high)}})
	}
}

// warm sends enough requests for a refresh, and waits for it.
func warm(t *testing.T, p *Pool) {
	time.Sleep(routesInterval)
	for range routesRequests {
		if _, err := p.Set(t.Context(), "warm", "v"); err != nil {
			t.Fatal(err)
		}
	}
	synctest.Wait()
}

// want checks how many requests with a prefix each node has received.
func (c fakeCluster) want(t *testing.T, prefix string, want map[string]int) {
	t.Helper()
	got := map[string]int{}
	for id, f := range c {
		if n := len(f.called(prefix)); n > 0 {
			got[id] = n
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("%q went to %v, want %v", prefix, got, want)
	}
}

func TestRequestsGoToTheLeader(t *testing.T) {
	routed(t, []string{"n0", "down", "n1", "n2"}, func(t *testing.T, c fakeCluster, p *Pool) {
		warm(t, p)
		c.want(t, "CLUSTER MYID", map[string]int{"n0": 1, "n1": 1, "n2": 1})
		p.Set(t.Context(), lowName, "v")
		p.Do(t.Context(), "KSET", "x{"+highName+"}", "v")
		p.Sequence(highName).Next(t.Context())
		p.Timestamp(t.Context())
		hold, err := p.Mutex(lowName, 0).Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(TTLDefault / 2)
		hold.Unlock(t.Context())
		for prefix, node := range map[string]string{"KSET b": "n1", "KSET x": "n2", "SEQNEXT": "n2", "TIMESTAMP": "n0", "LOCK ": "n1", "LOCKEXTEND": "n1", "UNLOCK": "n1"} {
			c.want(t, prefix, map[string]int{node: 1})
		}
		c.lead("n2", "n2")
		warm(t, p)
		p.Set(t.Context(), lowName, "moved")
		c.want(t, "KSET b moved", map[string]int{"n2": 1})
	})
}

func TestLeaderOutsideTheAddresses(t *testing.T) {
	routed(t, []string{"n0", "n1"}, func(t *testing.T, c fakeCluster, p *Pool) {
		warm(t, p)
		p.Set(t.Context(), highName, "v")
		c.want(t, "KSET a", map[string]int{"n0": 1})
	})
}

func TestOneAddressNeedsNoRoutes(t *testing.T) {
	routed(t, []string{"n0"}, func(t *testing.T, c fakeCluster, p *Pool) {
		warm(t, p)
		c.want(t, "CLUSTER", nil)
	})
}

// A request that its leader refuses continues at the current address, as do later ones.
func TestFailedLeaderIsAvoided(t *testing.T) {
	routed(t, []string{"n0", "n1", "n2"}, func(t *testing.T, c fakeCluster, p *Pool) {
		warm(t, p)
		c["n1"].script(map[string][]string{"KSET": {"-CLUSTERDOWN no\r\n"}})
		for range 3 {
			if _, err := p.Set(t.Context(), lowName, "v"); err != nil {
				t.Error(err)
			}
		}
		c.want(t, "KSET b", map[string]int{"n1": 1, "n0": 3})
	})
}

// freezer returns a function that makes a node silent. It must be called before the first request.
func freezer(p *Pool, node string) func() {
	n, direct := &balancer{}, p.o
	through := n.through(direct)
	p.o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == node {
			return through.Dial(ctx, network, addr)
		}
		return direct.Dial(ctx, network, addr)
	}
	return n.freeze
}

// A request at a frozen leader continues as soon as another node leads, and waits for a leader that is only slow.
func TestFrozenLeaderIsLeftAfterTheElection(t *testing.T) {
	for name, send := range map[string]func(context.Context, *Pool) error{
		"Next":    func(ctx context.Context, p *Pool) error { _, err := p.Sequence(lowName).Next(ctx); return err },
		"Lock":    func(ctx context.Context, p *Pool) error { _, err := p.Mutex(lowName, 0).Lock(ctx); return err },
		"TryLock": func(ctx context.Context, p *Pool) error { _, err := p.Mutex(lowName, 0).TryLock(ctx); return err },
		"Set": func(ctx context.Context, p *Pool) error {
			if _, err := p.Set(ctx, lowName, "v"); !Uncertain(err) {
				return fmt.Errorf("the outcome is known: %v", err)
			}
			return nil
		},
	} {
		for _, election := range []time.Duration{1100 * time.Millisecond, 4 * time.Second} {
			routed(t, []string{"n0", "n1", "n2"}, func(t *testing.T, c fakeCluster, p *Pool) {
				stop := freezer(p, "n1")
				warm(t, p)
				stop()
				began := time.Now()
				time.AfterFunc(election, func() { c.lead("n2", "n2") })
				err := send(t.Context(), p)
				if took := time.Since(began); err != nil || took < election || took > election+300*time.Millisecond {
					t.Errorf("%s: %v after %v, and the election took %v", name, err, took, election)
				}
			})
		}
	}
}

func TestNoRouting(t *testing.T) {
	routed(t, []string{"n0", "n1", "n2"}, func(t *testing.T, c fakeCluster, p *Pool) {
		p.o.NoRouting = true
		warm(t, p)
		c.want(t, "CLUSTER", nil)
	})
}

func TestRefusedRoutesAreNotReadAgainSoon(t *testing.T) {
	routed(t, []string{"n0", "n1"}, func(t *testing.T, c fakeCluster, p *Pool) {
		c["n0"].script(map[string][]string{"KSET": {":1\r\n"}})
		for range 3 {
			warm(t, p)
		}
		c.want(t, "KSET", map[string]int{"n0": 3 * routesRequests})
		c.want(t, "CLUSTER SLOTS", map[string]int{"n0": 1})
	})
}

func TestNameOf(t *testing.T) {
	for command, want := range map[string]string{"get k": "k", "LEASE RENEW 7": "7", "LEASE GRANT 7": "", "EVALSHA abc 1 k": "", "CONFIG GET x": "", "GET": "",
		"LEASE HELP": "", "LEASE SCAN 0": ""} {
		if got := nameOf(strings.Fields(command)); got != want {
			t.Errorf("%s is routed by %q, want %q", command, got, want)
		}
	}
}

// The reserved connection stays where the lock was granted. A holder must find it there after the routes
// have changed, also if every node refuses a new connection during its authentication.
func TestHolderFindsItsReservedConnection(t *testing.T) {
	routed(t, []string{"n0", "n1", "n2"}, func(t *testing.T, c fakeCluster, p *Pool) {
		p.o.Password = "secret"
		hold, err := p.Mutex(lowName, 0).Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		warm(t, p)
		p.mu.Lock()
		for addr := range p.idle {
			p.dropIdle(addr) // as if waiters had taken them
		}
		p.mu.Unlock()
		for _, f := range c {
			f.script(map[string][]string{"AUTH": {"-" + tooManyClients + "\r\n"}})
		}
		time.Sleep(2 * TTLDefault)
		if err := errors.Join(context.Cause(hold.Context()), hold.Unlock(t.Context())); err != nil {
			t.Error(err)
		}
		c.want(t, "UNLOCK", map[string]int{"n0": 1})
	})
}

// A stopping leader has a successor too, but its requests get the whole time of a liveness check.
func TestStoppingLeaderIsNotLeftEarly(t *testing.T) {
	routed(t, []string{"n0", "n1", "n2"}, func(t *testing.T, c fakeCluster, p *Pool) {
		warm(t, p)
		c.lead("n2", "n2")
		stopping := New(Options{Addrs: []string{"n1"}, Dial: func(context.Context, string, string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}})
		began := time.Now()
		if silent := p.pingers[1].isSilent(stopping, p.roleOf(1), callTimeout); !silent || time.Since(began) != callTimeout {
			t.Errorf("silent: %v after %v, want true after %v", silent, time.Since(began), callTimeout)
		}
	})
}

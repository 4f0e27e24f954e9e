package client

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/internal/op"
)

// lockMany acquires n locks concurrently, within a second.
func lockMany(t *testing.T, p *Pool, n int) map[string]*Hold {
	holds := map[string]*Hold{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			time.Sleep(time.Duration(i%10) * 100 * time.Millisecond)
			name := fmt.Sprint("lock", i)
			hold, err := p.Mutex(name, 0).TryLock(t.Context())
			if err != nil {
				t.Error(err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			holds[name] = hold
		})
	}
	all.Wait()
	return holds
}

func TestThousandHoldsShareAConnection(t *testing.T) {
	balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
		holds := lockMany(t, p, 1000)
		dialed, pings := n.dialed.Load(), len(f.called("PING"))
		time.Sleep(16 * time.Second)
		for name, hold := range holds {
			if err := context.Cause(hold.Context()); err != nil || f.owner(name) != hold.Owner() {
				t.Fatalf("%s: %v", name, err)
			}
		}
		batches := len(f.called("PING")) - pings
		if n.dialed.Load() != dialed || n.open.Load() > idleKept+1 || batches != 3 || len(f.called("LOCKEXTEND")) != 3000 {
			t.Errorf("%d renewals took %d batches and %d new connections, and %d are open",
				len(f.called("LOCKEXTEND")), batches, n.dialed.Load()-dialed, n.open.Load())
		}
	})
}

func TestBurstSharesConnections(t *testing.T) {
	bubble(t, func(t *testing.T, f *fake) {
		n, o := &balancer{}, f.options()
		dial := o.Dial
		o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			time.Sleep(10 * time.Millisecond)
			return dial(ctx, network, addr)
		}
		p := NewPool(n.through(o))
		defer p.Close()
		if lockMany(t, p, 300); n.dialed.Load() > 100 {
			t.Errorf("the acquisitions opened %d connections", n.dialed.Load())
		}
	})
}

// A name in an unavailable partition delays the replies behind it for the server's request timeout.
func TestUnavailablePartitionSparesOtherHolds(t *testing.T) {
	for name, unavailable := range map[string]func(lock string) bool{
		"one name":          func(lock string) bool { return lock == "lock7" },
		"half of the slots": func(lock string) bool { return (op.Slot([]byte(lock))+12000)%op.Slots < op.Slots/2 },
	} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			holds := lockMany(t, p, 1000)
			f.intercept(func(call string) string {
				if words := strings.Fields(call); words[0] == "LOCKEXTEND" && unavailable(words[1]) {
					f.stall(5 * time.Second)
					return "-CLUSTERDOWN no leader\r\n"
				}
				return ""
			})
			time.Sleep(21 * time.Second)
			for lock, hold := range holds {
				if err := context.Cause(hold.Context()); (err != nil) != unavailable(lock) {
					t.Fatalf("%s: %s has ended with %v", name, lock, err)
				}
			}
		})
	}
}

// While the disks are slow, a renewal takes longer than the first attempt waits.
func TestSlowRenewalsKeepTheHolds(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		hold := mustLock(t, p)
		f.intercept(func(call string) string {
			if strings.HasPrefix(call, "LOCKEXTEND") {
				f.stall(4500 * time.Millisecond)
			}
			return ""
		})
		time.Sleep(time.Minute)
		if err := context.Cause(hold.Context()); err != nil {
			t.Error(err)
		}
	})
}

// Servers that are cut off from the majority get no more time than the first attempt.
func TestHolderPassesThreeServersWithoutMajority(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		hold, cutOff := mustLock(t, p), 3
		f.intercept(func(call string) string {
			if cutOff == 0 || call == "PING" {
				return ""
			}
			cutOff--
			f.stall(5 * time.Second)
			return "-CLUSTERDOWN no leader\r\n"
		})
		time.Sleep(time.Minute)
		if err := context.Cause(hold.Context()); err != nil || cutOff != 0 {
			t.Errorf("%v after %d failures", err, 3-cutOff)
		}
	})
}

// Each reply confirms its own hold, and a refusal or a loss concerns no other.
func TestBatchKeepsRepliesApart(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		holds := lockMany(t, p, 10)
		f.take("lock3", "thief", time.Hour)
		f.script(map[string][]string{"LOCKEXTEND lock5": {"-NOPERM no\r\n"}})
		time.Sleep(time.Minute)
		for name, hold := range holds {
			want := map[string]error{"lock3": errTaken, "lock5": errLockOverdue}[name]
			if err := context.Cause(hold.Context()); err != want {
				t.Errorf("%s has ended with %v, want %v", name, err, want)
			}
		}
	})
}

// A silent server is no reason to split a batch.
func TestBatchLeavesASilentConnectionWhole(t *testing.T) {
	balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
		holds := lockMany(t, p, 100)
		n.forget()
		time.Sleep(20 * time.Second)
		if err, dialed := context.Cause(holds["lock0"].Context()), n.dialed.Load()-n.forgotten.Load(); err != nil || dialed != 1 {
			t.Errorf("%v after %d new connections", err, dialed)
		}
	})
}

// A TTL has time for four attempts, which must not all go to connections that were dropped together.
func TestHolderOpensANewConnection(t *testing.T) {
	for _, release := range []bool{false, true} {
		bubble(t, func(t *testing.T, f *fake) {
			n, o := &balancer{}, f.options()
			o.Addrs = strings.Fields("a b c d e")
			p := NewPool(n.through(o))
			defer p.Close()
			for addr := range o.Addrs {
				c := p.get(addr)
				c.connect(t.Context())
				p.reserve(c)
			}
			hold := mustLock(t, p)
			n.forget()
			if !release {
				time.Sleep(time.Minute)
			}
			if lost, err := context.Cause(hold.Context()), hold.Unlock(t.Context()); lost != nil || err != nil || f.owner("x") != "" {
				t.Errorf("the hold has ended with %v, and its release with %v", lost, err)
			}
		})
	}
}

package daemon

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/redis/resp"
	"kahuna/raftgroup/simnet"
)

const fleetSize = 60

// fleet is a set of idle instances, each of which has a lease, three watches and a campaign.
type fleet struct {
	*simulated
	running    sync.WaitGroup
	lateness   atomic.Int64 // the time.Duration by which each reply is late
	open, lost atomic.Int64

	mu     sync.Mutex
	counts map[string]int // of each command, and of "dial"
}

func (f *fleet) count(what string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts[what]++
}

// connect returns a connection that counts its commands, and delays its replies.
func (f *fleet) connect(_ context.Context, _, addr string) (net.Conn, error) {
	node, _ := strconv.Atoi(addr)
	server := f.dial(node).Conn
	near, far := net.Pipe()
	f.count("dial")
	f.open.Add(1)
	go func() {
		defer f.open.Add(-1)
		defer server.Close()
		for in := bufio.NewReader(io.TeeReader(far, server)); ; {
			command, err := resp.ReadReply(in)
			if err != nil {
				return
			}
			f.count(command.Parts[0].Text)
		}
	}()
	go func() {
		defer far.Close()
		for buffer := make([]byte, 4096); ; {
			n, err := server.Read(buffer)
			if err != nil {
				return
			}
			time.Sleep(time.Duration(f.lateness.Load()))
			far.Write(buffer[:n])
		}
	}()
	return near, nil
}

func (f *fleet) runInstance(ctx context.Context, spread bool) {
	p := client.NewPool(client.Options{Addrs: []string{"0", "1", "2"}, Dial: f.connect, Spread: spread})
	defer p.Close()
	defer f.lost.Add(1)
	for range 8 { // These make the pool read its routes.
		p.Get(ctx, "setting")
	}
	lease, err := p.Grant(ctx, 0)
	if err != nil {
		return
	}
	now, _ := p.Timestamp(ctx)
	for i := range 3 {
		f.running.Go(func() {
			for range p.Watch(ctx, fmt.Sprint("prefix", i), now) {
			}
		})
	}
	f.running.Go(func() {
		defer f.lost.Add(1)
		if l, err := p.Election("leader", 0).Campaign(ctx, "me"); err == nil {
			<-l.Context().Done()
		}
	})
	select {
	case <-ctx.Done():
	case <-lease.Context().Done():
	}
}

func (f *fleet) logEntries() (n int) {
	for _, node := range f.Nodes[:3] {
		n += int(node.Stats().Entries)
	}
	return n
}

// costs runs the fleet for 30 s with late replies. It checks the log entries, and the counts for each instance.
func (f *fleet) costs(lateness time.Duration, limits map[string]float64) {
	f.t.Helper()
	const entriesMax = 100 // for 720 renewals
	f.mu.Lock()
	clear(f.counts)
	f.mu.Unlock()
	before := f.logEntries()
	f.lateness.Store(int64(lateness))
	time.Sleep(30 * time.Second)
	f.lateness.Store(0)
	entries := f.logEntries() - before
	f.mu.Lock()
	counts := maps.Clone(f.counts)
	f.mu.Unlock()
	f.t.Logf("replies %v late: %d log entries, %v", lateness, entries, counts)
	for what, n := range counts {
		if each := float64(n) / fleetSize; each > limits[what] {
			f.t.Errorf("replies %v late: %.2f times %s for each instance, want at most %v", lateness, each, what, limits[what])
		}
	}
	time.Sleep(client.TTLDefault)
	if lost := f.lost.Load(); lost > 0 || entries > entriesMax {
		f.t.Errorf("replies %v late: %d losses and %d log entries, want none and at most %d", lateness, lost, entries, entriesMax)
	}
}

func TestFleetCosts(t *testing.T) {
	longtest.SkipIfQuick(t)
	for _, spread := range []bool{false, true} {
		simulate(t, configWith(t), 3, func(s *simulated) {
			s.Net.SetFaults(simnet.Faults{Latency: 100 * time.Microsecond})
			f := &fleet{simulated: s, counts: map[string]int{}}
			ctx, cancel := context.WithCancel(s.t.Context())
			defer time.Sleep(client.TTLDefault) // for the late replies and the releases
			defer f.running.Wait()
			defer cancel()
			for range fleetSize {
				f.running.Go(func() { f.runInstance(ctx, spread) })
				time.Sleep(7 * time.Millisecond)
			}
			time.Sleep(20*time.Second + 30*time.Millisecond)
			if open := f.open.Load(); open > 4*fleetSize {
				s.t.Errorf("%d instances have %d connections, want at most four each", fleetSize, open)
			}
			// The fractions are the checks of the election's leader.
			limits := map[string]float64{"LEASE": 12, "PING": 6, "KWATCH": 10, "LOCK": 10, "KGET": 0.5, "LOCKINFO": 0.1, "dial": 0.05}
			f.costs(0, limits)
			maps.Copy(limits, map[string]float64{"dial": 2.3, "TIMESTAMP": 2.3}) // Each lease tries another node once.
			if !spread {                                                         // A pool with routes also suspects its leader once.
				maps.Copy(limits, map[string]float64{"dial": 4.3, "CLIENT": 1.1, "HELLO": 1.1, "CLUSTER": 2.1})
			}
			f.costs(1500*time.Millisecond, limits)
			limits["dial"] = 2
			f.costs(3*time.Second, limits)
			f.lateness.Store(int64(10 * time.Second))
			time.Sleep(client.TTLDefault)
			f.lateness.Store(0)
			if lost := f.lost.Load(); lost < fleetSize {
				s.t.Errorf("only %d instances reported a loss when no renewal was in time", lost)
			}
		})
	}
}

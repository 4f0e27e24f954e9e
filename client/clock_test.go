package client

import (
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// machine moves the wall clock and the uptime of a pool against its monotonic clock.
type machine struct{ stepped, slept atomic.Int64 }

func machineOf(p *Pool) *machine {
	m, c := &machine{}, p.clock
	c.wallAhead = func(time.Time) time.Duration { return time.Duration(m.stepped.Load() + m.slept.Load()) }
	c.uptime = func() (time.Duration, bool) { return time.Since(c.began) + time.Duration(m.slept.Load()), true }
	c.lastUptime = 0
	return m
}

func (m *machine) step(d time.Duration)    { m.stepped.Add(int64(d)) }
func (m *machine) suspend(d time.Duration) { m.slept.Add(int64(d)) }

func TestSuspendShowsBeforeAnyTimer(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		m := machineOf(p)
		f.serveLeases(noOverride)
		plain, attached := mustLock(t, p), mustAttach(t, p, LockRequest{Names: []string{"y"}})
		m.suspend(14 * time.Second)
		for _, hold := range []*Hold{plain, attached} {
			if left := time.Until(hold.Expiry()); hold.Context().Err() == nil || left != time.Second {
				t.Errorf("%v, with %v left", hold.Context().Err(), left)
			}
		}
		if err := mustLock(t, p).Context().Err(); err != nil {
			t.Errorf("a hold from after the suspend: %v", err)
		}
	})
}

// The machine wakes without a network. The suspend comes before or during the first renewal, which is due after 5 s.
func TestSuspendCountsAgainstTheTTL(t *testing.T) {
	for _, x := range []struct{ at, length, lost time.Duration }{
		{1100 * time.Millisecond, time.Hour, 1250 * time.Millisecond},
		{5100 * time.Millisecond, time.Hour, 5250 * time.Millisecond},
		{1100 * time.Millisecond, 10 * time.Second, 4 * time.Second},
	} {
		balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
			m, hold := machineOf(p), mustLock(t, p)
			n.freeze()
			time.Sleep(x.at)
			m.suspend(x.length)
			wantEnd(t, f, hold.Context(), x.lost, ErrLost)
			if got, want := (<-hold.Renewed()).Sub(f.began), TTLDefault-x.length; got != want {
				t.Errorf("the announced expiry is after %v, want %v", got, want)
			}
		})
	}
}

func TestSuspendBeforeTheReplyCounts(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		m, hold := machineOf(p), mustLock(t, p)
		f.intercept(func(call string) string {
			if strings.HasPrefix(call, "LOCKEXTEND") {
				m.suspend(time.Hour)
			}
			return ""
		})
		wantEnd(t, f, hold.Context(), 5*time.Second, ErrLost)
	})
}

func TestHoldOutlastsShortSuspendsAndSteps(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		m, hold := machineOf(p), mustLock(t, p)
		for _, step := range []time.Duration{time.Hour, -2 * time.Hour, 0} {
			m.step(step)
			m.suspend(11 * time.Second)
			time.Sleep(time.Second)
		}
		if err := hold.Context().Err(); err != nil || len(f.called("LOCKEXTEND")) != 3 {
			t.Errorf("%v after %q", err, f.called("LOCKEXTEND"))
		}
	})
}

func TestUptimeAdvances(t *testing.T) {
	before, ok := uptime()
	if !ok && runtime.GOOS != "linux" && runtime.GOOS != "darwin" {
		t.Skip("this system has no uptime")
	}
	time.Sleep(10 * time.Millisecond)
	if after, _ := uptime(); before <= 0 || after <= before {
		t.Errorf("the uptime went from %v to %v", before, after)
	}
}

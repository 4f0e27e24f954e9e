package workload

import (
	"sync"
	"time"

	"kahuna/tests/checker"
	"kahuna/tests/checker/history"
)

// TTLLocks takes locks with SET NX PX, as lock libraries for Redis do, and lets them expire. It judges
// them by the real time of the test process. It needs a Conn.
type TTLLocks struct {
	w    *Workload
	keys []string

	mu     sync.Mutex
	grants []checker.TTLGrant
	// excused lists the intervals in which cluster time may jump forward. The last one ends at
	// history.Never until a client has seen that cluster time is not behind.
	excused []checker.Interval
	// probeFrom is the time from which clients look for the end of the last interval.
	probeFrom time.Duration
}

// clocksSettle is how long a reading of a wrong clock may still take effect after the clock was corrected.
const clocksSettle = 2 * time.Second

// NewTTLLocks returns the workload. It judges nothing until cluster time has caught up with real time,
// because an earlier fault may have left it behind.
func NewTTLLocks(w *Workload) *TTLLocks {
	return &TTLLocks{w: w, keys: numbered("nx."+w.prefix, 3), excused: []checker.Interval{{To: history.Never}}}
}

// Excuse reports that cluster time was allowed to jump between from and now, for example because the
// clocks of a majority were wrong. The clocks must be right again.
func (l *TTLLocks) Excuse(from time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last := &l.excused[len(l.excused)-1]; last.To == history.Never {
		last.From = min(last.From, from)
	} else {
		l.excused = append(l.excused, checker.Interval{From: from, To: history.Never})
	}
	l.probeFrom = l.w.Now() + clocksSettle
}

// Step tries to take each lock.
func (l *TTLLocks) Step(c *Client) {
	l.probe(c)
	for _, key := range l.keys {
		ttl := time.Duration(2000+c.Rng.IntN(3000)) * time.Millisecond
		call := l.w.Now()
		r, ok := c.call("SET", key, c.Unique("owner"), "NX", "PX", ttl.Milliseconds())
		if !ok || r.Nil() {
			continue
		}
		l.mu.Lock()
		l.grants = append(l.grants, checker.TTLGrant{Key: key, Call: call, Return: l.w.Now(), TTL: ttl})
		l.mu.Unlock()
		l.w.Count("TTL lock grants", 1)
	}
}

// probe ends the last excused interval if cluster time is no longer behind real time.
func (l *TTLLocks) probe(c *Client) {
	call := l.w.Now()
	if !l.mayEndExcuse(call) {
		return
	}
	ts, err := c.Timestamp()
	if err != nil || time.Since(time.UnixMilli(ts.UnixMilli())) > checker.TTLSlack/2 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if last := &l.excused[len(l.excused)-1]; call >= l.probeFrom {
		last.To = min(last.To, l.w.Now())
	}
}

func (l *TTLLocks) mayEndExcuse(now time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.excused[len(l.excused)-1].To == history.Never && now >= l.probeFrom
}

// Check returns the violations. The clients must have stopped.
func (l *TTLLocks) Check() []string {
	found, judged := checker.TTLLocks(l.grants, l.excused)
	l.w.Count("TTL lock handovers judged", judged)
	return found
}

package durability

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/framework/wire"
	"kahuna/tests/workload"
)

// pair is two keys and a counter that one client writes in one transaction, so the keys are always
// equal. They are on three partitions or on one.
type pair struct {
	w           *Workload
	a, b, count string

	mu         sync.Mutex
	candidates []string // possible values; "" means absent
	bounds     bounds
	blocked    bool // a killed server's transaction blocked the last read
}

func newPair(w *Workload, name string, apart bool) *pair {
	quarters := [3]int{0, 1, 2}
	if !apart {
		quarters = [3]int{3, 3, 3}
	}
	return &pair{w: w, a: place(name+":a", quarters[0]), b: place(name+":b", quarters[1]), count: place(name+":n", quarters[2]),
		candidates: []string{""}}
}

// place appends a number to name so that it hashes to the given one of four partitions.
func place(name string, quarter int) string {
	for i := 0; ; i++ {
		if n := fmt.Sprint(name, i); int(op.Slot([]byte(n)))*4/op.Slots == quarter {
			return n
		}
	}
}

func (p *pair) write(stamp string) *step {
	return &step{[][]string{{"MULTI"}, {"SET", p.a, stamp}, {"SET", p.b, stamp}, {"INCR", p.count}, {"EXEC"}}, func(end workload.Outcome, r *wire.Reply) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.bounds.add(end, 1)
		switch {
		case end == workload.Unknown:
			p.candidates = append(p.candidates, stamp)
		case end == workload.Acked && len(r.Parts) == 3 && r.Parts[0].Text == "OK" && r.Parts[1].Text == "OK" && r.Parts[2].Kind == ':':
			p.candidates = []string{stamp}
		case end == workload.Acked:
			p.w.violate("EXEC on %s returned %s", p.a, shown(r))
		}
	}}
}

// read reads both keys in one transaction.
func (p *pair) read() *step {
	return &step{[][]string{{"MULTI"}, {"GET", p.a}, {"GET", p.b}, {"EXEC"}}, func(end workload.Outcome, r *wire.Reply) {
		if end == workload.Acked && (len(r.Parts) != 2 || r.Parts[0].Text != r.Parts[1].Text) {
			p.w.violate("%s and %s are read together as %s", p.a, p.b, shown(r))
		}
	}}
}

// blockedMax bounds how long an abandoned transaction may block a key. tryReadTimeout is how long
// tryRead waits.
const (
	blockedMax     = 40 * time.Second
	tryReadTimeout = 250 * time.Millisecond
)

// check reads the pair. A transaction with an unknown outcome may block it; without Depth.All, the
// pair is then left for the next check.
func (p *pair) check(addr string, depth Depth) error {
	p.mu.Lock()
	suspect := len(p.candidates) > 1
	p.blocked = false
	p.mu.Unlock()
	if suspect && !depth.All {
		p.tryRead(addr)
		return nil
	}
	c, err := wire.Dial(addr, replyTimeout)
	if err != nil {
		return err
	}
	defer c.Close()
	for began := time.Now(); ; {
		found, err := p.get(c)
		if err != nil {
			return err
		}
		if !found.again() {
			p.observe(found, depth.Fixed)
			return nil
		}
		if time.Since(began) > blockedMax {
			return fmt.Errorf("%s is still blocked: %v", p.a, found)
		}
	}
}

// tryRead checks the pair unless it is blocked.
func (p *pair) tryRead(addr string) {
	c, err := wire.Dial(addr, tryReadTimeout)
	if err == nil {
		defer c.Close()
		var found *values
		if found, err = p.get(c); err == nil && !found.again() {
			p.observe(found, false)
			return
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blocked = true
}

// values holds the replies for the three keys.
type values struct{ a, b, count *wire.Reply }

func (v *values) again() bool {
	for _, r := range []*wire.Reply{v.a, v.b, v.count} {
		if strings.HasPrefix(r.Err(), "TRYAGAIN ") {
			return true
		}
	}
	return false
}

func (v *values) String() string { return fmt.Sprint(v.a, v.b, v.count) }

// get reads the keys one by one, which is safe because no client is running.
func (p *pair) get(c *wire.Conn) (*values, error) {
	v := new(values)
	for key, to := range map[string]**wire.Reply{p.a: &v.a, p.b: &v.b, p.count: &v.count} {
		r, err := c.Do("GET", key)
		if err != nil {
			return nil, err
		}
		if r.Err() != "" && !strings.HasPrefix(r.Err(), "TRYAGAIN ") {
			return nil, fmt.Errorf("GET %s returned %s", key, shown(r))
		}
		*to = r
	}
	return v, nil
}

func (p *pair) observe(v *values, fixed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch found := textOf(v.a); {
	case found != textOf(v.b):
		p.w.violate("%s is %s and %s is %s: half a transaction", p.a, shown(v.a), p.b, shown(v.b))
	case !slices.Contains(p.candidates, found):
		p.w.violate("%s is %s, which is none of %q", p.a, shown(v.a), p.candidates)
	case !fixed:
		p.candidates = []string{found}
	}
	n, err := number(v.count)
	if err != nil {
		p.w.violate("%s is %s", p.count, shown(v.count))
	}
	p.bounds.observe(p.w, p.count, n, fixed)
}

func (p *pair) isBlocked() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.blocked
}

// textOf returns a key's value. An error reply yields a value that was never written.
func textOf(r *wire.Reply) string {
	if r.Nil() {
		return ""
	}
	return r.Text
}

package durability

import (
	"fmt"
	"strconv"
	"sync"
	"time"

	"kahuna/tests/checker"
	"kahuna/tests/framework/wire"
	"kahuna/tests/workload"
)

// bounds bounds an increasing number between base+acked and base+acked+unknown. The caller must
// synchronise access.
type bounds struct{ base, acked, unknown int64 }

func (t *bounds) add(end workload.Outcome, n int64) {
	switch end {
	case workload.Acked:
		t.acked += n
	case workload.Unknown:
		t.unknown += n
	}
}

// observe checks a value against the bounds and, unless fixed, makes it the new base.
func (t *bounds) observe(w *Workload, what string, found int64, fixed bool) {
	if low, high := t.base+t.acked, t.base+t.acked+t.unknown; found < low || found > high {
		w.violate("%s is at %d, want %d to %d", what, found, low, high)
	}
	if !fixed {
		*t = bounds{base: found}
	}
}

// series records the numbers that one counter, sequence or the timestamp oracle has issued.
type series struct {
	w    *Workload
	name string

	rangesMu sync.Mutex
	ranges   []checker.Range
	high     int64 // largest number issued
	reported map[string]bool
}

func (w *Workload) newSeries(name string) *series {
	s := &series{w: w, name: name, reported: map[string]bool{}}
	w.series = append(w.series, s)
	return s
}

// now returns a logical time that is later than all earlier ones.
func (w *Workload) now() time.Duration { return time.Duration(w.clock.Add(1)) }

// issued records that a request sent at call has received n numbers from first.
func (s *series) issued(call time.Duration, first int64, n int) {
	s.rangesMu.Lock()
	defer s.rangesMu.Unlock()
	s.ranges = append(s.ranges, checker.Range{Call: call, Return: s.w.now(), First: first, N: int64(n)})
	s.high = max(s.high, first+int64(n)-1)
}

// newViolations returns the violations that no earlier call has returned.
func (s *series) newViolations() (found []string) {
	s.rangesMu.Lock()
	defer s.rangesMu.Unlock()
	for _, v := range checker.Monotonic(s.name, s.ranges) {
		if !s.reported[v] {
			s.reported[v], found = true, append(found, v)
		}
	}
	return found
}

// counter is a key that all clients increment.
type counter struct {
	*series
	mu sync.Mutex
	bounds
}

func (c *counter) increment() *step {
	call := c.w.now()
	return &step{[][]string{{"INCR", c.name}}, func(end workload.Outcome, r *wire.Reply) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.add(end, 1); end == workload.Acked {
			c.issued(call, r.Int, 1)
		}
	}}
}

func (c *counter) check(w *Workload, conn *wire.Conn, fixed bool) error {
	n, err := readInt(conn, "GET", c.name)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.observe(w, c.name, n, fixed)
	return nil
}

// readInt reads an integer that is stored as text. A missing key counts as 0.
func readInt(c *wire.Conn, args ...string) (int64, error) {
	r, err := c.Do(args...)
	if err != nil {
		return 0, err
	}
	return number(r)
}

func number(r *wire.Reply) (int64, error) {
	if r.Nil() {
		return 0, nil
	}
	return strconv.ParseInt(r.Text, 10, 64)
}

// timestamp allocates n timestamps.
func (w *Workload) timestamp(n int) *step {
	call := w.now()
	return &step{[][]string{{"TIMESTAMP", "COUNT", fmt.Sprint(n)}}, func(end workload.Outcome, r *wire.Reply) {
		if end == workload.Acked {
			w.timestamps.issued(call, r.Int, n)
		}
	}}
}

// checkTimestamp checks that a new timestamp is above all earlier ones. The timestamp of a server
// on a copy of the data is not recorded, because the original may issue it too.
func (w *Workload) checkTimestamp(conn *wire.Conn, copied bool) error {
	call := w.now()
	r, err := conn.Do("TIMESTAMP")
	switch {
	case err != nil:
		return err
	case r.Kind != ':':
		return fmt.Errorf("TIMESTAMP returned %s", shown(r))
	case r.Int <= w.timestamps.high:
		w.violate("TIMESTAMP returned %d after %d", r.Int, w.timestamps.high)
	case !copied:
		w.timestamps.issued(call, r.Int, 1)
	}
	return nil
}

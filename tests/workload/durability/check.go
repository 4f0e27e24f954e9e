package durability

import (
	"errors"
	"sync"

	"kahuna/tests/framework/wire"
)

// Depth selects what Check does.
type Depth struct {
	// Resolve retries the IDEM requests with an unknown outcome, which writes.
	Resolve bool
	// Copy means that the server runs on a copy of the data, so others may reissue its timestamps.
	Copy bool
	// Fixed keeps the values found from narrowing what later checks accept.
	Fixed bool
	// All reads every acknowledged write. Otherwise Check reads only the end of each journal and
	// skips blocked pairs.
	All bool
}

// journalTail is how many entries of each journal Check reads without Depth.All.
const journalTail = 150

// Check compares the data of the server at addr with the acknowledged operations, and records any
// violation. No client may be running. An error means that the server could not be read.
func (w *Workload) Check(addr string, depth Depth) error {
	c, err := wire.Dial(addr, replyTimeout)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := w.checkShared(c, depth); err != nil {
		return err
	}
	errs := make([]error, len(w.clients))
	var all sync.WaitGroup
	for i, a := range w.clients {
		all.Go(func() { errs[i] = a.check(addr, depth) })
	}
	all.Wait()
	return errors.Join(errs...)
}

func (w *Workload) checkShared(c *wire.Conn, depth Depth) error {
	if err := w.checkTimestamp(c, depth.Copy); err != nil {
		return err
	}
	for _, n := range w.counters {
		if err := n.check(w, c, depth.Fixed); err != nil {
			return err
		}
	}
	for _, s := range w.sequences {
		if err := s.check(w, c, depth); err != nil {
			return err
		}
	}
	return w.hot.check(w, c)
}

func (a *client) check(addr string, depth Depth) error {
	c, err := wire.Dial(addr, replyTimeout)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, g := range a.registers {
		if err := g.check(c, depth.Fixed); err != nil {
			return err
		}
	}
	for _, p := range a.pairs {
		if err := p.check(addr, depth); err != nil {
			return err
		}
	}
	for _, l := range a.locks {
		if err := l.check(c, depth.Fixed); err != nil {
			return err
		}
	}
	from := 0
	if !depth.All {
		from = len(a.journal.acked) - journalTail
	}
	return a.journal.check(c, max(0, from))
}

// Keys returns the number of acknowledged journal entries.
func (w *Workload) Keys() (n int) {
	for _, a := range w.clients {
		n += len(a.journal.acked)
	}
	return n
}

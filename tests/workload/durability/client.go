package durability

import (
	"fmt"
	"math/rand/v2"
	"time"

	"kahuna/tests/framework/wire"
)

// replyTimeout bounds the wait for a reply. It exceeds all of the server's own timeouts.
const replyTimeout = 30 * time.Second

// client is the only writer of its registers, pairs, locks and journal.
type client struct {
	w         *Workload
	id        int
	rand      *rand.Rand
	registers []*register
	pairs     []*pair
	locks     []*lock
	journal   *journal
	steps     int
}

func newClient(w *Workload, prefix string, id int, seed uint64) *client {
	a := &client{w: w, id: id, rand: newRand(seed, uint64(id))}
	for i := range 24 {
		a.registers = append(a.registers, &register{w: w, key: fmt.Sprintf("%sr:%d:%d", prefix, id, i), deletes: i%4 == 3,
			candidates: []version{{absent: true}}})
	}
	for i := range 3 {
		a.pairs = append(a.pairs, newPair(w, fmt.Sprintf("%sp:%d:%d", prefix, id, i), i < 2))
	}
	for i := range 3 {
		a.locks = append(a.locks, newLock(w, fmt.Sprintf("%sl:%d:%d", prefix, id, i)))
	}
	a.journal = &journal{w: w, prefix: fmt.Sprintf("%sj:%d:", prefix, id)}
	return a
}

// run sends operations until the workload ends or the connection is lost.
func (a *client) run(addr string) {
	c, err := wire.Dial(addr, replyTimeout)
	if err != nil {
		a.lost(err)
		return
	}
	defer c.Close()
	for !a.w.isEnding() {
		if err := a.round(c); err != nil {
			a.lost(err)
			return
		}
	}
}

func (a *client) lost(err error) {
	if !a.w.isEnding() {
		a.w.violate("client %d lost its connection while the server ran: %v", a.id, err)
	}
}

// round pipelines one to eight steps and records the outcome of each.
func (a *client) round(c *wire.Conn) error {
	n := []int{1, 1, 1, 3, 8}[a.rand.IntN(5)]
	var steps []*step
	var commands [][]string
	for range n {
		s := a.choose()
		steps = append(steps, s)
		commands = append(commands, s.commands...)
	}
	err := c.Send(commands...)
	for _, s := range steps {
		var last *wire.Reply
		for range s.commands {
			if err == nil {
				last, err = c.Receive()
			}
		}
		if err != nil {
			last = nil
		}
		a.w.record(s, last)
	}
	return err
}

// A few values are largeTimes larger, up to largeBytesMax, so that some batches fill log segments.
const (
	largeTimes    = 100
	largeBytesMax = 1 << 20
)

// size returns the size of the next journal value.
func (a *client) size() int {
	n := a.rand.IntN(a.w.ValueBytesMax)
	if a.rand.IntN(150) == 0 {
		n = min(n*largeTimes, largeBytesMax)
	}
	return n
}

// choose returns a random step.
func (a *client) choose() *step {
	a.steps++
	w, r := a.w, a.rand
	stamp := fmt.Sprintf("%d.%d", a.id, a.steps)
	switch n := r.IntN(100); {
	case n < 25:
		return a.registers[r.IntN(len(a.registers))].write(stamp, r)
	case n < 45:
		return a.journal.append(a.size())
	case n < 53:
		return w.counters[r.IntN(len(w.counters))].increment()
	case n < 61:
		return w.sequences[r.IntN(len(w.sequences))].next(w, 1+r.IntN(3))
	case n < 68:
		return w.sequences[r.IntN(len(w.sequences))].nextIdem(w, "k"+stamp, 1+r.IntN(2))
	case n < 78:
		return a.locks[r.IntN(len(a.locks))].change(stamp)
	case n < 82:
		return w.hot.change(w, fmt.Sprintf("client %d", a.id))
	case n < 92:
		if p := a.pairs[r.IntN(len(a.pairs))]; !p.isBlocked() {
			return p.write(stamp)
		}
	case n < 96:
		other := w.clients[r.IntN(len(w.clients))]
		if p := other.pairs[r.IntN(len(other.pairs))]; !p.isBlocked() {
			return p.read()
		}
	}
	return w.timestamp(1 + r.IntN(3))
}

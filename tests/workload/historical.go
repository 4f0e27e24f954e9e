package workload

import (
	"sync"

	"kahuna/internal/op"
	"kahuna/tests/checker"
	"kahuna/tests/checker/history"
)

// Historical reads the registers at past timestamps, reusing the timestamps. It needs a Conn.
type Historical struct {
	w *Workload

	mu     sync.Mutex
	times  []op.Timestamp // timestamps used so far
	events []*history.Event
}

// NewHistorical returns the historical read workload.
func NewHistorical(w *Workload) *Historical { return &Historical{w: w} }

// Step reads a register at a new timestamp or at one that was used before.
func (h *Historical) Step(c *Client) {
	at, err := h.timestamp(c)
	if err != nil {
		return
	}
	key := c.Pick(h.w.Registers)
	e := &history.Event{Client: c.ID, Node: c.conn().Name(), Op: &op.Get{Key: key}, At: at, Call: h.w.Now()}
	r, ok := c.call("KGET", key, "ASOF", at, "META")
	if !ok {
		return
	}
	e.Return, e.Result = h.w.Now(), getResult(r)
	h.w.countAck(e.Node, "historical reads")
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events = append(h.events, e)
}

func (h *Historical) timestamp(c *Client) (op.Timestamp, error) {
	h.mu.Lock()
	recent := h.times[max(0, len(h.times)-64):]
	h.mu.Unlock()
	if len(recent) > 0 && c.Rng.IntN(3) > 0 {
		return recent[c.Rng.IntN(len(recent))], nil
	}
	at, err := c.Timestamp()
	if err == nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.times = append(h.times, at)
	}
	return at, err
}

// Check compares the reads with the registers' final versions. Call it after Workload.Finish.
func (h *Historical) Check() []string { return checker.Versions(h.events, h.w.final.versions) }

package workload

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"

	"kahuna/tests/checker"
	"kahuna/tests/checker/history"
	"kahuna/tests/framework/wire"
)

// Stream adds entries to a stream and consumes them in a group. The consumers leave some entries
// pending, which they read again or claim from each other later. It needs a Conn.
type Stream struct {
	w        *Workload
	key      string
	hasGroup atomic.Bool

	mu      sync.Mutex
	history checker.StreamHistory
}

const streamGroup = "workers"

// NewStream returns the consumer group workload. Its key is outside the workload's prefix, whose
// change feed expects strings.
func NewStream(w *Workload) *Stream { return &Stream{w: w, key: "events." + w.prefix} }

func (x *Stream) update(change func(*checker.StreamHistory)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	change(&x.history)
}

// Step adds an entry, or takes some and acknowledges most of them.
func (x *Stream) Step(c *Client) {
	if !x.ensureGroup(c) {
		return
	}
	consumer, count := fmt.Sprint("consumer", c.ID), 1+c.Rng.IntN(3)
	var taken []checker.Entry
	switch n := c.Rng.IntN(100); {
	case n < 50:
		x.add(c)
	case n < 65:
		taken = x.read(c, count, true, "XREADGROUP", "GROUP", streamGroup, consumer, "COUNT", count, "STREAMS", x.key, ">")
	case n < 85:
		taken = x.read(c, count, true, "XREADGROUP", "GROUP", streamGroup, consumer, "COUNT", count, "BLOCK", 300, "STREAMS", x.key, ">")
	case n < 92:
		taken = x.read(c, count, false, "XREADGROUP", "GROUP", streamGroup, consumer, "COUNT", count, "STREAMS", x.key, 0)
	default:
		taken = x.read(c, count, false, "XAUTOCLAIM", x.key, streamGroup, consumer, c.Rng.IntN(200), 0, "COUNT", count)
	}
	for _, e := range taken {
		if c.Rng.IntN(4) > 0 {
			x.acknowledge(c, e.ID)
		}
	}
}

// ensureGroup creates the group if necessary, and reports whether it exists.
func (x *Stream) ensureGroup(c *Client) bool {
	if x.hasGroup.Load() {
		return true
	}
	replies, end := c.conn().send(command("XGROUP", "CREATE", x.key, streamGroup, 0, "MKSTREAM"))
	if end == Acked && !strings.HasPrefix(replies[0].Err(), "BUSYGROUP ") {
		end = c.conn().classify("XGROUP CREATE", replies[0])
	}
	if c.ok(end) {
		x.hasGroup.Store(true)
	}
	return end == Acked
}

// add adds an entry. The payloads are long enough for the stream to grow into pages.
func (x *Stream) add(c *Client) {
	add := checker.StreamAdd{Call: x.w.Now(), Return: history.Never,
		Payload: string(c.Unique("event")) + strings.Repeat("-", c.Rng.IntN(600))}
	r, end := c.conn().Call("XADD", x.key, "*", "payload", add.Payload)
	if c.ok(end) {
		add.ID, add.Return = r.Text, x.w.Now()
		x.w.Count("stream entries added", 1)
	}
	if end != Rejected {
		x.update(func(h *checker.StreamHistory) { h.Adds = append(h.Adds, add) })
	}
}

// read runs an XREADGROUP or XAUTOCLAIM that returns at most count entries.
func (x *Stream) read(c *Client, count int, onlyNew bool, args ...any) []checker.Entry {
	d := checker.Delivery{New: onlyNew, Call: x.w.Now()}
	r, end := c.conn().Call(command(args...)...)
	d.Return = x.w.Now()
	if end == Unknown && onlyNew {
		x.update(func(h *checker.StreamHistory) { h.UnknownReads += count })
	}
	if !c.ok(end) || r.Nil() {
		return nil
	}
	if args[0] == "XREADGROUP" {
		r = r.Parts[0] // the key and its entries
	}
	d.Entries = entriesOf(r.Parts[1])
	x.update(func(h *checker.StreamHistory) { h.Deliveries = append(h.Deliveries, d) })
	if !onlyNew {
		x.w.Count("stream entries delivered again", len(d.Entries))
	}
	return d.Entries
}

func entriesOf(list *wire.Reply) (all []checker.Entry) {
	for _, r := range list.Parts {
		e := checker.Entry{ID: r.Parts[0].Text}
		if payload := r.Parts[1].Field("payload"); payload != nil {
			e.Payload = payload.Text
		}
		all = append(all, e)
	}
	return all
}

func (x *Stream) acknowledge(c *Client, id string) {
	ack := checker.StreamAck{ID: id, Return: history.Never}
	r, end := c.conn().Call("XACK", x.key, streamGroup, id)
	if c.ok(end) {
		ack.Removed, ack.Return = r.Int == 1, x.w.Now()
		x.w.Count("stream entries acknowledged", int(r.Int))
	}
	if end != Rejected {
		x.update(func(h *checker.StreamHistory) { h.Acks = append(h.Acks, ack) })
	}
}

// Finish reads the entries and the state of the group.
func (x *Stream) Finish(c *Client) error {
	if !x.hasGroup.Load() {
		return nil
	}
	replies, end := c.conn().exec(command("XRANGE", x.key, "-", "+"),
		command("XPENDING", x.key, streamGroup, "-", "+", math.MaxInt32), command("XINFO", "GROUPS", x.key))
	if !c.ok(end) {
		return errors.New("cannot read the stream")
	}
	x.history.Entries = entriesOf(replies[0])
	for _, pending := range replies[1].Parts {
		x.history.Pending = append(x.history.Pending, pending.Parts[0].Text)
	}
	x.history.LastDelivered = replies[2].Parts[0].Field("last-delivered-id").Text
	return nil
}

// Check returns the violations. A run in which no entry was acknowledged is one.
// Call it after Finish.
func (x *Stream) Check() []string {
	found := checker.Stream(x.history)
	if x.w.Seen("stream entries acknowledged") == 0 {
		found = append(found, "stream: vacuous run: no entry was acknowledged")
	}
	return found
}

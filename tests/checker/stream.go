package checker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"kahuna/tests/checker/history"
)

// StreamHistory is what clients observed of a stream that is never trimmed, and of one consumer group
// that reads it from the start. It has no rejected calls.
type StreamHistory struct {
	Adds       []StreamAdd
	Deliveries []Delivery
	Acks       []StreamAck
	// UnknownReads is the most entries that the reads of new entries with an unknown outcome can
	// have taken.
	UnknownReads int

	// The final state, read in one snapshot.

	Entries       []Entry
	Pending       []string
	LastDelivered string
}

// Entry is an entry of a stream. Its payload is unique.
type Entry struct{ ID, Payload string }

// StreamAdd is an XADD. If its outcome is unknown, it has no ID and Return is history.Never.
type StreamAdd struct {
	Entry
	Call, Return time.Duration
}

// Delivery is a reply with entries for a consumer.
type Delivery struct {
	Entries      []Entry
	New          bool // it is a reply to XREADGROUP with ">"; other deliveries repeat pending entries
	Call, Return time.Duration
}

// StreamAck is an XACK of an entry that was delivered. If its outcome is unknown, Return is
// history.Never.
type StreamAck struct {
	ID      string
	Removed bool // the reply was 1
	Return  time.Duration
}

// Stream checks that no entry is lost, invented or out of order, that the group delivers each entry
// as new once, and that it keeps the entry pending exactly until its XACK.
func Stream(h StreamHistory) []string {
	c := &streamCheck{StreamHistory: h, ranks: map[Entry]int{}}
	c.checkEntries()
	c.checkNewDeliveries()
	c.checkAcks()
	return c.found
}

type streamCheck struct {
	StreamHistory
	ranks map[Entry]int // the indexes into Entries
	found []string
}

func (c *streamCheck) report(format string, args ...any) {
	c.found = append(c.found, violation("stream", nil, format, args...))
}

// compareIDs orders two IDs. It takes what it cannot parse for zero.
func compareIDs(a, b string) int {
	var x, y [2]uint64
	_, _ = fmt.Sscanf(a, "%d-%d", &x[0], &x[1])
	_, _ = fmt.Sscanf(b, "%d-%d", &y[0], &y[1])
	return slices.Compare(x[:], y[:])
}

// checkEntries compares the final entries with the additions.
func (c *streamCheck) checkEntries() {
	unmatched := map[string]StreamAdd{}
	for _, add := range c.Adds {
		unmatched[add.Payload] = add
	}
	var applied []StreamAdd
	for i, e := range c.Entries {
		c.ranks[e] = i
		if i > 0 && compareIDs(c.Entries[i-1].ID, e.ID) >= 0 {
			c.report("the IDs do not rise: %s follows %s", e.ID, c.Entries[i-1].ID)
		}
		add, submitted := unmatched[e.Payload]
		if !submitted {
			c.report("entry %s (%.40q) was added twice, was rejected or was never submitted", e.ID, e.Payload)
			continue
		}
		delete(unmatched, e.Payload)
		add.ID = e.ID
		applied = append(applied, add)
	}
	for _, add := range c.Adds {
		if _, stored := c.ranks[add.Entry]; !stored && add.Return != history.Never {
			c.report("entry %s (%.40q) was acknowledged, but is lost", add.ID, add.Payload)
		}
	}
	c.checkOrder("added", applied)
}

// checkOrder checks that a call has a higher ID than all that returned before it.
func (c *streamCheck) checkOrder(verb string, calls []StreamAdd) {
	highest := "0-0"
	inRealTime(calls, func(a StreamAdd) span { return span{a.Call, a.Return} },
		func(a StreamAdd) { highest = slices.MaxFunc([]string{highest, a.ID}, compareIDs) },
		func(a StreamAdd) {
			if compareIDs(a.ID, highest) < 0 {
				c.report("entry %s was %s after %s", a.ID, verb, highest)
			}
		})
}

// checkNewDeliveries checks that the group has handed out a prefix of the stream once, in order.
func (c *streamCheck) checkNewDeliveries() {
	var calls []StreamAdd
	delivered := map[string]bool{}
	for _, d := range c.Deliveries {
		for i, e := range d.Entries {
			rank, stored := c.ranks[e]
			switch {
			case !stored:
				c.report("entry %s (%.40q) was delivered, but is not in the stream", e.ID, e.Payload)
			case compareIDs(e.ID, c.LastDelivered) > 0:
				c.report("entry %s was delivered, but the group is back at %s", e.ID, c.LastDelivered)
			case d.New && delivered[e.ID]:
				c.report("entry %s was delivered as new twice", e.ID)
			case d.New && i > 0 && rank != c.ranks[d.Entries[i-1]]+1:
				c.report("a read returned %s directly after %s", e.ID, d.Entries[i-1].ID)
			}
			if d.New {
				delivered[e.ID] = true
				calls = append(calls, StreamAdd{e, d.Call, d.Return})
			}
		}
	}
	c.checkOrder("delivered", calls)
	skipped := slices.DeleteFunc(c.consumed(), func(id string) bool { return delivered[id] })
	if len(skipped) > c.UnknownReads {
		c.report("the group skipped %d entries, such as %s, but reads with an unknown outcome explain only %d",
			len(skipped), skipped[0], c.UnknownReads)
	}
}

// consumed returns the IDs up to the group's final position.
func (c *streamCheck) consumed() (ids []string) {
	for _, e := range c.Entries {
		if compareIDs(e.ID, c.LastDelivered) <= 0 {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

// checkAcks checks that an entry leaves the pending entries by its XACK, and only by that.
func (c *streamCheck) checkAcks() {
	ackedAt := map[string]time.Duration{} // the first return of an XACK
	removed, mayBeRemoved := map[string]bool{}, map[string]bool{}
	for _, ack := range c.Acks {
		if ack.Removed && removed[ack.ID] {
			c.report("XACK returned 1 twice for entry %s", ack.ID)
		}
		removed[ack.ID] = removed[ack.ID] || ack.Removed
		mayBeRemoved[ack.ID] = mayBeRemoved[ack.ID] || ack.Removed || ack.Return == history.Never
		if ack.Return != history.Never {
			ackedAt[ack.ID] = min(ack.Return, cmp.Or(ackedAt[ack.ID], history.Never))
		}
	}
	for _, d := range c.Deliveries {
		for _, e := range d.Entries {
			if at, acked := ackedAt[e.ID]; acked && at < d.Call {
				c.report("entry %s was delivered at %v, after its XACK at %v", e.ID, d.Call, at)
			}
		}
	}
	pending := setOf(c.Pending)
	for _, id := range c.consumed() {
		_, acked := ackedAt[id]
		switch {
		case pending[id] && acked:
			c.report("entry %s is pending after its XACK", id)
		case !pending[id] && !mayBeRemoved[id]:
			c.report("entry %s is not pending, but no XACK removed it", id)
		}
	}
}

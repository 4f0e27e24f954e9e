package fsm

import (
	"math"
	"slices"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/locks"
)

// LeaseClock measures, in milliseconds, the time for which the partition's locks have been served
// by a leader. Each hold stores the reading at which its TTL began, so a new leader can compute
// the remaining time of every lease without any write per lock.
//
// Each entry carries the time for which its leader had been serving in the term, on the leader's
// monotonic clock. Applying the entry advances the clock by the growth of that time. Time after a
// leader's last entry, without a leader, or while the partition is frozen is never counted. The
// difference of two readings is therefore at most the real time between their entries, and no lease
// ends early. Wall clocks play no part.
//
// The clocks of two partitions diverge, and a merge cannot rewrite all holds. The merged clock
// keeps a segment for each range, and all segments advance together. A partition without locks has
// no segments.
type LeaseClock struct {
	term   uint64 // the term of the last entry
	served int64  // the highest Entry.ServedMilli in that term, or servedUnknown
	// segments is in key order. States share it, so it is replaced and never modified.
	segments []leaseSegment
	// permanent is set once the range has had a record in op.SpaceLease. These are not counted, so
	// the segments then stay even without locks.
	permanent bool
}

// servedUnknown means that the next entry of the term only sets served and adds no time.
const servedUnknown = math.MaxInt64

// leaseSegment is the clock of the keys up to the next segment.
type leaseSegment struct {
	from op.Position // zero in the first segment
	now  int64
	// origin is the start of the leases that were granted at cluster version 1.
	origin int64
}

func (c *LeaseClock) visit(w *codec.Wire) {
	codec.Uint(w, &c.term)
	codec.UintMax(w, &c.served, servedUnknown)
	codec.List(w, &c.segments, func(s *leaseSegment) { visitAll(w, &s.from, &s.now, &s.origin) })
	w.Bool(&c.permanent)
}

// These limits bound the segments in the partition's record.
const (
	leaseSegmentsMax     = 64
	leaseSegmentBytesMax = 16 << 10 // the total length of their bounds
)

// Remaining returns the time for which a hold's TTL must still run after the last applied entry.
func (c *LeaseClock) Remaining(lock []byte, h *locks.Hold) (milli int64) {
	return c.remaining(lock, h.TTLMilli, h.Started)
}

// RemainingOf is Remaining for the lease whose record has the given key.
func (c *LeaseClock) RemainingOf(key []byte, l *op.LeaseState) (milli int64) {
	return c.remaining(key, l.TTLMilli+l.SlackMilli, l.Started)
}

func (c *LeaseClock) remaining(key []byte, ttlMilli, started int64) int64 {
	if len(c.segments) == 0 {
		return ttlMilli
	}
	s := &c.segments[c.find(op.Position{Slot: op.Slot(key), Name: key})]
	if started == 0 {
		started = s.origin
	}
	return max(0, ttlMilli-max(0, s.now-started))
}

// find returns the index of the segment that contains a position.
func (c *LeaseClock) find(p op.Position) int {
	i := len(c.segments) - 1
	for i > 0 && Compare(p, c.segments[i].from) < 0 {
		i--
	}
	return i
}

// start gives the clock a segment if it has none. Any first reading would be correct. Taking it
// from a timestamp keeps the clocks of different partitions close to each other.
func (c *LeaseClock) start(ts op.Timestamp) {
	if len(c.segments) == 0 {
		c.segments = []leaseSegment{{now: ts.UnixMilli(), origin: ts.UnixMilli() + 1}}
	}
}

// stamp returns the start of a lease that begins in the current entry. It rounds up, because
// Entry.ServedMilli is rounded down.
func (c *LeaseClock) stamp(lock []byte, ts op.Timestamp) int64 {
	c.start(ts)
	return c.segments[c.find(op.Position{Slot: op.Slot(lock), Name: lock})].now + 1
}

// advanceLeaseClock accounts for an entry that was proposed in the log's term.
func (s *State) advanceLeaseClock(e *Entry) {
	c := &s.Leases
	if s.Version < op.V2 || e.Version < op.V2 && len(e.Batches) == 0 {
		return
	}
	before := c.served
	if c.term != e.Term {
		before = 0
	}
	c.term, c.served = e.Term, e.ServedMilli
	switch {
	case e.Version < op.V2: // The entry has no ServedMilli, but may start leases.
		c.served = servedUnknown
	case before == servedUnknown:
	case before >= e.ServedMilli: // An entry without operations may overtake others.
		c.served = before
	case len(c.segments) == 0 || !s.serves():
	case s.Live[op.SpaceLock] == 0 && s.Intents == 0 && !s.Uncounted && !c.permanent:
		c.segments = nil
	default:
		c.segments = slices.Clone(c.segments)
		for i := range c.segments {
			c.segments[i].now += e.ServedMilli - before
		}
	}
}

// split removes the keys from a position on, and returns their clock.
func (c *LeaseClock) split(at op.Position) (right LeaseClock) {
	if len(c.segments) == 0 {
		return right
	}
	i := c.find(at)
	right.segments, right.permanent = slices.Clone(c.segments[i:]), c.permanent
	right.segments[0].from = op.Position{}
	if Compare(c.segments[i].from, at) != 0 {
		i++
	}
	c.segments = c.segments[:i]
	return right
}

// merge appends the clock of the right neighbour, whose range begins at a position.
func (c *LeaseClock) merge(right *LeaseClock, at op.Position) {
	n := len(c.segments)
	c.segments, c.permanent = slices.Concat(c.segments, right.segments), c.permanent || right.permanent
	if n > 0 && len(c.segments) > n {
		c.segments[n].from = at
	}
	for c.oversized() {
		c.joinClosest()
	}
}

func (c *LeaseClock) oversized() bool {
	bytes := 0
	for i := range c.segments {
		bytes += len(c.segments[i].from.Name)
	}
	return len(c.segments) > leaseSegmentsMax || bytes > leaseSegmentBytesMax
}

// joinClosest joins the two adjacent segments whose readings differ least. It keeps the lower
// reading, which lengthens the other segment's leases by the difference.
func (c *LeaseClock) joinClosest() {
	gap := func(i int) int64 {
		d := c.segments[i].now - c.segments[i-1].now
		return max(d, -d)
	}
	best := 1
	for i := 2; i < len(c.segments); i++ {
		if gap(i) < gap(best) {
			best = i
		}
	}
	left, right := &c.segments[best-1], &c.segments[best]
	left.now, left.origin = min(left.now, right.now), max(left.origin, right.origin)
	c.segments = slices.Delete(c.segments, best, best+1)
}

package partition

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Load is a partition's request rate as measured by its leader.
type Load struct {
	Measured     time.Duration // time measured under the current leader and range; 0 if unknown
	OpsPerSec    float64       // reads and writes, as a moving average with a half-life of loadHalfLife
	WritesPerSec float64
	// Applying is the share of the time in which the state machine applies entries, which it does on one core.
	Applying float64
	// Backlog is the share of the time in which writes wait for an earlier entry. Each moment is weighted with the
	// amount of writes, which counts fully from backlogOps or backlogBytes.
	Backlog float64
	// HalfLoad is a split point with about half of the load on each side. It is zero if none is
	// known or needed.
	HalfLoad op.Position
	// A split at the start of any slot from FirstSlot to LastSlot leaves each side at least a quarter of the
	// load. Both are zero if no such slot is known or needed.
	FirstSlot, LastSlot uint16
}

const (
	loadHalfLife = 20 * time.Second
	// One in sampleEvery operations is sampled.
	sampleEvery = 64
	// samplesAtOnce limits the samples between two measurements, and samplesKept their total, so
	// the kept samples span many measurements.
	samplesAtOnce = 16
	samplesKept   = 512
	samplesMin    = 128
	// sampleBytes is the length to which a sampled key is cut. A split point need not be an
	// existing key.
	sampleBytes = 128
	// A leader always has an entry in flight as soon as one client writes continuously. It is the limit only if so
	// much waits that larger entries no longer save time.
	backlogOps   = 384
	backlogBytes = 384 << 10
)

// work holds the counters of a replica, or their rates. Times are in seconds.
type work struct{ ops, writes, applying, backlog float64 }

// backlogMeter measures Load.Backlog. It includes the time for which the round waits for other partitions.
type backlogMeter struct {
	began      time.Duration // when the last entry was taken from the queue
	ops, bytes int           // of that entry
}

// taken notes the batches of the next entry.
func (m *backlogMeter) taken(batches []*proposal.Pending, now time.Duration) {
	*m = backlogMeter{began: now}
	for _, p := range batches {
		m.ops, m.bytes = m.ops+len(p.Ops), m.bytes+len(p.Encoded)
	}
}

// waited returns the weighted time for which the last entry has kept the queued writes waiting.
func (m *backlogMeter) waited(ops, bytes int, now time.Duration) time.Duration {
	if ops == 0 || m.ops == 0 {
		return 0
	}
	weight := min(1, max(float64(m.ops+ops)/backlogOps, float64(m.bytes+bytes)/backlogBytes))
	return time.Duration(weight * float64(now-m.began))
}

// loadStats measures the load on a replica. Only the goroutine that calls Measure uses the fields
// after offered.
type loadStats struct {
	// fresh is a reservoir of the operations that were sampled since the last measurement, and
	// offered is their number.
	fresh   [samplesAtOnce]atomic.Pointer[op.Position]
	offered atomic.Uint64

	term, epoch uint64
	since, at   time.Duration
	counted     work // the counters at the time at
	// The rates are exponentially decayed sums. Dividing by weight gives the averages.
	rates     work
	weight    float64
	lastQuiet time.Duration // when the load was last below the threshold
	kept      []op.Position
	next      int
}

// sample gives each operation the same chance to be in fresh at the next measurement, whatever its batch. The
// choices are random, because a counter would fall into step with clients that repeat a cycle of commands.
func (m *loadStats) sample(ops []op.Op) {
	for i := rand.N(sampleEvery); i < len(ops); i += sampleEvery {
		offered := m.offered.Add(1)
		place := offered - 1
		if place >= samplesAtOnce {
			place = rand.N(offered)
		}
		if place >= samplesAtOnce {
			continue
		}
		if p, ok := positionOf(ops[i]); ok {
			m.fresh[place].Store(&p)
		}
	}
}

// positionOf returns a copy of the position at which an operation starts.
func positionOf(o op.Op) (op.Position, bool) {
	if m, ok := o.(*op.Multi); ok { // After a split, guards replace its preconditions.
		if i := slices.IndexFunc(m.Ops, func(sub op.Op) bool { return !op.Is(sub, op.Precondition) }); i >= 0 {
			o = m.Ops[i]
		}
	}
	if op.Is(o, op.Unsampled|op.Meta|op.Admin) {
		return op.Position{}, false
	}
	if from, _, ok := op.Span(o); ok {
		return op.Position{Slot: from.Slot, Name: bytes.Clone(from.Name)}, true
	}
	key := o.Target().Key
	return op.Position{Slot: op.Slot(key), Name: bytes.Clone(key[:min(len(key), sampleBytes)])}, len(key) > 0
}

func (m *loadStats) restart(term, epoch uint64, now time.Duration, counted work) {
	m.term, m.epoch, m.since, m.lastQuiet, m.at, m.counted = term, epoch, now, now, now, counted
	m.rates, m.weight, m.kept, m.next = work{}, 0, nil, 0
	for i := range m.fresh {
		m.fresh[i].Store(nil)
	}
	m.offered.Store(0)
}

func (m *loadStats) advance(now time.Duration, counted work) {
	passed := now - m.at
	if passed <= 0 {
		return
	}
	old := math.Exp2(-passed.Seconds() / loadHalfLife.Seconds())
	decay := func(rate, added float64) float64 { return rate*old + (1-old)*added/passed.Seconds() }
	m.rates = work{
		ops:      decay(m.rates.ops, counted.ops-m.counted.ops),
		writes:   decay(m.rates.writes, counted.writes-m.counted.writes),
		applying: decay(m.rates.applying, counted.applying-m.counted.applying),
		backlog:  decay(m.rates.backlog, counted.backlog-m.counted.backlog),
	}
	m.weight = m.weight*old + 1 - old
	m.at, m.counted = now, counted
}

// averages returns the load without its split points.
func (m *loadStats) averages() Load {
	weight := max(m.weight, 1e-9)
	return Load{
		Measured: m.at - m.since, OpsPerSec: m.rates.ops / weight, WritesPerSec: m.rates.writes / weight,
		Applying: m.rates.applying / weight, Backlog: m.rates.backlog / weight,
	}
}

// sustained reports whether the load has been high at every measurement for the duration lasting. A
// burst does not justify a split.
func (m *loadStats) sustained(busy bool, lasting time.Duration) bool {
	if !busy {
		m.lastQuiet = m.at
	}
	return m.at-m.lastQuiet >= lasting
}

// keep collects the new samples that lie in the range, replacing the oldest.
func (m *loadStats) keep(s *fsm.State) {
	for i := range m.fresh {
		p := m.fresh[i].Swap(nil)
		switch {
		case p == nil || fsm.Compare(*p, s.From) < 0 || !fsm.IsEnd(s.To) && fsm.Compare(*p, s.To) >= 0:
		case len(m.kept) < samplesKept:
			m.kept = append(m.kept, *p)
		default:
			m.kept[m.next%samplesKept] = *p
			m.next++
		}
	}
	m.offered.Store(0)
}

// middleSlots returns Load.FirstSlot and Load.LastSlot for the samples.
func middleSlots(samples []op.Position) (first, last uint16) {
	if len(samples) < samplesMin {
		return 0, 0
	}
	sorted := slices.SortedFunc(slices.Values(samples), fsm.Compare)
	first, last = sorted[len(sorted)/4].Slot+1, sorted[len(sorted)*3/4].Slot
	if first > last {
		return 0, 0
	}
	return first, last
}

// halfPoint returns the position that halves the samples. It prefers a slot boundary unless that is
// much worse. It returns zero if there are too few samples, or if one side would get less than a
// quarter, as with a single hot key.
func halfPoint(samples []op.Position) op.Position {
	if len(samples) < samplesMin {
		return op.Position{}
	}
	sorted := slices.Clone(samples)
	slices.SortFunc(sorted, fsm.Compare)
	var name, slot op.Position
	nameOff, slotOff := len(sorted), len(sorted)
	for i := 1; i < len(sorted); i++ {
		if fsm.Compare(sorted[i-1], sorted[i]) == 0 {
			continue
		}
		off := max(2*i-len(sorted), len(sorted)-2*i)
		if off < nameOff {
			name, nameOff = sorted[i], off
		}
		if off < slotOff && sorted[i-1].Slot != sorted[i].Slot {
			slot, slotOff = op.Position{Slot: sorted[i].Slot}, off
		}
	}
	if slotOff <= len(sorted)/4 || slotOff <= nameOff {
		name, nameOff = slot, slotOff
	}
	if nameOff > len(sorted)/2 {
		return op.Position{}
	}
	return name
}

package partition

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// The rates are accurate soon after measuring starts, follow changes and decay to zero.
func TestRates(t *testing.T) {
	var m loadStats
	m.restart(3, 1, time.Hour, work{ops: 1000, writes: 500})
	now, ops, writes := time.Hour, uint64(1000), uint64(500)
	rate := func(seconds int, opsPerSec, writesPerSec uint64) (float64, float64) {
		for range seconds {
			now, ops, writes = now+time.Second, ops+opsPerSec, writes+writesPerSec
			m.advance(now, work{ops: float64(ops), writes: float64(writes)})
		}
		return m.averages().OpsPerSec, m.averages().WritesPerSec
	}
	near := func(what string, got, want float64) {
		if got < want-1-want/100 || got > want+1+want/100 {
			t.Errorf("%s: %v, want %v", what, got, want)
		}
	}
	all, some := rate(2, 900, 300)
	near("at once", all, 900)
	near("writes", some, 300)
	all, _ = rate(300, 90, 30)
	near("less", all, 90)
	all, _ = rate(20, 0, 0)
	near("half as much after the half-life", all, 45)
	m.advance(now, work{ops: float64(ops + 1000)})
	near("no time has passed", m.averages().OpsPerSec, all)
}

// Time counts as a backlog only while writes wait, and in proportion to their amount.
func TestBacklog(t *testing.T) {
	for name, test := range map[string]struct {
		entryOps, entryBytes, queuedOps, queuedBytes int
		want                                         time.Duration
	}{
		"one client with large writes": {1000, 1 << 20, 0, 0, 0},
		"few clients":                  {3, 100, 3, 100, time.Second / 64},
		"many operations":              {1000, 100, 1, 100, time.Second},
		"many bytes":                   {1, 100, 1, 1 << 20, time.Second},
	} {
		var m backlogMeter
		m.taken([]*proposal.Pending{{Ops: make([]op.Op, test.entryOps), Encoded: make([]byte, test.entryBytes)}}, time.Hour)
		if got := m.waited(test.queuedOps, test.queuedBytes, time.Hour+time.Second); got != test.want {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}

// A load is sustained only if it is high at every measurement. Bursts are not.
func TestSustainedLoad(t *testing.T) {
	for name, c := range map[string]struct {
		did  func(second int) uint64
		from int // the first second at which it counts as sustained, or 0
	}{
		"steady": {func(int) uint64 { return 1500 }, 61},
		"bursts": {func(i int) uint64 { return uint64(i%120/115) * 10_000 }, 0},
	} {
		var m loadStats
		m.restart(1, 1, time.Hour, work{})
		ops, from := uint64(0), 0
		for i := 1; i < 600 && from == 0; i++ {
			ops += c.did(i)
			m.advance(m.at+time.Second, work{ops: float64(ops)})
			if m.sustained(m.averages().OpsPerSec >= 1000, time.Minute) {
				from = i
			}
		}
		if from > c.from || from < c.from-1 {
			t.Errorf("%s: lasted after %d seconds, want %d", name, from, c.from)
		}
	}
}

func TestHalfPoint(t *testing.T) {
	at := func(slot int, name string) op.Position { return op.Position{Slot: uint16(slot), Name: []byte(name)} }
	many := func(fn func(i int) op.Position) (all []op.Position) {
		for i := range 400 {
			all = append(all, fn(i))
		}
		rand.New(rand.NewPCG(1, 1)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		return all
	}
	for name, test := range map[string]struct {
		samples []op.Position
		want    op.Position
	}{
		"few":                     {many(func(i int) op.Position { return at(i, "x") })[:samplesMin-1], op.Position{}},
		"many slots":              {many(func(i int) op.Position { return at(i, "x") }), op.Position{Slot: 200}},
		"one name":                {many(func(i int) op.Position { return at(7, "x") }), op.Position{}},
		"mostly one name":         {many(func(i int) op.Position { return at(7*number(i < 310), "x") }), op.Position{}},
		"two names of a slot":     {many(func(i int) op.Position { return at(7, string(rune('a'+i%2))) }), at(7, "b")},
		"many names of a slot":    {many(func(i int) op.Position { return at(7, fmt.Sprint(1000+i)) }), at(7, "1200")},
		"a slot border that will": {many(func(i int) op.Position { return at(7+number(i >= 160), fmt.Sprint(1000+i)) }), op.Position{Slot: 8}},
		"a slot border far off":   {many(func(i int) op.Position { return at(7+number(i >= 110), fmt.Sprint(1000+i)) }), at(8, "1200")},
		"a quarter is one name":   {many(func(i int) op.Position { return at(7+number(i >= 300), "x") }), op.Position{Slot: 8}},
	} {
		if got := halfPoint(test.samples); fsm.Compare(got, test.want) != 0 {
			t.Errorf("%s: %d %q, want %d %q", name, got.Slot, got.Name, test.want.Slot, test.want.Name)
		}
	}
}

func number(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Two keys with equal loads get equal shares of the samples, however their operations are batched and ordered.
func TestSamplesAreUniform(t *testing.T) {
	a, b := []op.Op{&op.Get{Key: []byte("a")}}, []op.Op{&op.Set{Key: []byte("b")}}
	singly := func(ops []op.Op, n int) [][]op.Op { return slices.Repeat([][]op.Op{ops}, n) }
	for name, batches := range map[string][][]op.Op{
		"taking turns":         slices.Repeat([][]op.Op{a, b}, 2048),
		"cycles of pipelines":  slices.Repeat([][]op.Op{slices.Repeat(a, 16), slices.Repeat(b, 16)}, 128),
		"halves of a batch":    slices.Repeat([][]op.Op{slices.Concat(slices.Repeat(a, 4), slices.Repeat(b, 4))}, 512),
		"one large batch":      slices.Repeat(append(singly(a, 512), slices.Repeat(b, 512)), 4),
		"one before the other": slices.Concat(singly(a, 2048), singly(b, 2048)),
	} {
		var m loadStats
		for range 100 {
			for _, ops := range batches {
				m.sample(ops)
			}
			before := len(m.kept)
			if m.keep(&fsm.State{}); len(m.kept) > before+samplesAtOnce {
				t.Fatalf("%s: %d new samples", name, len(m.kept)-before)
			}
		}
		n := 0
		for _, p := range m.kept {
			n += number(string(p.Name) == "a")
		}
		// The bounds are more than seven standard deviations from the mean.
		if len(m.kept) != samplesKept || n < samplesKept/3 || n > samplesKept*2/3 {
			t.Errorf("%s: the first key has %d of %d samples", name, n, len(m.kept))
		}
	}
}

// A measurement keeps the samples since the previous one, unless they are outside the range.
func TestKeptSamples(t *testing.T) {
	var m loadStats
	ops := slices.Repeat([]op.Op{&op.Set{Key: []byte("x")}}, samplesAtOnce*sampleEvery)
	for range 100 {
		m.sample(ops)
	}
	if m.keep(&fsm.State{From: op.Position{Slot: 1}, To: op.Position{Slot: 2}}); len(m.kept) != 0 {
		t.Errorf("kept %v", m.kept)
	}
	m.sample(ops)
	if m.keep(&fsm.State{}); len(m.kept) != samplesAtOnce {
		t.Errorf("kept %d samples, want %d", len(m.kept), samplesAtOnce)
	}
}

// Sampling and collecting need no lock.
func TestConcurrentSampling(t *testing.T) {
	var m loadStats
	var running sync.WaitGroup
	for range 4 {
		running.Go(func() {
			for range 10_000 {
				m.sample([]op.Op{&op.Get{Key: []byte("k")}})
			}
		})
	}
	for range 100 {
		m.keep(&fsm.State{})
	}
	running.Wait()
	m.keep(&fsm.State{})
	if len(m.kept) == 0 {
		t.Error("no samples")
	}
}

func BenchmarkSample(b *testing.B) {
	var m loadStats
	ops := []op.Op{&op.Get{Key: []byte("some:key")}}
	for b.Loop() {
		m.sample(ops)
	}
}

func TestMiddleSlots(t *testing.T) {
	var even, hot []op.Position
	for i := range uint16(200) {
		even = append(even, op.Position{Slot: 199 - i})
		hot = append(hot, op.Position{Slot: min(i, 40)})
	}
	if first, last := middleSlots(even); first != 51 || last != 150 {
		t.Errorf("an even load has the slots %d to %d", first, last)
	}
	for name, samples := range map[string][]op.Position{"one hot slot": hot, "few samples": even[:samplesMin-1]} {
		if first, last := middleSlots(samples); first != 0 || last != 0 {
			t.Errorf("%s: got the slots %d to %d", name, first, last)
		}
	}
}

package sequencer

import (
	"math"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

func skipped(t *testing.T, s op.SeqState, n uint64) (op.SeqState, bool) {
	t.Helper()
	value, exhausted, err := Skip(mvcc.Record{Type: op.TypeString, Value: op.AppendSeq(nil, &s)}, n)
	if err == nil {
		s, err = Decode(mvcc.Record{Type: op.TypeString, Value: value})
	}
	if err != nil {
		t.Fatal(err)
	}
	return s, exhausted
}

var skipSettings = []op.SeqSettings{
	{Start: 3, Step: 2, Min: 0, Max: 10},
	{Start: 3, Step: 2, Min: 0, Max: 10, Cycle: true},
	{Start: 5, Step: -3, Min: -4, Max: 9},
	{Start: 5, Step: -3, Min: -4, Max: 9, Cycle: true},
	{Start: math.MaxInt64 - 3, Step: 1, Min: math.MinInt64, Max: math.MaxInt64, Cycle: true},
}

func TestSkipEqualsSingleAllocations(t *testing.T) {
	for _, settings := range skipSettings {
		from := state{op.SeqState{SeqSettings: settings}}
		for range 8 {
			for want, n := from, uint64(0); n < 20; n++ {
				probe := want
				_, _, more := probe.allocate(1)
				if got, exhausted := skipped(t, from.SeqState, n); got != want.SeqState || exhausted == more {
					t.Fatalf("skipping %d from %+v gives %+v, exhausted %v; want %+v", n, from, got, exhausted, want)
				}
				want = probe
			}
			from.allocate(1)
		}
	}
	if got, exhausted := skipped(t, op.SeqState{SeqSettings: Options{}.Settings()}, math.MaxUint64); got.Last != math.MaxInt64 || !exhausted {
		t.Errorf("the largest skip gives %+v, exhausted %v", got, exhausted)
	}
}

func TestNewSequenceSkips(t *testing.T) {
	for _, settings := range skipSettings {
		want := state{op.SeqState{SeqSettings: settings}}
		for n := range uint64(20) {
			if got := newState(settings, 0, n); got != want {
				t.Fatalf("%+v with the skip %d begins as %+v, want %+v", settings, n, got, want)
			}
			want.allocate(1)
		}
	}
}

func TestSkipAsFar(t *testing.T) {
	for _, settings := range []op.SeqSettings{
		{Start: 4, Step: 2, Min: 0, Max: 10},
		{Start: 4, Step: 2, Min: 0, Max: 10, Cycle: true},
		{Start: 3, Step: -3, Min: -4, Max: 9},
		{Start: 3, Step: -3, Min: -4, Max: 9, Cycle: true},
	} {
		for used := uint64(1); used < 8; used++ {
			for n := uint64(1); n < 20; n++ {
				got := SkipAsFar(newState(settings, 0, used).SeqState, newState(settings, 0, n).SeqState)
				if want := newState(settings, 0, used+n).SeqState; got != want {
					t.Fatalf("%d values and the skip %d give %+v, want %+v", used, n, got, want)
				}
			}
		}
	}
}

func TestBehind(t *testing.T) {
	at := func(step, last int64) op.SeqState {
		return op.SeqState{Step: step, Min: -9, Max: 9, Last: last, Started: true}
	}
	unused, cycling := at(1, 0), at(1, 5)
	unused.Started, cycling.Cycle = false, true
	for _, c := range []struct {
		now, earlier op.SeqState
		skip         uint64
		want         bool
	}{
		{at(1, 2), at(1, 5), 2, true},
		{at(1, 2), at(1, 5), 3, false},
		{at(1, 2), at(1, 5), 4, false},
		{at(-1, 5), at(-1, 2), 2, true},
		{at(-1, 5), at(-1, 2), 3, false},
		{at(-1, 5), at(-1, 2), 4, false},
		{unused, at(1, -5), 0, true},
		{unused, unused, 0, false},
		{at(1, 2), cycling, 0, false},
	} {
		rec := mvcc.Record{Type: op.TypeString, Value: op.AppendSeq(nil, &c.now)}
		if got, err := Behind(rec, c.skip, &c.earlier); err != nil || got != c.want {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}

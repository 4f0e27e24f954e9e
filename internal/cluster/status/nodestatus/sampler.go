package nodestatus

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
)

const (
	// samplePeriod is how long a reservoir collects samples, and reservoirSize is how many it keeps.
	samplePeriod  = 30 * time.Second
	reservoirSize = 128
	// sampleSlotsMax limits the slots of one sample.
	sampleSlotsMax = 32
)

// sampler keeps a uniform sample of the node's recent transactions and pipelines. It stores the slots of their keys,
// and no names. Its times are on the monotonic clock. It is safe for concurrent use.
type sampler struct {
	mu                sync.Mutex
	current, previous reservoir
}

// reservoir holds a random subset of the transactions that were offered to it.
type reservoir struct {
	began   time.Duration
	offered int
	kept    []sampled
}

type sampled struct {
	slots []uint16
	keys  uint64 // of all transactions for which this one was offered
}

// Sample records the keys of a transaction or pipeline that the caller has chosen at random from oneIn. It does not
// modify or retain them.
func (m *Monitor) Sample(keys [][]byte, oneIn int) { m.sampler.add(keys, oneIn, m.cfg.Clock.Mono()) }

func (s *sampler) add(keys [][]byte, oneIn int, now time.Duration) {
	keys = slices.CompactFunc(slices.SortedFunc(slices.Values(keys), bytes.Compare), bytes.Equal)
	if len(keys) < 2 {
		return
	}
	next := sampled{slotsOf(keys), uint64(len(keys) * oneIn)}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rotate(now)
	r := &s.current
	r.offered++
	if len(r.kept) < reservoirSize {
		r.kept = append(r.kept, next)
	} else if i := rand.N(r.offered); i < reservoirSize {
		r.kept[i] = next
	}
}

// slotsOf returns placement.Sample.Slots for distinct keys. Of too many slots, it keeps the first, the last and
// evenly spaced ones between them.
func slotsOf(keys [][]byte) []uint16 {
	all := make([]uint16, len(keys))
	for i, key := range keys {
		all[i] = op.Slot(key)
	}
	slices.Sort(all)
	var slots []uint16
	n := min(len(all), sampleSlotsMax)
	for i := range n {
		slot := all[i*(len(all)-1)/(n-1)]
		if len(slots) < 2 || slots[len(slots)-2] != slot {
			slots = append(slots, slot)
		}
	}
	return slots
}

// rotate begins a new reservoir if the period of the current one has ended.
func (s *sampler) rotate(now time.Duration) {
	began := now.Truncate(samplePeriod)
	if began <= s.current.began {
		return
	}
	s.previous = reservoir{began: began - samplePeriod}
	if s.current.began == s.previous.began {
		s.previous = s.current
	}
	s.current = reservoir{began: began}
}

// samples returns the samples of the current and the previous period, with their rates.
func (s *sampler) samples(now time.Duration) (all []placement.Sample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rotate(now)
	minutes := max(now-s.previous.began, time.Second).Minutes()
	for _, r := range []*reservoir{&s.previous, &s.current} {
		for _, t := range r.kept {
			keys := float64(t.keys) * float64(r.offered) / float64(len(r.kept))
			all = append(all, placement.Sample{Slots: t.slots, KeysPerMinute: uint64(keys / minutes)})
		}
	}
	return all
}

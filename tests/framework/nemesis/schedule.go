package nemesis

import (
	"math/rand/v2"
)

// All returns every fault.
func All() (all []Fault) {
	for _, some := range [][]Fault{Basic, {LateDelivery}, Commits(), Clocks, Disks, Corruptions, Membership} {
		all = append(all, some...)
	}
	return all
}

// Schedule schedules faults. It draws each once in random order before it repeats any, and
// alternates between single faults and combinations of two or three.
type Schedule struct {
	rng     *rand.Rand
	faults  []Fault
	rest    []Fault
	batches int
}

// NewSchedule returns a schedule of the given faults.
func NewSchedule(rng *rand.Rand, faults []Fault) *Schedule {
	return &Schedule{rng: rng, faults: faults}
}

// Next returns the faults to inject together next.
func (d *Schedule) Next() (batch []Fault) {
	d.batches++
	size := 1
	if d.batches%2 == 0 {
		size = 2 + d.rng.IntN(2)
	}
	for len(batch) < size {
		f := d.draw()
		if f.Exclusive && len(batch) > 0 {
			d.rest = append([]Fault{f}, d.rest...) // postponed
			break
		}
		batch = append(batch, f)
		if f.Exclusive {
			break
		}
	}
	return batch
}

func (d *Schedule) refill() {
	if len(d.rest) == 0 {
		d.rest = append(d.rest, d.faults...)
		d.rng.Shuffle(len(d.rest), func(i, k int) { d.rest[i], d.rest[k] = d.rest[k], d.rest[i] })
	}
}

func (d *Schedule) draw() (f Fault) {
	d.refill()
	last := len(d.rest) - 1
	f, d.rest = d.rest[last], d.rest[:last]
	return f
}

package recordcache

// index is a hash table with linear probing that maps hashes to the places of entries.
type index struct {
	slots []slot // the length is 0 or a power of two
	count int
}

// slot is free if its hash is 0.
type slot struct {
	hash  uint32
	place place
}

const (
	slotBytes = 8
	slotsMin  = 64
)

func (x *index) home(hash uint32) int { return int(hash) & (len(x.slots) - 1) }
func (x *index) next(i int) int       { return (i + 1) & (len(x.slots) - 1) }

// locate returns the position of a slot that is in the table.
func (x *index) locate(s slot) int {
	i := x.home(s.hash)
	for x.slots[i] != s {
		i = x.next(i)
	}
	return i
}

// reserve makes room for one more slot.
func (x *index) reserve() {
	if x.count < len(x.slots)/4*3 {
		return
	}
	old := x.slots
	x.slots, x.count = make([]slot, max(slotsMin, 2*len(old))), 0
	for _, s := range old {
		if s.hash != 0 {
			x.add(s)
		}
	}
}

// add requires a call of reserve.
func (x *index) add(s slot) {
	i := x.home(s.hash)
	for x.slots[i].hash != 0 {
		i = x.next(i)
	}
	x.slots[i] = s
	x.count++
}

// remove frees a position. It moves later slots back, so that no probe sequence has a gap.
func (x *index) remove(free int) {
	mask := len(x.slots) - 1
	for i := x.next(free); x.slots[i].hash != 0; i = x.next(i) {
		if (i-x.home(x.slots[i].hash))&mask >= (i-free)&mask {
			x.slots[free], free = x.slots[i], i
		}
	}
	x.slots[free] = slot{}
	x.count--
}

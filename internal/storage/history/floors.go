package history

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"

	"kahuna/internal/op"
)

// Floors says which rows are hidden. It divides the positions of keys into intervals, which apply to
// all spaces. It is immutable, and the zero value hides nothing.
type Floors []interval

// interval reaches from its start to the start of the next one.
type interval struct {
	start []byte
	limits
}

type limits struct {
	// floor hides the rows that were replaced at or below it.
	floor op.Timestamp
	// cleared hides the rows of the runs whose ID is at most this.
	cleared uint64
}

// hidesAll reports whether the limits hide every row of a run.
func (l limits) hidesAll(r *run) bool { return r.id <= l.cleared || r.newest <= l.floor }

// Edit changes the floors of a range.
type Edit struct {
	// Lo and Hi are encoded positions. An empty Hi means the end.
	Lo, Hi []byte
	// Floor raises the floor.
	Floor op.Timestamp
	// Clear hides all rows that are in files, and resets the floor for later rows.
	Clear bool
}

// at returns the limits at a position, and the index of the next interval.
func (f Floors) at(position []byte) (l limits, next int) {
	next = sort.Search(len(f), func(i int) bool { return bytes.Compare(f[i].start, position) > 0 })
	if next > 0 {
		l = f[next-1].limits
	}
	return l, next
}

// Hides reports whether a row that is not in a file yet is hidden.
func (f Floors) Hides(key, value []byte) bool {
	l, _ := f.at(key[positionOffset:])
	return Replaced(value) <= l.floor
}

// hidesIn reports whether a row of a run is hidden.
func (f Floors) hidesIn(runID uint64, key []byte, replaced op.Timestamp) bool {
	l, _ := f.at(key[positionOffset:])
	return replaced <= l.floor || runID <= l.cleared
}

// hiddenUntil returns a bound up to which the rows of a run that follow a hidden one are hidden too.
func (f Floors) hiddenUntil(r *run, key []byte) []byte {
	l, next := f.at(key[positionOffset:])
	switch {
	case !l.hidesAll(r):
		return afterName(key[:len(key)-timestampBytes])
	case next < len(f):
		return slices.Concat(key[:positionOffset], f[next].start)
	}
	return binary.BigEndian.AppendUint16(nil, binary.BigEndian.Uint16(key)+1) // the next space
}

// Apply returns the floors after an edit. files is the current set.
func (f Floors) Apply(e Edit, files *Set) Floors {
	edited := f.split(e.Lo).split(e.Hi)
	var result Floors
	var previous limits
	for _, in := range edited {
		if bytes.Compare(in.start, e.Lo) >= 0 && (len(e.Hi) == 0 || bytes.Compare(in.start, e.Hi) < 0) {
			in.limits = in.apply(e, files.runs)
		}
		if in.limits != previous {
			result = append(result, in)
		}
		previous = in.limits
	}
	return result
}

func (l limits) apply(e Edit, runs []*run) limits {
	if len(runs) == 0 || l.cleared < runs[0].id {
		l.cleared = 0 // It hides nothing any more, and would keep intervals apart.
	}
	if !e.Clear {
		return limits{floor: max(l.floor, e.Floor), cleared: l.cleared}
	}
	if len(runs) == 0 {
		return limits{}
	}
	return limits{cleared: runs[len(runs)-1].id}
}

// split returns floors in which an interval starts at a position, unless that is empty.
func (f Floors) split(position []byte) Floors {
	l, next := f.at(position)
	if len(position) == 0 || next > 0 && bytes.Equal(f[next-1].start, position) {
		return f
	}
	return slices.Concat(f[:next], Floors{{position, l}}, f[next:])
}

// find returns the limits of the interval that starts exactly at a position.
func (f Floors) find(start []byte) (l limits, found bool) {
	l, next := f.at(start)
	return l, next > 0 && bytes.Equal(f[next-1].start, start)
}

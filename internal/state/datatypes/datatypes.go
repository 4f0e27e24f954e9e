// Package datatypes implements the operations on lists, sets and sorted sets, and those that all
// collections share, as pure functions over an mvcc.View. Package collection stores the elements.
//
// An operation whose status is not OK, or whose Done is false, has changed nothing. Results hold
// copies. Random choices depend only on the seed in the operation.
package datatypes

import (
	"encoding/binary"
	"iter"
	"math"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

// Run runs an operation of this package. handled is false for any other operation.
func Run(v mvcc.View, o op.Op) (res op.Result, handled bool, err error) {
	if !op.Is(o, op.Paged) {
		return op.Result{}, false, nil
	}
	key := o.Target().Key
	if rule := listRule(o); rule != nil {
		res, err = collection.UseList(v, key, described(rule))
	} else if rule := setRule(o); rule != nil {
		res, err = collection.UseSet(v, key, described(rule))
	} else if rule := sortedRule(o); rule != nil {
		res, err = collection.UseSortedSet(v, key, described(rule))
	} else {
		return runShared(v, o)
	}
	return res, true, err
}

// sized is any open collection.
type sized interface {
	Len() int
	Bytes() int
	Record() (mvcc.Record, bool)
	Expect(bytes int)
	ExpectRange(from, to int)
}

// described returns rule with Found and the length added to its result.
func described[C sized](rule func(C) op.Result) func(C) op.Result {
	return func(c C) op.Result {
		res := rule(c)
		if res.Status == op.OK {
			_, res.Found = c.Record()
			res.SetCollection(op.CollectionResult{Len: int64(c.Len()), Updated: res.Collection().Updated})
		}
		return res
	}
}

// packed builds the flat encoding of some elements.
type packed []byte

func (p *packed) add(all ...[]byte) { *p = collection.AppendFlat(*p, all...) }

func (p *packed) addScored(member []byte, score float64) {
	var b [8]byte
	p.add(member, appendScore(b[:0], score))
}

func appendScore(b []byte, score float64) []byte {
	return binary.BigEndian.AppendUint64(b, math.Float64bits(score))
}

func pack(elements iter.Seq[[]byte]) (p packed) {
	for e := range elements {
		p.add(e)
	}
	return p
}

func packScored(members iter.Seq2[[]byte, float64]) (p packed) {
	for member, score := range members {
		p.addScored(member, score)
	}
	return p
}

// readRange packs the elements of a read, which have the ranks in [from, to) of a collection.
func readRange(c sized, from, to int, elements iter.Seq[[]byte]) (p packed) {
	c.ExpectRange(from, to)
	for e := range elements {
		c.Expect(len(p) + len(e))
		p.add(e)
	}
	return p
}

// readScored is readRange for a sorted set.
func readScored(z *collection.SortedSet, from, to int, reverse bool) (p packed) {
	z.ExpectRange(from, to)
	for member, score := range z.Range(from, to, reverse) {
		z.Expect(len(p) + len(member))
		p.addScored(member, score)
	}
	return p
}

// Span converts inclusive indexes, which count from the end if they are negative, to the range
// [from, to) of a sequence of n elements.
func Span(start, stop int64, n int) (from, to int) {
	if start < 0 {
		start += int64(n)
	}
	if stop < 0 {
		stop += int64(n)
	}
	if start, stop = max(start, 0), min(stop, int64(n)-1); start > stop {
		return 0, 0
	}
	return int(start), int(stop) + 1
}

// atMost limits a count to the range from 0 to n.
func atMost(count int64, n int) int { return int(max(min(count, int64(n)), 0)) }

// end returns the range of up to count elements at the start of a sequence of n, or at its end.
func end(count int64, n int, start bool) (from, to int) {
	if start {
		return 0, atMost(count, n)
	}
	return n - atMost(count, n), n
}

// random is the SplitMix64 generator. Replicas must make the same choices, so it must not change.
type random uint64

func (r *random) below(n int) int {
	*r += 0x9e3779b97f4a7c15
	z := uint64(*r)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return int((z ^ z>>31) % uint64(n))
}

// ranks yields count ranks below n, which are distinct unless repeat is set. count must not exceed n.
func (r random) ranks(count, n int, repeat bool) iter.Seq[int] {
	return func(yield func(int) bool) {
		moved := map[int]int{} // a sparse Fisher-Yates shuffle; the values are offsets from the keys
		for i := range count {
			var rank int
			if repeat {
				rank = r.below(n)
			} else {
				j := i + r.below(n-i)
				rank, moved[j] = j+moved[j], i+moved[i]-j
			}
			if !yield(rank) {
				return
			}
		}
	}
}

package collection

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"math/bits"
	"slices"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// SortedSet orders distinct members by score, then by their bytes. A score must not be NaN.
//
// It has two trees. The keys of the first are a score followed by a member, and the number of an
// item is 1 for the score -0, which sorts as 0. The keys of the second are the members, and its
// numbers are their scores.
type SortedSet struct{ *base }

// UseSortedSet is UseHash for a sorted set.
func UseSortedSet(v mvcc.View, key []byte, fn func(*SortedSet) op.Result) (op.Result, error) {
	return use(v, key, op.TypeSortedSet, func(c *base) op.Result { return fn(&SortedSet{c}) })
}

func (z *SortedSet) byScore() *tree  { return &z.trees[0] }
func (z *SortedSet) byMember() *tree { return &z.trees[1] }

const (
	scoreBytes = 8
	signBit    = 1 << 63
)

// sortable maps scores to integers of the same order.
func sortable(score float64) uint64 {
	if score < 0 {
		return ^math.Float64bits(score)
	}
	return math.Float64bits(score) | signBit
}

func scoreKey(sortable uint64, member []byte) []byte {
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, scoreBytes+len(member)), sortable), member...)
}

// packScore reverses the bytes of a score, which makes a short varint of a round number.
func packScore(score float64) uint64 { return bits.ReverseBytes64(math.Float64bits(score)) }
func unpackScore(n uint64) float64   { return math.Float64frombits(bits.ReverseBytes64(n)) }

func memberBytes(length int) int { return prefixedBytes(length) + prefixedBytes(scoreBytes) }

// decode returns the member and score of an item of the first tree.
func (z *SortedSet) decode(it item) (member []byte, score float64) {
	key := z.pages.load(it.key())
	if len(key) < scoreBytes {
		z.pages.damaged(0, "has a member without a score")
	}
	n := binary.BigEndian.Uint64(key)
	switch {
	case n&signBit == 0:
		n = ^n
	case it.number() == 0:
		n &^= signBit
	}
	return key[scoreBytes:], math.Float64frombits(n)
}

// Slot is the place of a member in a sorted set, whether or not it exists. A change of the set
// invalidates it.
type Slot struct {
	Score float64
	Found bool

	member []byte
	at     path
}

// Find returns the Slot of a member.
func (z *SortedSet) Find(member []byte) Slot {
	p, found := z.byMember().seekKey(member)
	s := Slot{Found: found, member: member, at: p}
	if found {
		s.Score = unpackScore(p.item().number())
	}
	return s
}

// Score returns the score of a member.
func (z *SortedSet) Score(member []byte) (score float64, found bool) {
	s := z.Find(member)
	return s.Score, s.Found
}

// Set adds a member or changes its score, and reports whether it is new. Setting an equal score is
// not a change.
func (z *SortedSet) Set(member []byte, score float64) (added bool) {
	return z.set(z.Find(member), score)
}

// SetAt is Set for a member that Find has looked up.
func (z *SortedSet) SetAt(s Slot, score float64) {
	if !z.pages.maySkip() {
		s = z.Find(s.member)
	}
	z.set(s, score)
}

func (z *SortedSet) set(s Slot, score float64) (added bool) {
	member, p := s.member, s.at
	if s.Found {
		if s.Score == score {
			return false
		}
		z.grow(0)
		z.byMember().update(p, packScore(score), text{})
		z.byScore().remove(z.mustSeek(z.byScore(), scoreKey(sortable(s.Score), member)), 1)
	} else {
		z.grow(memberBytes(len(member)))
		z.byMember().insert(p, newItem(packScore(score), z.pages.newKey(member), text{}))
	}
	key, negativeZero := scoreKey(sortable(score), member), uint64(0)
	if score == 0 && math.Signbit(score) {
		negativeZero = 1
	}
	p, _ = z.byScore().seekKey(key)
	z.byScore().insert(p, newItem(negativeZero, z.pages.newKey(key), text{}))
	return !s.Found
}

// mustSeek finds a key whose member the other tree has.
func (z *SortedSet) mustSeek(t *tree, key []byte) path {
	p, found := t.seekKey(key)
	if !found {
		z.pages.damaged(0, "has a member in only one tree")
	}
	return p
}

// Remove removes a member and reports whether it existed.
func (z *SortedSet) Remove(member []byte) bool {
	s := z.Find(member)
	if s.Found {
		z.grow(-memberBytes(len(member)))
		z.byMember().remove(s.at, 1)
		z.byScore().remove(z.mustSeek(z.byScore(), scoreKey(sortable(s.Score), member)), 1)
	}
	return s.Found
}

// RemoveRange removes the ranks in [from, to).
func (z *SortedSet) RemoveRange(from, to int) {
	if z.cheaperToRebuild(to - from) {
		z.rebuildWithout(from, to)
		return
	}
	loads := 0
	prefetches := func() bool { return loads >= loadsBeforePrefetch }
	for it := range z.byScore().walkWith(from, to, false, prefetches) {
		p, found := z.seekByPrefix(it.key())
		if !found {
			loads++
			member, _ := z.decode(it)
			p = z.mustSeek(z.byMember(), member)
		}
		z.grow(-memberBytes(it.key().size - scoreBytes))
		z.byMember().remove(p, 1)
	}
	z.byScore().removeRange(from, to)
}

// seekByPrefix finds the member of a long key of the first tree without reading its page. That fails if
// another member has the same prefix.
func (z *SortedSet) seekByPrefix(key text) (p path, found bool) {
	if key.page == 0 || len(key.inline) < scoreBytes || !z.pages.maySkip() {
		return nil, false
	}
	t, prefix := z.byMember(), key.inline[scoreBytes:]
	hasPrefix := func(rank int) bool {
		return rank < t.count && bytes.HasPrefix(t.seekRank(rank).item().key().inline, prefix)
	}
	rank := t.rankOf(prefix)
	if hasPrefix(rank+1) || !hasPrefix(rank) {
		return nil, false
	}
	return t.seekRank(rank), true
}

func (z *SortedSet) rebuildWithout(from, to int) {
	var members [][]byte
	var scores []float64
	for bounds := range slices.Chunk([]int{0, from, to, z.Len()}, 2) {
		for member, score := range z.Range(bounds[0], bounds[1], false) {
			members, scores = append(members, member), append(scores, score)
		}
	}
	z.Clear()
	for i, member := range members {
		z.Set(member, scores[i])
	}
}

// Rank returns the rank and score of a member.
func (z *SortedSet) Rank(member []byte) (rank int, score float64, found bool) {
	if score, found = z.Score(member); found {
		rank = z.byScore().rankOf(scoreKey(sortable(score), member))
	}
	return rank, score, found
}

// SeekScore returns the number of members with a lower score or, with after, a lower or equal one.
func (z *SortedSet) SeekScore(score float64, after bool) int {
	n := sortable(score)
	if after {
		n++
	}
	return z.byScore().rankOf(scoreKey(n, nil))
}

// SeekMember returns the number of members below member in byte order or, with after, not above it.
// That is a rank for Range if all scores are equal, and always one for RangeByMember.
func (z *SortedSet) SeekMember(member []byte, after bool) int {
	p, found := z.byMember().seekKey(member)
	if found && after {
		return p.rank() + 1
	}
	return p.rank()
}

// Range iterates over the members and scores with ranks in [from, to), from the highest if reverse
// is set.
func (z *SortedSet) Range(from, to int, reverse bool) iter.Seq2[[]byte, float64] {
	return decodedPairs(z.byScore().items(from, to, reverse), z.decode)
}

// RangeByMember is Range in byte order of the members.
func (z *SortedSet) RangeByMember(from, to int) iter.Seq2[[]byte, float64] {
	return decodedPairs(z.byMember().items(from, to, false), func(it item) ([]byte, float64) {
		return z.pages.loadKey(it), unpackScore(it.number())
	})
}

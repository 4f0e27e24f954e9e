package collection

import (
	"iter"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Set holds distinct members in byte order. Its items have only a key.
type Set struct{ *base }

// UseSet is UseHash for a set.
func UseSet(v mvcc.View, key []byte, fn func(*Set) op.Result) (op.Result, error) {
	return use(v, key, op.TypeSet, func(c *base) op.Result { return fn(&Set{c}) })
}

// Has reports whether member is in the set.
func (s *Set) Has(member []byte) bool {
	_, found := s.trees[0].seekKey(member)
	return found
}

// Add adds a member and reports whether it is new.
func (s *Set) Add(member []byte) (added bool) {
	p, found := s.trees[0].seekKey(member)
	if !found {
		s.grow(prefixedBytes(len(member)))
		s.trees[0].insert(p, newItem(0, s.pages.newKey(member), text{}))
	}
	return !found
}

// Remove removes a member and reports whether it existed.
func (s *Set) Remove(member []byte) bool {
	p, found := s.trees[0].seekKey(member)
	if found {
		s.grow(-prefixedBytes(len(member)))
		s.trees[0].remove(p, 1)
	}
	return found
}

// Seek returns the number of members below member.
func (s *Set) Seek(member []byte) int { return s.trees[0].rankOf(member) }

// At returns the member with a rank.
func (s *Set) At(rank int) []byte { return s.pages.load(s.trees[0].seekRank(rank).item().key()) }

// Range iterates over the members with ranks in [from, to).
func (s *Set) Range(from, to int) iter.Seq[[]byte] {
	return decoded(s.trees[0].items(from, to, false), s.pages.loadKey)
}

package raftgroup

import (
	"math"
	"slices"
)

// Piggyback lets the leader of one group leave two numbers with the voters that confirm its leadership,
// without a further message. When ReadIndex of that group succeeds, each voter that it counted has
// stored numbers that were loaded after the call began. The voter stored them before it read its term.
//
// The functions must not block. The zero value sends nothing.
type Piggyback struct {
	Group uint32
	Load  func() [2]uint64
	Store func([2]uint64)
}

// The numbers travel as the last two queries of a message, under group IDs that no group has. A version
// without them answers them like any query for an unknown group.
const (
	firstNumberID  = math.MaxUint32 - 1
	secondNumberID = math.MaxUint32
)

// appendTo returns the queries followed by the numbers, if one of the queries is for the chosen group.
func (p *Piggyback) appendTo(queries []termQuery) []termQuery {
	if p.Load == nil || !slices.ContainsFunc(queries, func(q termQuery) bool { return q.Group == p.Group }) {
		return queries
	}
	numbers := p.Load()
	return append(slices.Clip(queries), termQuery{firstNumberID, numbers[0]}, termQuery{secondNumberID, numbers[1]})
}

// storeFrom stores the numbers of a received message, if it has any.
func (p *Piggyback) storeFrom(queries []termQuery) {
	n := len(queries)
	if p.Store != nil && n >= 2 && queries[n-2].Group == firstNumberID && queries[n-1].Group == secondNumberID {
		p.Store([2]uint64{queries[n-2].Term, queries[n-1].Term})
	}
}

package raftgroup

import (
	"context"
	"math"
	"slices"
)

// Marks lets the leader of one group leave two numbers with the voters that confirm its leadership,
// without a further message. When ReadIndex of that group succeeds, each voter that it counted has
// stored numbers that were loaded after the call began. The voter stored them before it read its term.
//
// The functions must not block. The zero value sends nothing.
type Marks struct {
	Group uint32
	Load  func() [2]uint64
	Store func([2]uint64)
}

// The marks travel as the last two queries of a message, under group IDs that no group has. A version
// without marks answers them like any query for an unknown group.
const (
	firstMarkID  = math.MaxUint32 - 1
	secondMarkID = math.MaxUint32
)

// appendTo returns the queries followed by the marks, if one of the queries is for the marked group.
func (m *Marks) appendTo(queries []termQuery) []termQuery {
	if m.Load == nil || !slices.ContainsFunc(queries, func(q termQuery) bool { return q.Group == m.Group }) {
		return queries
	}
	marks := m.Load()
	return append(slices.Clip(queries), termQuery{firstMarkID, marks[0]}, termQuery{secondMarkID, marks[1]})
}

// storeFrom stores the marks of a received message, if it has any.
func (m *Marks) storeFrom(queries []termQuery) {
	n := len(queries)
	if m.Store != nil && n >= 2 && queries[n-2].Group == firstMarkID && queries[n-1].Group == secondMarkID {
		m.Store([2]uint64{queries[n-2].Term, queries[n-1].Term})
	}
}

// askVoter sends term queries to a peer, and returns the answers in their order.
func (h *Host) askVoter(ctx context.Context, addr string, queries []termQuery) ([]bool, error) {
	answers, err := h.mux.confirm(ctx, addr, h.cfg.Marks.appendTo(queries))
	if err != nil {
		return nil, err
	}
	return answers[:len(queries)], nil
}

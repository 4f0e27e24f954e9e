package node

import (
	"slices"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// coverage is what was claimed by leaders, by partition. See keyFeed.
type coverage map[uint32]*covered

// covered is the last claim for a partition.
type covered struct {
	node    string
	session uint64
	claim   partition.Claim
	asOf    time.Duration // it was asked for, on the monotonic clock
}

// take takes over the claims of a node's answer, all that it has. It tells whether one of them does not go on with one of before.
func (c coverage) take(node string, session uint64, asked time.Duration, claims []partition.Claim) (broken bool) {
	claimed := map[uint32]bool{}
	for _, claim := range claims {
		claimed[claim.Partition] = true
		old := c[claim.Partition]
		switch {
		case old != nil && old.node == node && old.session == session && sameClaim(&old.claim, &claim):
			old.asOf = max(old.asOf, asked)
		case old == nil || claim.Term >= old.claim.Term:
			c[claim.Partition] = &covered{node, session, claim, asked}
			broken = true
		}
	}
	for id, old := range c {
		if old.node == node && !claimed[id] {
			delete(c, id)
		}
	}
	return broken
}

func sameClaim(a, b *partition.Claim) bool {
	return a.Term == b.Term && fsm.Compare(a.From, b.From) == 0 && fsm.Compare(a.To, b.To) == 0
}

// drop forgets what a node has claimed.
func (c coverage) drop(node string) {
	for id, old := range c {
		if old.node == node {
			delete(c, id)
		}
	}
}

// whole tells whether the ranges that are covered as of a moment or later are the whole space.
func (c coverage) whole(since time.Duration) bool {
	var fresh []*partition.Claim
	for _, held := range c {
		if held.asOf >= since {
			fresh = append(fresh, &held.claim)
		}
	}
	slices.SortFunc(fresh, func(a, b *partition.Claim) int { return fsm.Compare(a.From, b.From) })
	var upTo op.Position
	for _, claim := range fresh {
		switch {
		case fsm.Compare(claim.From, upTo) > 0:
			return false
		case fsm.IsEnd(claim.To):
			return true
		case fsm.Compare(claim.To, upTo) > 0:
			upTo = claim.To
		}
	}
	return false
}

// keysTold is an answer of keyHearers.
type keysTold struct {
	dropped bool
	keys    []string
	claimed bool
	asked   uint64
	claims  []partition.Claim
}

// readKeys reads what keyHearer.told has written.
func readKeys(answer []byte) (*keysTold, error) {
	r, err := sessionAnswer(answer)
	if err != nil {
		return nil, err
	}
	told := &keysTold{dropped: r.Uint() == 1}
	for range r.Uint() {
		told.keys = append(told.keys, r.Text())
		if r.Uint(); r.Bad() { // see keyHearer.told
			return nil, rpc.ErrBadResponse
		}
	}
	if told.claimed = r.Uint() == 1; told.claimed {
		told.asked = r.Uint()
		for range r.Uint() {
			told.claims = append(told.claims, partition.Claim{Partition: r.Uint32(), Term: r.Uint(), From: op.ReadPosition(r), To: op.ReadPosition(r)})
			if r.Bad() {
				return nil, rpc.ErrBadResponse
			}
		}
	}
	if r.End() != nil {
		return nil, rpc.ErrBadResponse
	}
	return told, nil
}

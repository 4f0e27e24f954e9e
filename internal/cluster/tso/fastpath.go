package tso

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/base/clock/backoff"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
)

// The co-located fast path: while the cluster has one partition and its leader is also the TSO
// leader, that partition takes timestamps for its log entries without a meta quorum. This saves one
// network round trip per write. It is limited to one partition because a new TSO leader must reach
// the partition's leader, so with several, one leaderless partition would block all the others.
// Reads of keys with an expiry time use it too; see partition/expiringread.go.
//
// Invariant: no committed entry has a timestamp below one that was returned before the entry's
// operations arrived. A deposed TSO leader that still used the fast path would violate it. A new
// TSO leader therefore allocates nothing until the partition's leader, confirmed by a quorum, has
// revoked the fast path (revokeEverywhere). That covers every case:
//
//   - An earlier leader of the partition may still take timestamps, but cannot commit entries.
//   - A later leader of the partition enables the fast path only after a meta quorum confirms that
//     it is also the TSO leader. That confirmation fails if a newer TSO leader exists.
//   - A new TSO leader that finds two partitions in the cluster state revokes nothing. But the
//     partition's leader applies a split before the cluster state records it, and the fast path is
//     tied to one leader epoch in which the partition had the whole key space.

const (
	revokeRetryMax = 20 * time.Millisecond
	// revokeTimeout is how long a new leader tries to revoke before it rereads the cluster state.
	revokeTimeout = 5 * time.Second
)

// NextLocal allocates n consecutive timestamps on the fast path and returns the first. ok is false
// if the fast path is not enabled for the leader epoch, or if the allocation would have to wait.
func (s *Service) NextLocal(epoch partition.LeaderEpoch, n int) (first op.Timestamp, ok bool) {
	return s.oracle.nextLocal(epoch, n)
}

// RevokeFastPath disables the fast path. NextLocal allocates nothing after it returns.
func (s *Service) RevokeFastPath() { s.oracle.revoke() }

// MaintainFastPath enables the fast path if this node leads the only partition, and disables it if
// the cluster no longer qualifies. The controller calls it once per round on the meta leader.
func (s *Service) MaintainFastPath(ctx context.Context, state *placement.State) {
	if len(state.Ranges) != 1 {
		s.oracle.revoke()
		return
	}
	r := s.local.replica(state.Ranges[0].ID)
	if r == nil || !r.Leads() {
		return
	}
	epoch, whole := r.LeaderEpoch()
	if !whole || s.oracle.enabled(epoch) {
		return
	}
	revocations := s.oracle.revocationCount()
	if s.confirmLeadership(ctx) != nil {
		return
	}
	if _, now, err := s.local.readMeta(); err == nil && len(now.Ranges) == 1 {
		s.oracle.enable(epoch, revocations)
	}
}

// revokeEverywhere revokes the fast path on all members until one of them proves that it leads the
// only partition, and returns that member. It returns none if there are several partitions. It calls
// the members concurrently, because the previous leader may hang. ok is false if ctx ends or
// revokeTimeout passes, after which the members may have changed.
func (s *Service) revokeEverywhere(ctx context.Context, state *placement.State) (leader string, ok bool) {
	if len(state.Ranges) != 1 {
		return "", true
	}
	ctx, cancel := context.WithTimeout(ctx, revokeTimeout)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	revoked := make(chan string, len(state.Nodes))
	for _, node := range state.Members() {
		wg.Go(func() {
			if s.revokeAt(ctx, node, state.Ranges[0].ID) {
				revoked <- node
			}
		})
	}
	select {
	case leader = <-revoked:
		return leader, true
	case <-ctx.Done():
		return "", false
	}
}

// revokeAt revokes the fast path on a node until that node leads the partition or ctx ends.
func (s *Service) revokeAt(ctx context.Context, node string, id uint32) bool {
	for pauses := backoff.New(time.Millisecond, revokeRetryMax); ; {
		changed := s.deps.Routes.UntilLeaderChange(id)
		if s.deps.RevokeAt(ctx, node, id) {
			return true
		}
		select {
		case <-changed.Done():
			pauses.Reset() // A remote leader becomes ready just after it is known here.
		case <-time.After(pauses.Next()):
		case <-ctx.Done():
			return false
		}
	}
}

package placement

import (
	"cmp"
	"slices"
	"time"

	"kahuna/internal/state/fsm"
)

// SlowSync is the duration of a log sync above which a disk may count as slow.
const SlowSync = 100 * time.Millisecond

// Condition is what decides, together with the State, how well a node is suited to lead.
type Condition struct {
	// Stopping is set if the node is shutting down. A node knows that only about itself.
	Stopping bool
	// DiskFull is set if the node refuses writes.
	DiskFull bool
	// SlowDisk is set if the node's log syncs are, or recently were, much slower than those of most nodes.
	SlowDisk bool
	// SlowerDisk is set if they have stayed several times slower, and long enough to matter, but do not count as slow.
	SlowerDisk bool
	// Stalled is set if the node has recently led a group that made no progress although its other voters could have.
	Stalled bool
	// Deposed is set if the node has recently lost a leadership that it had not given up.
	Deposed bool
	// Returned is set if the observer could not reach the node a short time ago.
	Returned bool
	// SyncTime is the recent duration of the node's log syncs, or 0 if it is unknown.
	SyncTime time.Duration
}

// Fitness orders the conditions of a node from best to worst.
type Fitness byte

const (
	Fit Fitness = iota
	JustReturned
	BeingDrained
	JustStalled
	OnSlowDisk
	OnFullDisk
	Stopping
)

// String returns a phrase that follows "the node".
func (f Fitness) String() string {
	return [...]string{"is fit", "has just returned", "is draining", "has recently stalled as a leader", "has a slow disk", "has a full disk", "is stopping"}[f]
}

// Rank says how well a node is suited to lead. A lower rank is better. Safety never depends on it.
type Rank struct {
	Fitness Fitness
	// Zone is the position of the node's zone in State.LeaderZones, or their number for any other zone.
	Zone int
	// SlowerDisk decides only within a zone, because a leader in another zone may cost the clients more than the disk.
	SlowerDisk bool
}

// Compare returns a negative number if r is better than other, and 0 if they are equal.
func (r Rank) Compare(other Rank) int {
	return cmp.Or(cmp.Compare(r.Fitness, other.Fitness), cmp.Compare(r.Zone, other.Zone),
		cmp.Compare(boolToInt(r.SlowerDisk), boolToInt(other.SlowerDisk)))
}

// Settled returns the rank of a node that already leads. A recent outage keeps a node from receiving a
// leadership, but is no reason to give one up.
func (r Rank) Settled() Rank {
	if r.Fitness == JustReturned {
		r.Fitness = Fit
	}
	return r
}

// Rank returns the rank of a node. A node that s does not list ranks as draining.
func (s *State) Rank(id string, c Condition) Rank {
	r, n := Rank{Zone: len(s.LeaderZones), SlowerDisk: c.SlowerDisk}, s.Node(id)
	if n != nil && slices.Contains(s.LeaderZones, n.Zone) {
		r.Zone = slices.Index(s.LeaderZones, n.Zone)
	}
	switch {
	case c.Stopping:
		r.Fitness = Stopping
	case c.DiskFull:
		r.Fitness = OnFullDisk
	case c.SlowDisk:
		r.Fitness = OnSlowDisk
	case c.Stalled:
		r.Fitness = JustStalled
	case n == nil || n.Status != Active:
		r.Fitness = BeingDrained
	case c.Returned || c.Deposed:
		r.Fitness = JustReturned
	}
	return r
}

// Leadership is what the leader of a group knows when it decides whether to stay the leader.
type Leadership struct {
	Group   uint32
	Self    string
	Members []Member
	// Goal lists the target voters of the group.
	Goal []string
	// PartitionLeader is the leader of the cluster's only partition, or "" if there are several or it is unknown.
	PartitionLeader string
	// Together is the result of State.LeadersTogether.
	Together        bool
	SendingSnapshot bool
	Condition       func(node string) Condition
}

// Handover is the decision to give up a leadership.
type Handover struct {
	// To lists the successors, best first. It is empty if the leader stays.
	To  []string
	Why string
	// After is for how long the decision must hold before the leader acts.
	After time.Duration
	// Force means that the leader steps down if the transfer fails. The other voters can elect a leader without it.
	Force bool
}

const (
	// zoneHandoverAfter gives a change of the State time to reach all nodes, so that they do not pass a leadership
	// back and forth. It also lets a consistency repair finish, which moves the leadership off a damaged replica.
	zoneHandoverAfter = 2 * time.Second
	// followAfter is for how long the meta group and the only partition may have different leaders.
	followAfter = 10 * time.Second
)

// Handover applies the rule for who leads: a leader hands over to a caught-up voter of a better rank. Within a rank,
// the meta group follows the leader of the only partition, which enables the TSO's fast path.
//
// Each handover improves the rank of the group's leader, or joins the two leaders, so a series of them ends.
func (s *State) Handover(l *Leadership) Handover {
	own := s.Rank(l.Self, l.Condition(l.Self)).Settled()
	better := slices.DeleteFunc(s.successors(l), func(id string) bool { return s.rankIn(l, id).Compare(own) >= 0 })
	slow := l.Condition(l.Self).SlowDisk || l.Condition(l.Self).Stalled // A full disk may be slow too.
	switch {
	case own.Fitness == Stopping:
		return Handover{To: better, Why: "the node " + own.Fitness.String()}
	case (own.Fitness == OnSlowDisk || own.Fitness == JustStalled) && !l.othersHaveQuorum():
		return Handover{} // An election would wait for this node's disk, and might time out again and again.
	case len(better) > 0 && s.rankIn(l, better[0]).Fitness < own.Fitness:
		return Handover{To: better, Why: "the node " + own.Fitness.String(), Force: slow && l.othersHaveQuorum()}
	case l.SendingSnapshot:
		return Handover{} // The next leader would start the snapshot again.
	case len(better) > 0 && s.rankIn(l, better[0]).Zone == own.Zone:
		return Handover{To: better, Why: "the node's disk is slower than the others", After: zoneHandoverAfter}
	case len(better) > 0:
		return Handover{To: better, Why: "leader-zones prefers another zone", After: zoneHandoverAfter}
	case s.shouldFollow(l, own):
		return Handover{To: []string{l.PartitionLeader}, Why: "another node leads the only partition", After: followAfter}
	}
	return Handover{}
}

// shouldFollow reports whether the meta leadership should move to the leader of the only partition.
func (s *State) shouldFollow(l *Leadership, own Rank) bool {
	to := l.PartitionLeader
	return l.Group == fsm.Meta && slices.Contains(s.successors(l), to) && s.rankIn(l, to) == own && l.Condition(to).SyncTime <= SlowSync
}

// successors returns the voters that can take over, best first. They are the caught-up target voters. A leader that
// is stopping has no time to wait for one, so for it the other voters follow.
//
// The order within a rank differs between groups, which spreads their leaders. Groups 0 and 1 share one order,
// and so do all groups whose leaders stay together.
func (s *State) successors(l *Leadership) []string {
	var ready, others []string
	for _, m := range l.Members {
		switch {
		case !m.Voter || m.ID == l.Self:
		case m.Live && m.CaughtUp && slices.Contains(l.Goal, m.ID):
			ready = append(ready, m.ID)
		case l.Condition(l.Self).Stopping:
			others = append(others, m.ID)
		}
	}
	for _, ids := range [][]string{ready, others} {
		slices.Sort(ids)
		if len(ids) > 0 && !l.Together {
			first := int(l.Group/2) % len(ids)
			copy(ids, slices.Concat(ids[first:], ids[:first]))
		}
		slices.SortStableFunc(ids, func(a, b string) int {
			return cmp.Or(s.rankIn(l, a).Compare(s.rankIn(l, b)),
				cmp.Compare(boolToInt(b == l.PartitionLeader), boolToInt(a == l.PartitionLeader)))
		})
	}
	return append(ready, others...)
}

// rankIn returns the rank of a node as a successor in a group.
func (s *State) rankIn(l *Leadership, id string) Rank {
	r := s.Rank(id, l.Condition(id))
	if id == l.PartitionLeader {
		return r.Settled()
	}
	return r
}

// othersHaveQuorum reports whether the caught-up voters form a quorum without the leader.
func (l *Leadership) othersHaveQuorum() bool {
	voters, others := 0, 0
	for _, m := range l.Members {
		voters += boolToInt(m.Voter)
		others += boolToInt(m.Voter && m.Live && m.CaughtUp && m.ID != l.Self)
	}
	return others >= quorum(voters)
}

package placement

import "slices"

// Member is a member of a group's Raft configuration, as the leader sees it.
type Member struct {
	ID       string
	Addr     string
	Voter    bool
	CaughtUp bool // Its log is nearly current and advances, so it could vote at once.
	Live     bool // It has recently responded to the leader.
	// Empty is set if a live node has no state for the group, so it cannot vote. Reports from other
	// nodes do not include it.
	Empty bool
}

// ActionKind is a kind of change that a leader makes to its group.
type ActionKind byte

const (
	Nothing     ActionKind = iota // The goal is reached, or the leader must wait.
	AddNonvoter                   // Add Peer as a non-voter, or update a non-voter's address.
	AddVoter                      // Promote Peer, or update a voter's address.
	Demote                        // Make Peer a non-voter.
	Remove                        // Remove Peer.
	Transfer                      // Transfer the leadership to Peer.
)

func (k ActionKind) String() string {
	return [...]string{"nothing", "add non-voter", "add voter", "demote", "remove", "transfer"}[k]
}

// Action is what a group's leader does next. Why gives the reason, or what the leader is waiting
// for, in words for operators.
type Action struct {
	Kind ActionKind
	Peer Peer
	Why  string
}

// Reconcile returns the next action of the leader self towards the goal. The leader makes one
// change at a time and calls Reconcile again when it is committed. A failed action may be retried.
// Reconcile guarantees:
//
//   - A quorum of the voters is live and has state after every action.
//   - A live voter is removed only when all target voters vote, and a dead one when they vote or
//     are ready to.
//   - The leader never removes or demotes itself; it transfers the leadership first.
//
// A group with a live quorum therefore keeps it, and reaches the goal if the target voters are live
// and catch up.
//
// A dead voter is removed before its replacement is promoted. If both counted, one more failure
// would cost the quorum.
func Reconcile(goal Goal, self string, conf []Member) Action {
	c := reconciler{goal: goal, self: self, conf: conf}
	for _, next := range []func() Action{c.readdress, c.dropNonvoter, c.dropSuperseded, c.addMissing, c.dropDead, c.promote, c.dropVoter} {
		if a := next(); a.Kind != Nothing {
			return a
		}
	}
	return Action{Why: c.waiting()}
}

type reconciler struct {
	goal Goal
	self string
	conf []Member
}

func find(peers []Peer, id string) (Peer, bool) {
	i := slices.IndexFunc(peers, func(p Peer) bool { return p.ID == id })
	if i < 0 {
		return Peer{}, false
	}
	return peers[i], true
}

func (c *reconciler) member(id string) (Member, bool) {
	i := slices.IndexFunc(c.conf, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return Member{}, false
	}
	return c.conf[i], true
}

// holder returns the member that has an address.
func (c *reconciler) holder(addr string) (Member, bool) {
	i := slices.IndexFunc(c.conf, func(m Member) bool { return m.Addr == addr })
	if i < 0 {
		return Member{}, false
	}
	return c.conf[i], true
}

func (c *reconciler) live(m Member) bool { return m.Live || m.ID == c.self }

// quorate reports whether a quorum would be live after removing the voter without (or none, if it
// is empty) and adding more live voters.
func (c *reconciler) quorate(without string, more int) bool {
	voters, live := more, more
	for _, m := range c.conf {
		if m.Voter && m.ID != without {
			voters++
			if c.live(m) && !m.Empty {
				live++
			}
		}
	}
	return voters > 0 && live >= quorum(voters)
}

func quorum(voters int) int { return voters/2 + 1 }

// readdress updates a member's address, unless another member still has the new one.
func (c *reconciler) readdress() Action {
	for _, m := range c.conf {
		p, votes := find(c.goal.Voters, m.ID)
		if !votes {
			if p, votes = find(c.goal.Nonvoters, m.ID); !votes {
				continue
			}
		}
		if _, taken := c.holder(p.Addr); p.Addr == m.Addr || taken {
			continue
		}
		kind := AddNonvoter
		if m.Voter {
			kind = AddVoter
		}
		return Action{kind, p, "address changed"}
	}
	return Action{}
}

// dropNonvoter removes a non-voter that is not in the goal.
func (c *reconciler) dropNonvoter() Action {
	for _, m := range c.conf {
		if !m.Voter && !c.wants(m.ID) {
			return Action{Remove, Peer{m.ID, m.Addr}, "surplus non-voter"}
		}
	}
	return Action{}
}

func (c *reconciler) wants(id string) bool {
	_, votes := find(c.goal.Voters, id)
	_, follows := find(c.goal.Nonvoters, id)
	return votes || follows
}

// dropSuperseded removes a member whose address now belongs to a node in the goal. Raft rejects two
// members with one address.
func (c *reconciler) dropSuperseded() Action {
	for _, m := range c.conf {
		if m.ID == c.self || c.wants(m.ID) || !c.quorate(m.ID, 0) {
			continue
		}
		for _, peers := range [][]Peer{c.goal.Voters, c.goal.Nonvoters} {
			for _, p := range peers {
				if p.Addr == m.Addr {
					return Action{Remove, Peer{m.ID, m.Addr}, "another node has its address"}
				}
			}
		}
	}
	return Action{}
}

func (c *reconciler) addMissing() Action {
	for _, peers := range [][]Peer{c.goal.Voters, c.goal.Nonvoters} {
		for _, p := range peers {
			_, member := c.member(p.ID)
			if _, taken := c.holder(p.Addr); !member && !taken {
				return Action{AddNonvoter, p, "new replica"}
			}
		}
	}
	return Action{}
}

// dropDead withdraws the vote of a dead surplus voter once the target voters are ready.
func (c *reconciler) dropDead() Action {
	if !c.allWanted(func(m Member) bool { return m.Voter || m.CaughtUp && c.live(m) }) {
		return Action{}
	}
	for _, m := range c.conf {
		if _, votes := find(c.goal.Voters, m.ID); m.Voter && !votes && !c.live(m) && c.quorate(m.ID, 0) {
			return c.withdraw(m)
		}
	}
	return Action{}
}

func (c *reconciler) allWanted(ok func(Member) bool) bool {
	for _, p := range c.goal.Voters {
		if m, member := c.member(p.ID); !member || !ok(m) {
			return false
		}
	}
	return true
}

// withdraw demotes a voter if the goal has it as a non-voter, and removes it otherwise.
func (c *reconciler) withdraw(m Member) Action {
	if p, follows := find(c.goal.Nonvoters, m.ID); follows {
		return Action{Demote, p, "planned as a non-voter"}
	}
	return Action{Remove, Peer{m.ID, m.Addr}, "surplus voter"}
}

func (c *reconciler) promote() Action {
	for _, p := range c.goal.Voters {
		m, member := c.member(p.ID)
		if member && !m.Voter && m.CaughtUp && m.Live && c.quorate("", 1) {
			return Action{AddVoter, p, "caught up"}
		}
	}
	return Action{}
}

// dropVoter withdraws the vote of a surplus voter once all target voters vote. If only the leader
// is surplus, it transfers the leadership.
func (c *reconciler) dropVoter() Action {
	if len(c.goal.Voters) == 0 || !c.allWanted(func(m Member) bool { return m.Voter }) {
		return Action{}
	}
	for _, m := range c.conf {
		if _, votes := find(c.goal.Voters, m.ID); m.Voter && !votes && m.ID != c.self && c.quorate(m.ID, 0) {
			return c.withdraw(m)
		}
	}
	if _, votes := find(c.goal.Voters, c.self); votes {
		return Action{}
	}
	for _, p := range c.goal.Voters {
		if m, _ := c.member(p.ID); m.Live && m.CaughtUp {
			return Action{Transfer, p, "the leader is being removed"}
		}
	}
	return Action{}
}

// waiting describes what blocks the goal. It returns "" if the goal is reached.
func (c *reconciler) waiting() string {
	for _, p := range c.goal.Voters {
		m, member := c.member(p.ID)
		switch {
		case !member:
			return p.ID + " cannot be added: another member has its address"
		case !m.Voter && !m.Live:
			return p.ID + " cannot become a voter: it is unreachable"
		case !m.Voter && !m.CaughtUp:
			return p.ID + " cannot become a voter: it has not caught up"
		case !m.Voter:
			return p.ID + " cannot become a voter: the group would have no live quorum"
		}
	}
	for _, m := range c.conf {
		if _, votes := find(c.goal.Voters, m.ID); m.Voter && !votes {
			if m.ID == c.self {
				return "no planned voter can take over the leadership"
			}
			return "without " + m.ID + " there would be no live quorum"
		}
	}
	return ""
}

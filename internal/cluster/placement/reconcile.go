package placement

import "slices"

// Member is a member of a group's Raft configuration, as the leader sees it.
type Member struct {
	ID       string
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
	AddNonvoter                   // Add Node as a non-voter.
	AddVoter                      // Promote Node.
	Demote                        // Make Node a non-voter.
	Remove                        // Remove Node.
	Transfer                      // Transfer the leadership to Node.
)

func (k ActionKind) String() string {
	return [...]string{"nothing", "add non-voter", "add voter", "demote", "remove", "transfer"}[k]
}

// Action is what a group's leader does next. Why gives the reason, or what the leader is waiting
// for, in words for operators.
type Action struct {
	Kind ActionKind
	Node string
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
	for _, next := range []func() Action{c.dropNonvoter, c.addMissing, c.dropDead, c.promote, c.dropVoter} {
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

func (c *reconciler) member(id string) (Member, bool) {
	i := slices.IndexFunc(c.conf, func(m Member) bool { return m.ID == id })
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

// surplus reports whether a member votes although the goal does not have it as a voter.
func (c *reconciler) surplus(m Member) bool { return m.Voter && !slices.Contains(c.goal.Voters, m.ID) }

// dropNonvoter removes a non-voter that is not in the goal.
func (c *reconciler) dropNonvoter() Action {
	for _, m := range c.conf {
		if !m.Voter && !slices.Contains(c.goal.Voters, m.ID) && !slices.Contains(c.goal.Nonvoters, m.ID) {
			return Action{Remove, m.ID, "surplus non-voter"}
		}
	}
	return Action{}
}

func (c *reconciler) addMissing() Action {
	for _, id := range slices.Concat(c.goal.Voters, c.goal.Nonvoters) {
		if _, member := c.member(id); !member {
			return Action{AddNonvoter, id, "new replica"}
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
		if c.surplus(m) && !c.live(m) && c.quorate(m.ID, 0) {
			return c.withdraw(m)
		}
	}
	return Action{}
}

func (c *reconciler) allWanted(ok func(Member) bool) bool {
	for _, id := range c.goal.Voters {
		if m, member := c.member(id); !member || !ok(m) {
			return false
		}
	}
	return true
}

// withdraw demotes a voter if the goal has it as a non-voter, and removes it otherwise.
func (c *reconciler) withdraw(m Member) Action {
	if slices.Contains(c.goal.Nonvoters, m.ID) {
		return Action{Demote, m.ID, "planned as a non-voter"}
	}
	return Action{Remove, m.ID, "surplus voter"}
}

func (c *reconciler) promote() Action {
	for _, id := range c.goal.Voters {
		if m, _ := c.member(id); !m.Voter && m.CaughtUp && m.Live && c.quorate("", 1) {
			return Action{AddVoter, id, "caught up"}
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
		if c.surplus(m) && m.ID != c.self && c.quorate(m.ID, 0) {
			return c.withdraw(m)
		}
	}
	if slices.Contains(c.goal.Voters, c.self) {
		return Action{}
	}
	for _, id := range c.goal.Voters {
		if m, _ := c.member(id); m.Live && m.CaughtUp {
			return Action{Transfer, id, "the leader is being removed"}
		}
	}
	return Action{}
}

// waiting describes what blocks the goal. It returns "" if the goal is reached.
func (c *reconciler) waiting() string {
	for _, id := range c.goal.Voters {
		switch m, _ := c.member(id); {
		case m.Voter:
		case !m.Live:
			return id + " cannot become a voter: it is unreachable"
		case !m.CaughtUp:
			return id + " cannot become a voter: it has not caught up"
		default:
			return id + " cannot become a voter: the group would have no live quorum"
		}
	}
	i := slices.IndexFunc(c.conf, c.surplus)
	switch {
	case i < 0:
		return ""
	case c.conf[i].ID == c.self:
		return "no planned voter can take over the leadership"
	}
	return "without " + c.conf[i].ID + " there would be no live quorum"
}

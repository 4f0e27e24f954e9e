package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// someMembers parses a configuration. Each member is a name, in upper case for a voter, followed by
// "+" (live and caught up), "~" (live) or "-" (dead).
func someMembers(text string) (conf []Member) {
	for _, word := range strings.Fields(text) {
		name, state := word[:1], word[1:]
		id := strings.ToLower(name)
		conf = append(conf, Member{ID: id, Voter: name != id, Live: state != "-", CaughtUp: state == "+"})
	}
	return conf
}

func someGoal(text string) (g Goal) {
	for _, name := range strings.Fields(text) {
		id := strings.ToLower(name)
		if name != id {
			g.Voters = append(g.Voters, id)
		} else {
			g.Nonvoters = append(g.Nonvoters, id)
		}
	}
	return g
}

func TestReconcile(t *testing.T) {
	for _, test := range []struct{ name, goal, self, conf, want string }{
		{"as it should be", "A B C", "a", "A+ B+ C+", "nothing: "},
		{"a dead one that is wanted stays", "A B C", "a", "A+ B+ C-", "nothing: "},
		{"a new one follows first", "A B D", "a", "A+ B+ C+", "add non-voter d: new replica"},
		{"and catches up", "A B D", "a", "A+ B+ C+ d~", "nothing: d cannot become a voter: it has not caught up"},
		{"while it is dead, all wait", "A B D", "a", "A+ B+ C+ d-", "nothing: d cannot become a voter: it is unreachable"},
		{"and gets the vote", "A B D", "a", "A+ B+ C+ d+", "add voter d: caught up"},
		{"then the old one goes", "A B D", "a", "A+ B+ C+ D+", "remove c: surplus voter"},
		{"a dead one goes when its replacement is ready", "A B D", "a", "A+ B+ C- d+", "remove c: surplus voter"},
		{"and not before", "A B D", "a", "A+ B+ C- d~", "nothing: d cannot become a voter: it has not caught up"},
		{"a dead surplus one", "A B", "a", "A+ B+ C-", "remove c: surplus voter"},
		{"a live surplus one is needed for the quorum", "A B", "a", "A+ B- C+", "nothing: without c there would be no live quorum"},
		{"nothing goes without a quorum", "A B", "a", "A+ B- C-", "nothing: without c there would be no live quorum"},
		{"no vote without a quorum", "A B C D", "a", "A+ B- C- d+", "nothing: d cannot become a voter: the group would have no live quorum"},
		{"a leader hands over before it goes", "A B D", "c", "A+ B+ C+ D+", "transfer a: the leader is being removed"},
		{"to one that has caught up", "A B D", "c", "A~ B- C+ D+", "transfer d: the leader is being removed"},
		{"or stays", "A", "c", "A~ C+", "nothing: no planned voter can take over the leadership"},
		{"a surplus follower", "A B C", "a", "A+ B+ C+ d-", "remove d: surplus non-voter"},
		{"before others are added", "A B E", "a", "A+ B+ C+ d-", "remove d: surplus non-voter"},
		{"followers of meta", "A B C d e", "a", "A+ B+ C+ d+", "add non-voter e: new replica"},
		{"a vote of meta moves", "A B d", "a", "A+ B+ D+", "demote d: planned as a non-voter"},
		{"a dead voter of meta", "A B E d", "a", "A+ B+ D- e+", "demote d: planned as a non-voter"},
		{"the leader's vote moves", "A B d", "d", "A+ B+ D+", "transfer a: the leader is being removed"},
		{"an empty goal", "", "a", "A+ B+", "nothing: no planned voter can take over the leadership"},
		{"one grows to two", "A B", "a", "A+ b+", "add voter b: caught up"},
	} {
		a := Reconcile(someGoal(test.goal), test.self, someMembers(test.conf))
		got := a.Kind.String()
		if a.Kind != Nothing {
			got += " " + a.Node
		}
		if got += ": " + a.Why; got != test.want {
			t.Errorf("%s: %s of %s: %s, want %s", test.name, test.goal, test.conf, got, test.want)
		}
	}
}

// fakeGroup is a Raft group that executes actions.
type fakeGroup struct {
	leader string
	conf   []Member

	measuring string // The leader that measures the load.
	measured  time.Duration
}

func (g *fakeGroup) at(id string) *Member {
	for i := range g.conf {
		if g.conf[i].ID == id {
			return &g.conf[i]
		}
	}
	return nil
}

func (g *fakeGroup) quorate() bool {
	voters, live := 0, 0
	for _, m := range g.conf {
		if m.Voter {
			voters++
			if m.Live {
				live++
			}
		}
	}
	return live >= quorum(voters)
}

// do executes an action as Raft would, and returns an error if it is unsafe.
func (g *fakeGroup) do(a Action) error {
	m, before := g.at(a.Node), g.liveVoters()
	switch a.Kind {
	case AddNonvoter, AddVoter:
		if m == nil {
			if a.Kind == AddVoter {
				return fmt.Errorf("%s gets a vote and is no member", a.Node)
			}
			g.conf = append(g.conf, Member{ID: a.Node, Live: true})
			m = g.at(a.Node)
		}
		if a.Kind == AddVoter && !m.Voter && !m.CaughtUp {
			return fmt.Errorf("%s gets a vote and has not caught up", m.ID)
		}
		m.Voter = m.Voter || a.Kind == AddVoter
	case Demote, Remove:
		if m == nil || a.Node == g.leader {
			return fmt.Errorf("%v targets the leader or a non-member", a)
		}
		m.Voter = false
		if a.Kind == Remove {
			g.remove(a.Node)
		}
	case Transfer:
		if m == nil || !m.Voter || !m.CaughtUp || !m.Live {
			return fmt.Errorf("%v to %+v", a, m)
		}
		g.leader = m.ID
	}
	if before > 0 && !g.quorate() {
		return fmt.Errorf("%v: no live quorum is left", a)
	}
	return nil
}

func (g *fakeGroup) liveVoters() (n int) {
	for _, m := range g.conf {
		if m.Voter && m.Live {
			n++
		}
	}
	return n
}

func (g *fakeGroup) remove(id string) {
	for i := range g.conf {
		if g.conf[i].ID == id {
			g.conf = append(g.conf[:i], g.conf[i+1:]...)
			return
		}
	}
}

func (g *fakeGroup) reached(goal Goal) bool {
	if len(g.conf) != len(goal.Voters)+len(goal.Nonvoters) {
		return false
	}
	for _, m := range g.conf {
		peers := goal.Nonvoters
		if m.Voter {
			peers = goal.Voters
		}
		if !slices.Contains(peers, m.ID) {
			return false
		}
	}
	return true
}

func someIDs(rnd *rand.Rand, n int) (ids []string) {
	for _, i := range rnd.Perm(8)[:n] {
		ids = append(ids, string(rune('a'+i)))
	}
	return ids
}

func someRandomGoal(rnd *rand.Rand) (g Goal) {
	ids := someIDs(rnd, 1+rnd.IntN(7))
	votes := 1 + rnd.IntN(min(5, len(ids)))
	for i, id := range ids {
		if i < votes {
			g.Voters = append(g.Voters, id)
		} else if rnd.IntN(2) == 0 {
			g.Nonvoters = append(g.Nonvoters, id)
		}
	}
	return g
}

// disturb randomly makes members die, return, catch up, fall behind or lead. It
// keeps a live quorum, since Reconcile cannot restore one.
func (g *fakeGroup) disturb(rnd *rand.Rand) {
	m := &g.conf[rnd.IntN(len(g.conf))]
	switch was := *m; rnd.IntN(7) {
	case 0:
		m.Live = false
		if !g.quorate() || m.ID == g.leader {
			*m = was
		}
	case 1, 2:
		m.Live = true
	case 3, 4:
		m.CaughtUp = m.Live
	case 5:
		m.CaughtUp = m.ID == g.leader
	case 6:
		if m.Voter && m.Live && m.CaughtUp {
			g.leader = m.ID
		}
	}
}

// No action loses a live quorum, and the group reaches the goal once the disturbances end.
func TestReconcileConverges(t *testing.T) {
	longtest.SkipIfShort(t)
	for seed := range uint64(3000) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		g := &fakeGroup{leader: "a", conf: []Member{{ID: "a", Voter: true, CaughtUp: true, Live: true}}}
		goal := someRandomGoal(rnd)
		for range 60 {
			if rnd.IntN(10) == 0 {
				goal = someRandomGoal(rnd)
			}
			g.disturb(rnd)
			if err := g.do(Reconcile(goal, g.leader, g.conf)); err != nil {
				t.Fatalf("seed %d: %v; %+v", seed, err, g)
			}
		}
		goal = someRandomGoal(rnd)
		for range 60 {
			for i := range g.conf {
				if m := &g.conf[i]; m.Live || wantedBy(goal, m.ID) {
					m.Live, m.CaughtUp = true, true
				}
			}
			a := Reconcile(goal, g.leader, g.conf)
			if err := g.do(a); err != nil {
				t.Fatalf("seed %d: %v; %+v", seed, err, g)
			}
			if a.Kind == Nothing && (a.Why != "" || !g.reached(goal)) {
				t.Fatalf("seed %d: %+v of %+v; goal %+v", seed, a, g, goal)
			}
		}
		if !g.reached(goal) {
			t.Fatalf("seed %d: %+v is not the goal %+v", seed, g, goal)
		}
	}
}

func wantedBy(g Goal, id string) bool {
	return slices.Contains(g.Voters, id) || slices.Contains(g.Nonvoters, id)
}

func TestMetaGoal(t *testing.T) {
	s := newState(t, 5, 1, 3)
	s.MetaVoters = []string{"n00", "n01", "n02"}
	for _, n := range []Node{{ID: "n09", PeerAddr: s.Nodes[3].PeerAddr}, {ID: "n10", PeerAddr: "x"}} {
		if err := s.Join(n); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Leave("n10"); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(s.MetaGoal()); got != "{[n00 n01 n02] [n04 n09]}" {
		t.Error(got)
	}
	if got := fmt.Sprint(s.RangeGoal(&s.Ranges[0])); got != "{[n00 n01 n02] []}" {
		t.Error(got)
	}
}

// A voter that is being rebuilt cannot vote, so the others must stay until it has its state.
func TestReconcileKeepsQuorumWithEmptyVoter(t *testing.T) {
	goal := Goal{Voters: []string{"a", "c"}}
	conf := []Member{
		{ID: "a", Voter: true, Live: true, CaughtUp: true},
		{ID: "b", Voter: true, Live: true, CaughtUp: true},
		{ID: "c", Voter: true, Live: true},
	}
	for empty, want := range map[bool]ActionKind{true: Nothing, false: Remove} {
		if conf[2].Empty = empty; Reconcile(goal, "a", conf).Kind != want {
			t.Errorf("with empty %v, the action is %+v", empty, Reconcile(goal, "a", conf))
		}
	}
}

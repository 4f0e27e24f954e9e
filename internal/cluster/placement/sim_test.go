package placement

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// cluster simulates groups whose leaders reconcile, nodes that report and fail, and a planner that
// runs every few ticks. A tick is 20 s.
type cluster struct {
	t          testing.TB
	rnd        *rand.Rand
	s          *State
	limits     Limits
	down       map[string]time.Duration // The dead nodes and their times of death.
	ids        []uint32
	groups     map[uint32]*fakeGroup
	terms      map[uint32]uint64
	made       map[string]int // The number of decisions by reason.
	joined     int
	now        op.Timestamp
	world      *world          // The workload, or nil.
	machines   *machines       // The source of the Workloads, or nil. It needs world.
	sick       map[string]bool // Nodes on which new replicas never catch up.
	conditions map[string]Condition
	changing   int             // The number of splits and merges in flight.
	used       map[uint32]bool // All partition IDs ever used.
}

const tick = 20 * time.Second

func newCluster(t testing.TB, seed uint64, nodes, zones, partitions, replication int) *cluster {
	s, err := newSpread("c", someNodes(nodes, zones), partitions, replication)
	if err != nil {
		t.Fatal(err)
	}
	s.Version = op.Newest
	c := &cluster{t: t, rnd: rand.New(rand.NewPCG(seed, 2)), s: s, limits: DefaultLimits(), down: map[string]time.Duration{},
		groups: map[uint32]*fakeGroup{}, terms: map[uint32]uint64{}, made: map[string]int{}, sick: map[string]bool{}, used: map[uint32]bool{},
		conditions: map[string]Condition{}}
	c.limits.SplitBytes, c.limits.LoadAlone = 512<<20, true // As with explicit settings; see byDefault.
	c.found(fsm.Meta, s.MetaGoal())
	for i := range s.Ranges {
		c.found(s.Ranges[i].ID, s.RangeGoal(&s.Ranges[i]))
	}
	return c
}

func (c *cluster) found(id uint32, goal Goal) {
	g := &fakeGroup{}
	for _, p := range goal.Voters {
		g.conf = append(g.conf, Member{ID: p, Voter: true, CaughtUp: true, Live: true})
	}
	c.ids, c.groups[id] = append(c.ids, id), g
	c.used[id] = true
}

func (c *cluster) live(id string) bool { _, down := c.down[id]; return !down }

// tick advances time: members catch up, and leaders are elected and reconcile.
func (c *cluster) tick() {
	c.now = c.now.Add(tick.Milliseconds())
	for id := range c.down {
		c.down[id] += tick
	}
	goals := map[uint32]Goal{fsm.Meta: c.s.MetaGoal()}
	for i := range c.s.Ranges {
		goals[c.s.Ranges[i].ID] = c.s.RangeGoal(&c.s.Ranges[i])
	}
	for _, id := range c.ids {
		g := c.groups[id]
		c.elect(id, g)
		if g.leader == "" {
			continue
		}
		for range 2 {
			if err := g.do(Reconcile(goals[id], g.leader, g.conf)); err != nil {
				c.t.Fatalf("group %d: %v: %+v, goal %+v", id, err, g, goals[id])
			}
			c.elect(id, g)
		}
		c.handOver(id, g, goals[id])
		if g.measured += tick; g.measuring != g.leader {
			g.measuring, g.measured = g.leader, tick
		}
	}
	c.endChanges()
}

// handOver lets the leader of a group, if it has one, apply State.Handover.
func (c *cluster) handOver(id uint32, g *fakeGroup, goal Goal) {
	l := Leadership{Group: id, Self: g.leader, Members: g.conf, Goal: goal.Voters, Condition: func(node string) Condition { return c.conditions[node] }}
	l.Together = c.s.LeadersTogether(&c.limits)
	if len(c.s.Ranges) == 1 {
		l.PartitionLeader = c.groups[c.s.Ranges[0].ID].leader
	}
	if h := c.s.Handover(&l); g.leader != "" && len(h.To) > 0 {
		g.leader = h.To[0]
		c.terms[id]++
	}
}

func (c *cluster) elect(id uint32, g *fakeGroup) {
	var able []string
	for i := range g.conf {
		m := &g.conf[i]
		m.Live = c.live(m.ID)
		m.CaughtUp = m.Live && (m.CaughtUp || !c.sick[m.ID] && c.rnd.IntN(2) == 0)
		if m.Voter && m.CaughtUp {
			able = append(able, m.ID)
		}
	}
	if m := g.at(g.leader); g.quorate() && m != nil && m.Voter && m.Live {
		return
	}
	g.leader = ""
	if g.quorate() && len(able) > 0 {
		g.leader = able[c.rnd.IntN(len(able))]
		c.terms[id]++
	}
}

func (c *cluster) reports() Reports {
	r := Reports{}
	for i := range c.s.Nodes {
		r[c.s.Nodes[i].ID] = NodeReport{Age: c.down[c.s.Nodes[i].ID], Condition: c.conditions[c.s.Nodes[i].ID]}
	}
	for _, id := range c.ids {
		g := c.groups[id]
		for _, m := range g.conf {
			if node, known := r[m.ID]; known && m.Live {
				report := ReplicaReport{Range: id, Leads: m.ID == g.leader, Term: c.terms[id], Members: g.conf}
				if report.Leads {
					report.Measured = g.measured
				}
				node.Replicas = append(node.Replicas, report)
				r[m.ID] = node
			}
		}
	}
	if c.world != nil {
		c.measure(r)
	}
	if c.machines != nil {
		c.machines.report(c, r)
	}
	return r
}

// plan runs the planner, executes its decisions and returns their number.
func (c *cluster) plan() int {
	r := c.reports()
	decisions := Plan(c.s, r, c.now, c.limits)
	if again := Plan(c.s, r, c.now, c.limits); !reflect.DeepEqual(decisions, again) {
		c.t.Fatalf("asked twice: %v, %v", decisions, again)
	}
	c.do(decisions)
	return len(decisions)
}

func (c *cluster) do(decisions []Decision) {
	before := c.inFlight()
	next, err := Apply(c.s, decisions, c.now)
	if err != nil {
		c.t.Fatal(err)
	}
	c.checkThreeVoters(decisions, next)
	c.s = next
	if now := c.inFlight(); now > max(before, c.limits.ChangesAtOnce) {
		c.t.Fatalf("%d ranges in flight: %v", now, decisions)
	}
	indexes := c.s.rangeIndexes()
	changing := 0
	for i := range c.s.Changes {
		changing += boolToInt(c.s.Changes[i].Kind != SetReplicas)
	}
	if changing > max(c.limits.SplitsAtOnce, c.changing) {
		c.t.Fatalf("%d splits and merges in flight: %v", changing, decisions)
	}
	c.changing = changing
	for _, decision := range decisions {
		c.made[decision.Why]++
		if decision.Kind == SetReplicas {
			c.checkQuorum(decision, c.s.Ranges[indexes[decision.Range]].Replicas)
		}
		c.checkDecision(decision)
	}
}

// checkThreeVoters fails if a decision takes a group from three voters to two although no voter is leaving, the
// replication factor is at least three, and the cluster is not being reduced to one node.
func (c *cluster) checkThreeVoters(decisions []Decision, next *State) {
	for _, d := range decisions {
		if d.Kind != SetReplicas && d.Kind != SetMetaVoters {
			continue
		}
		after, voters, excused := next.MetaVoters, 0, next.Replication < 3 || next.ActiveNodes() < 2
		if d.Kind == SetReplicas {
			after = next.FindRange(d.Range).Replicas
		}
		for _, m := range c.groups[d.Range].conf {
			voters += boolToInt(m.Voter)
			excused = excused || m.Voter && next.Node(m.ID).Status == Leaving
		}
		if d.To != "" || excused || next.Node(d.From).Status == Leaving {
			continue
		}
		if voters >= 3 && len(after) < 3 {
			c.t.Fatalf("%v leaves the voters %v", d, after)
		}
	}
}

// inFlight counts the ranges whose members differ from their target.
func (c *cluster) inFlight() (n int) {
	for i := range c.s.Ranges {
		if r := &c.s.Ranges[i]; c.groups[r.ID].quorate() && !c.groups[r.ID].reached(c.s.RangeGoal(r)) {
			n++
		}
	}
	return n
}

func (c *cluster) checkDecision(decision Decision) {
	g := c.groups[decision.Range]
	to := c.s.Node(decision.To)
	accepts := func() bool {
		usable := 0
		for _, n := range c.s.Nodes {
			usable += boolToInt(n.Status == Active && c.down[n.ID] < c.limits.DeadAfter)
		}
		return c.live(decision.To) && (to.Status == Active || to.Status == Draining && usable < 3)
	}
	if old := g.at(decision.To); decision.To != "" && (old == nil || !old.Voter) && !accepts() {
		c.t.Fatalf("%v: to a node that is %s", decision, to.Status)
	}
	switch decision.Kind {
	case SetMetaVoters:
		c.checkQuorum(decision, c.s.MetaVoters)
	case TransferLeader:
		if m := g.at(decision.To); g.leader != decision.From || !m.Voter || !m.CaughtUp {
			c.t.Fatalf("%v of %+v", decision, g)
		}
		g.leader = decision.To
		c.terms[decision.Range]++
	case RemoveNode:
		for _, id := range c.ids {
			if m := c.groups[id].at(decision.From); m != nil && (m.Voter || id != fsm.Meta) {
				c.t.Fatalf("%v: it is a member of group %d", decision, id)
			}
		}
	}
}

func (c *cluster) checkQuorum(decision Decision, wanted []string) {
	live := 0
	for _, id := range wanted {
		live += boolToInt(c.live(id))
	}
	if live < quorum(len(wanted)) {
		c.t.Fatalf("%v: of %v, %d are live", decision, wanted, live)
	}
}

// settle runs until the cluster has been idle for a while, and returns the number of ticks.
func (c *cluster) settle() int {
	bound := 60 + 12*c.s.Replication*(len(c.s.Ranges)+len(c.s.Nodes))/min(c.limits.ChangesAtOnce, c.limits.CopiesAtOnce)
	for quiet, ticks := 0, 0; ; ticks++ {
		c.tick()
		if quiet++; c.plan() > 0 || c.inFlight() > 0 || !c.groups[fsm.Meta].reached(c.s.MetaGoal()) {
			quiet = 0
		}
		if quiet == 5 {
			return ticks
		}
		if ticks > bound {
			for i := range c.s.Ranges {
				if r := &c.s.Ranges[i]; !c.groups[r.ID].reached(c.s.RangeGoal(r)) {
					g := c.groups[r.ID]
					c.t.Logf("%+v is not %+v: %+v", g, r, Reconcile(c.s.RangeGoal(r), g.leader, g.conf))
				}
			}
			c.t.Logf("meta %+v is not %v, nodes %+v", c.groups[fsm.Meta], c.s.MetaGoal(), c.s.Nodes)
			c.t.Fatalf("no end after %d ticks, %v: %v", ticks, c.made, Plan(c.s, c.reports(), c.now, c.limits))
		}
	}
}

// counts returns the replicas and leaderships of each live, active node.
func (c *cluster) counts() (replicas, leads map[string]int) {
	replicas, leads = map[string]int{}, map[string]int{}
	for i := range c.s.Nodes {
		if n := &c.s.Nodes[i]; n.Status == Active && c.live(n.ID) {
			replicas[n.ID], leads[n.ID] = 0, 0
		}
	}
	for i := range c.s.Ranges {
		for _, id := range c.s.Ranges[i].Replicas {
			if _, counted := replicas[id]; counted {
				replicas[id]++
			}
		}
		leads[c.groups[c.s.Ranges[i].ID].leader]++
	}
	return replicas, leads
}

func spreadOf(counts map[string]int) (lowest, highest int) {
	first := true
	for _, n := range counts {
		if first {
			lowest, highest, first = n, n, false
		}
		lowest, highest = min(lowest, n), max(highest, n)
	}
	return lowest, highest
}

// checkEnd checks a converged cluster in which all nodes are live.
func (c *cluster) checkEnd() {
	active := 0
	for i := range c.s.Nodes {
		active += boolToInt(c.s.Nodes[i].Status == Active)
		if n := &c.s.Nodes[i]; n.Status == Leaving || n.Status == Draining && c.drained(n.ID).WaitsFor != "" {
			c.t.Logf("meta %+v, group 1 %+v, range %+v, nodes %+v, RF %d, down %v", c.groups[fsm.Meta], c.groups[1], c.s.Ranges[0], c.s.Nodes, c.s.Replication, c.down)
			c.t.Fatalf("%s is %s and wanted by %d groups", n.ID, n.Status, c.s.groupsOf(n.ID))
		}
	}
	// A group of an even number of active nodes may retain one draining voter.
	hasSize := func(voters []string, want, most int) bool {
		onActive := 0
		for _, id := range voters {
			onActive += boolToInt(c.s.Node(id).Status == Active)
		}
		if onActive == len(voters) {
			return onActive == want
		}
		return onActive == active && active%2 == 0 && len(voters) == active+1 && len(voters) <= most
	}
	if want := odd(min(active, metaVotersBase)); !hasSize(c.s.MetaVoters, want, tolerantVoters) {
		c.t.Fatalf("%d meta voters, and not %d", len(c.s.MetaVoters), want)
	}
	for i := range c.s.Ranges {
		if r := &c.s.Ranges[i]; !hasSize(r.Replicas, min(active, c.s.Replication), c.s.Replication) {
			c.t.Fatalf("range %d has the replicas %v with factor %d and the nodes %+v", r.ID, r.Replicas, c.s.Replication, c.s.Nodes)
		}
	}
	replicas, leads := c.counts()
	if lowest, highest := spreadOf(replicas); highest-lowest > max(1, highest*c.limits.SlackPct/100) {
		c.t.Fatalf("uneven replicas: %v", replicas)
	}
	lowest, highest := spreadOf(leads)
	switch together := c.s.LeadersTogether(&c.limits); {
	case together && len(c.leaders()) > 1:
		c.t.Fatalf("the leaders are not together with %s: %v", c.groups[fsm.Meta].leader, leads)
	case !together && highest-lowest > 3+highest/3:
		c.t.Fatalf("uneven leaders: %v", leads)
	}
}

// safeToLose reports whether every group would keep a live quorum without a node.
func (c *cluster) safeToLose(id string) bool {
	for _, g := range c.groups {
		voters, live := 0, 0
		for _, m := range g.conf {
			voters += boolToInt(m.Voter)
			live += boolToInt(m.Voter && m.ID != id && c.live(m.ID))
		}
		if live < quorum(voters) {
			return false
		}
	}
	return true
}

func (c *cluster) someNode(ok func(*Node) bool) string {
	for _, i := range c.rnd.Perm(len(c.s.Nodes)) {
		if ok(&c.s.Nodes[i]) {
			return c.s.Nodes[i].ID
		}
	}
	return ""
}

func (c *cluster) join(addr string) string {
	c.joined++
	id := fmt.Sprintf("m%02d", c.joined)
	if addr == "" {
		addr = "addr-" + id
	}
	c.edit(func(s *State) error {
		return s.Join(Node{ID: id, PeerAddr: addr, Zone: fmt.Sprintf("z%d", c.joined%3)})
	})
	return id
}

func (c *cluster) edit(change func(*State) error) {
	next := c.s.Clone()
	if err := errors.Join(change(next), next.Validate()); err != nil {
		c.t.Fatal(err)
	}
	c.s = next
}

func (c *cluster) event() {
	switch c.rnd.IntN(9) {
	case 0, 1: // A node dies.
		if id := c.someNode(func(n *Node) bool { return n.Status != Left && c.live(n.ID) && c.safeToLose(n.ID) }); id != "" {
			c.down[id] = 0
		}
	case 2, 3: // A node returns, unless it was removed.
		if id := c.someNode(func(n *Node) bool { return !c.live(n.ID) && n.Status < Leaving }); id != "" {
			delete(c.down, id)
		}
	case 4:
		c.join("")
	case 5: // A node loses its disk.
		if id := c.someNode(func(n *Node) bool { return !c.live(n.ID) && n.Status < Leaving }); id != "" {
			c.join(c.s.Node(id).PeerAddr)
		}
	case 6:
		id := c.someNode(func(n *Node) bool { return n.Status == Active })
		if id != "" && CanLeave(c.s, c.reports(), c.limits, id) == nil {
			c.edit(func(s *State) error { return s.SetStatus(id, []NodeStatus{Draining, Leaving}[c.rnd.IntN(2)]) })
		}
	case 7:
		if id := c.someNode(func(n *Node) bool { return n.Status == Draining }); id != "" {
			c.edit(func(s *State) error { return s.SetStatus(id, Active) })
		}
	case 8:
		c.edit(func(s *State) error { s.Replication = 1 + c.rnd.IntN(5); return nil })
	}
}

var seeds = flag.Int("seeds", 50, "how many clusters are simulated")

// Nodes die, return, lose their disks, join, drain and leave. No plan costs a quorum or exceeds a
// limit, and the cluster converges when the failures end.
func TestSimulation(t *testing.T) {
	longtest.SkipIfShort(t)
	made := map[string]int{}
	for seed := range uint64(*seeds) {
		rnd := rand.New(rand.NewPCG(seed, 3))
		nodes, partitions := 3+rnd.IntN(6), 1+rnd.IntN(40)
		c := newCluster(t, seed, nodes, rnd.IntN(2)*3, partitions, []int{1, 3, 3, 5}[rnd.IntN(4)])
		for range 60 {
			if c.rnd.IntN(3) == 0 {
				c.event()
			}
			c.tick()
			c.plan()
		}
		c.limits.SlackPct = 0
		for id := range c.down {
			if c.s.Node(id) != nil && c.s.Node(id).Status < Leaving {
				delete(c.down, id)
			}
		}
		c.s = c.s.Clone()
		for i := range c.s.Nodes {
			c.s.Nodes[i].Zone = "" // Zones can prevent even counts.
		}
		if c.settle(); !t.Failed() {
			c.checkEnd()
		}
		for range 10 {
			if c.tick(); c.plan() > 0 {
				t.Fatalf("seed %d: it does not rest", seed)
			}
		}
		for why, n := range c.made {
			made[why] += n
		}
	}
	for _, why := range []string{"node is dead", "node is draining", "too few replicas", "too many replicas", whySpread,
		whyRedirect, "node is draining and no other node can take the replica", "balancing replicas",
		"balancing leaders", "too few voters", "too many voters",
		"node is leaving and has no replicas left"} {
		if made[why] == 0 {
			t.Errorf("in no run a decision was made because %s: %v", why, made)
		}
	}
}

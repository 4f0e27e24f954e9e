package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
)

// loaded returns a converged cluster under a workload.
func loaded(t testing.TB, nodes, partitions int, w *world) *cluster {
	c := still(t, nodes, partitions, 3)
	c.world = w
	return c
}

// even returns a workload that is the same for every slot.
func even(ops, bytes uint64) *world {
	return newWorld(4, func(int) (uint64, uint64) { return ops / (4 * op.Slots), bytes / (4 * op.Slots) })
}

// calm runs until nothing has been planned for a while, and returns the number of ticks.
func (c *cluster) calm() int {
	for quiet, ticks := 0, 0; ; ticks++ {
		c.tick()
		if quiet++; c.plan() > 0 || len(c.s.Changes) > 0 {
			quiet = 0
		}
		if quiet == 10 {
			return ticks
		}
		if ticks > 2000 {
			c.t.Fatalf("no end: %v, in flight %+v, now %v, %d ranges", c.made, c.s.Changes, Plan(c.s, c.reports(), c.now, c.limits), len(c.s.Ranges))
		}
	}
}

func (c *cluster) splits() string {
	var all []string
	for _, s := range Plan(c.s, c.reports(), c.now, c.limits) {
		if s.Kind == Split || s.Kind == Merge {
			all = append(all, s.String())
		}
	}
	return strings.Join(all, "; ")
}

// A range is split at the point that halves a lasting load. It is not split for one hot key, on a
// single node, in cooldown or during another change.
func TestSplitByLoad(t *testing.T) {
	const want = "split partition 1 at slot 8192 (load is over the limit)"
	c := loaded(t, 3, 1, even(4<<16, 0))
	c.limits.SplitLoad = 1 << 16
	g := c.groups[1]
	g.measured = c.limits.SplitAfter - 1
	expect(t, "too early", c.splits(), "")
	g.measured++
	expect(t, "it has lasted", c.splits(), want)
	c.limits.SplitLoad = 0
	expect(t, "never", c.splits(), "")
	c.limits.SplitLoad = 4<<16 + 1
	expect(t, "not enough", c.splits(), "")
	c.limits.SplitLoad = 1 << 16
	c.limits.RangesPerNode = 0
	expect(t, "there are enough ranges", c.splits(), "")
	c.limits.RangesPerNode = 9
	c.limits.SplitsAtOnce = 0
	expect(t, "there are enough splits", c.splits(), "")
	c.limits.SplitsAtOnce = 1
	c.edit(func(s *State) error { s.addCooldown(Cooldown{Range: 1, Until: c.now + 1}); return nil })
	expect(t, "it rests", c.splits(), "")
	c.now++
	expect(t, "it has rested", c.splits(), want)
	c.world = newWorld(4, func(i int) (uint64, uint64) { return uint64(boolToInt(i == 99)) << 20, 0 })
	expect(t, "one name", c.splits(), "")
	c.world = newWorld(4, func(i int) (uint64, uint64) { return uint64(boolToInt(i == 97 || i == 99)) << 20, 0 })
	if got := c.splits(); !strings.HasPrefix(got, "split partition 1 at slot 24 \"\\x0") {
		t.Errorf("inside of a slot: %s", got)
	}
	alone := loaded(t, 1, 1, even(4<<16, 0))
	alone.groups[1].measured = time.Hour
	expect(t, "there is one node", alone.splits(), "")
}

func TestSplitBySize(t *testing.T) {
	c := loaded(t, 1, 2, even(0, 4<<30))
	c.limits.SplitsAtOnce = 1
	expect(t, "one at once", c.splits(), "split partition 1 at slot 4096 (size is over the limit)")
	c.limits.SplitBytes = 4 << 30
	expect(t, "small", c.splits(), "")
	c.limits.SplitBytes, c.limits.SplitsAtOnce = 1<<20, 9
	if got := strings.Count(c.splits(), "split"); got != 2 {
		t.Errorf("%d splits", got)
	}
	c.groups[1].measured = 0
	expect(t, "not measured yet", c.splits(), "split partition 2 at slot 12288 (size is over the limit)")
}

// Neighbours are merged when both have long been idle and are on the same nodes, down to MinRanges.
func TestMerge(t *testing.T) {
	c := loaded(t, 4, 8, even(0, 0))
	for _, id := range c.ids {
		c.groups[id].measured = c.limits.MergeAfter
	}
	expect(t, "as many as there were", c.splits(), "")
	c.s.MinRanges = 7
	expect(t, "on different nodes", c.splits(), "")
	if got := c.plans(); !strings.Contains(got, "partition 2: n00 -> n03 (preparing a merge") && !strings.Contains(got, "(preparing a merge)") {
		t.Errorf("its replicas do not come: %s", got)
	}
	c.limits.MergeAfter = 0
	expect(t, "never", c.plans(), "")
	c.limits.MergeAfter = time.Minute
	c.calm()
	if len(c.s.Ranges) != 7 {
		t.Errorf("%d ranges: %v", len(c.s.Ranges), c.made)
	}
	c.s.MinRanges = 1
	c.calm()
	if len(c.s.Ranges) != 4 {
		t.Errorf("%d ranges for 4 nodes: %v", len(c.s.Ranges), c.made)
	}
	for name, w := range map[string]*world{"loaded": even(8<<16, 0), "large": even(0, 1<<30)} {
		c := loaded(t, 4, 8, w)
		c.s.MinRanges, c.limits.SplitLoad = 1, 1<<18
		for _, id := range c.ids {
			c.groups[id].measured = time.Hour
		}
		expect(t, name, c.plans(), "")
	}
}

// Moving replicas for a merge must never put two into one zone, which repair would undo.
func TestMergeInZones(t *testing.T) {
	for seed := range uint64(20) {
		rnd := rand.New(rand.NewPCG(seed, 9))
		zones := 3 + rnd.IntN(3)
		c := newCluster(t, seed, zones*(1+rnd.IntN(3)), zones, 4+rnd.IntN(20), 3)
		c.world = even(0, 0)
		c.calm()
		c.s = c.s.Clone()
		c.s.MinRanges, c.limits.MergeAfter = 1, time.Minute
		c.calm()
		if nodes := len(c.s.Nodes); len(c.s.Ranges) > nodes {
			t.Errorf("seed %d: %d ranges for %d nodes in %d zones: %v", seed, len(c.s.Ranges), nodes, zones, c.made)
		}
		if n := c.made[whySpread]; n > 0 {
			t.Errorf("seed %d: %d replicas had to be parted", seed, n)
		}
	}
}

// A split or merge is canceled if it blocks a repair or takes too long.
func TestCancel(t *testing.T) {
	c := loaded(t, 4, 1, even(4<<16, 0))
	c.groups[1].measured = time.Hour
	c.do(Plan(c.s, c.reports(), c.now, c.limits))
	expect(t, "on its way", c.plans(), "")
	c.edit(func(s *State) error { return s.SetStatus("n02", Draining) })
	if got := c.plans(); !strings.Contains(got, "cancel split or merge of partition 1 (a replica must be replaced first)") || strings.Contains(got, "replica of partition") {
		t.Error(got)
	}
	c.edit(func(s *State) error { return s.SetStatus("n02", Active) })
	c.now = c.now.Add(c.limits.ChangeWithin.Milliseconds() + 1)
	expect(t, "too long", c.plans(), "cancel split or merge of partition 1 (timed out)")
	c.do(Plan(c.s, c.reports(), c.now, c.limits))
	expect(t, "once", c.plans(), "")
}

// A move whose new replica never catches up is undone, and that node is avoided for a while.
func TestStuckMoveIsUndone(t *testing.T) {
	c := still(t, 3, 12, 3)
	c.sick["m01"] = true
	c.join("")
	c.s.Nodes[0].Zone = ""
	c.tick()
	c.plan()
	if len(c.s.Changes) == 0 {
		t.Fatal("nothing moves to the new node")
	}
	stuck := c.s.Changes[0]
	for began := c.now; c.now <= began.Add(c.limits.CatchUpWithin.Milliseconds()); c.tick() {
		if c.plan(); !slices.Contains(c.s.FindRange(stuck.Range).Replicas, "m01") {
			t.Fatalf("it was given up after %v", c.made)
		}
	}
	c.tick()
	c.plan()
	r := c.s.FindRange(stuck.Range)
	if slices.Contains(r.Replicas, "m01") || !slices.Contains(r.Replicas, stuck.From) {
		t.Errorf("%v: it did not go back to %s", r.Replicas, stuck.From)
	}
	for range 20 {
		c.tick()
		c.plan()
		if slices.Contains(c.s.FindRange(stuck.Range).Replicas, "m01") {
			t.Fatal("it came again at once")
		}
	}
	c.sick = nil
	c.now = c.now.Add(c.limits.AvoidFor.Milliseconds())
	c.calm()
	c.checkEnd()
}

// The replacement of a dead node dies too, or never catches up. Its copy leaves no room for a second one.
func TestLargeRepairIsRedirected(t *testing.T) {
	for _, dies := range []bool{true, false} {
		c := loaded(t, 3, 1, even(0, 400<<20))
		c.down[c.follower(1)] = time.Hour
		first := c.join("")
		c.sick[first] = true
		c.run(time.Minute)
		second := c.join("")
		if dies {
			c.down[first] = 0
		}
		c.run(15 * time.Minute)
		if m := c.groups[1].at(second); m == nil || !m.Voter {
			t.Errorf("the first replacement dies: %v; the members are %+v", dies, c.groups[1].conf)
		}
	}
}

// Large copies run one after another; small ones run concurrently.
func TestCopiesAreBounded(t *testing.T) {
	for _, test := range []struct {
		bytes uint64
		least int
		most  int
	}{{0, 24, 24}, {48 << 30, 1, 1}, {8 << 30, 1, 4}} {
		c := loaded(t, 3, 24, even(0, test.bytes))
		c.limits.SplitBytes, c.limits.ChangesAtOnce = 0, 100
		c.limits.CopyBytesPerSec = 64 << 20
		c.down["n00"] = time.Hour
		for i := range 3 {
			c.join(fmt.Sprint("a", i))
		}
		c.tick()
		n := 0
		for _, s := range Plan(c.s, c.reports(), c.now, c.limits) {
			n += boolToInt(s.Kind == SetReplicas)
		}
		if n < test.least || n > test.most {
			t.Errorf("%d GB: %d copies begin", test.bytes>>30, n)
		}
	}
}

// Of two nodes with equal counts, the busier one sheds load.
func TestBalanceByLoad(t *testing.T) {
	hot := newWorld(1, func(i int) (uint64, uint64) { return uint64(1 + 9*boolToInt(i < op.Slots/3)), 1 << 16 })
	c := loaded(t, 3, 30, hot)
	c.limits.AlwaysSpread = true
	c.limits.SplitBytes, c.limits.SplitLoad = 0, 0
	c.calm()
	loads, bytes := map[string]uint64{}, map[string]uint64{}
	for i := range c.s.Ranges {
		r := &c.s.Ranges[i]
		from, to := hot.cell(r.From, false), hot.cell(r.To, true)
		loads[c.groups[r.ID].leader] += hot.load[to] - hot.load[from]
		for _, id := range r.Replicas {
			bytes[id] += hot.bytes[to] - hot.bytes[from]
		}
	}
	total := hot.load[hot.cells()]
	for id, load := range loads {
		if load > total*45/100 {
			t.Errorf("%s has %d of the load %d: %v", id, load, total, loads)
		}
	}
}

// Nodes are balanced by size when a few ranges are much larger than the others.
func TestBalanceBySize(t *testing.T) {
	large := newWorld(1, func(i int) (uint64, uint64) { return 0, 1<<16 + uint64(boolToInt(i < op.Slots/10))<<22 })
	c := loaded(t, 6, 60, large)
	c.limits.SplitBytes, c.limits.CopyBytesPerSec = 0, 1<<30
	c.calm()
	bytes := map[string]uint64{}
	for i := range c.s.Ranges {
		r := &c.s.Ranges[i]
		for _, id := range r.Replicas {
			bytes[id] += large.bytes[large.cell(r.To, true)] - large.bytes[large.cell(r.From, false)]
		}
	}
	share := 3 * large.bytes[large.cells()] / 6
	for id, n := range bytes {
		if n > share*3/2 || n < share/2 {
			t.Errorf("%s has %d bytes, its share is %d: %v", id, n, share, bytes)
		}
	}
}

// A node with a full disk gets no replicas.
func TestFullDiskGetsNothing(t *testing.T) {
	c := still(t, 3, 12, 3)
	c.limits.AlwaysSpread = true
	c.settle()
	c.join("")
	c.s.Node("m01").Zone = "" // Another zone would get a meta vote.
	c.tick()
	r := c.reports()
	full := r["m01"]
	full.DiskUsed, full.DiskFree = 90<<30, 10<<30
	r["m01"] = full
	expect(t, "full", texts(Plan(c.s, r, c.now, c.limits)), "")
	full.DiskUsed = 50 << 30
	r["m01"] = full
	if got := texts(Plan(c.s, r, c.now, c.limits)); !strings.Contains(got, "-> m01") {
		t.Errorf("not full: %s", got)
	}
}

// Nodes die, return, join and drain while the load rises, moves and falls. Every edit must keep IDs
// unique and the ranges tiled, and every plan must keep quorums and limits. Under load, ranges
// split until none that can be halved is over the limit; without load, they merge again.
func TestSplittingSimulation(t *testing.T) {
	longtest.SkipIfShort(t)
	made := map[string]int{}
	for seed := range uint64(max(3, *seeds/16)) {
		rnd := rand.New(rand.NewPCG(seed, 4))
		c := newCluster(t, seed, 4+rnd.IntN(5), rnd.IntN(2)*3, 1+rnd.IntN(12), []int{1, 3, 3, 5}[rnd.IntN(4)])
		c.limits.SplitLoad, c.limits.SplitBytes, c.limits.SplitsAtOnce = 1<<15, 1<<30, 4
		c.limits.MergeAfter = 3 * time.Minute
		for range 3 {
			from, width := rnd.IntN(4*op.Slots), op.Slots*(1+rnd.IntN(3))
			c.world = newWorld(4, func(i int) (uint64, uint64) {
				inside := boolToInt((i-from+4*op.Slots)%(4*op.Slots) < width)
				return uint64(inside * (16 + 1<<19*boolToInt(i%9999 == 0))), uint64(1 << 17 * (1 + 3*inside))
			})
			c.world.noisePct = 3
			for range 30 {
				if c.rnd.IntN(4) == 0 {
					c.event()
				}
				c.tick()
				c.plan()
			}
		}
		c.heal()
		c.calm()
		c.checkSplit()
		most := len(c.s.Ranges)
		c.world = newWorld(1, func(int) (uint64, uint64) { return 0, 1 })
		c.calm()
		if floor := max(c.s.MinRanges, len(c.takers())); len(c.s.Ranges) > max(floor, 3) || most <= floor {
			t.Errorf("seed %d: from %d to %d ranges, with a floor of %d: %s", seed, most, len(c.s.Ranges), floor, texts(Plan(c.s, c.reports(), c.now, c.limits)))
		}
		for why, n := range c.made {
			made[why] += n
		}
	}
	for _, why := range []string{"size is over the limit", "load is over the limit", "both are small and idle", "preparing a merge",
		"balancing replicas"} {
		if made[why] == 0 {
			t.Errorf("in no run a decision was made because %s: %v", why, made)
		}
	}
}

// heal restarts all nodes that may return.
func (c *cluster) heal() {
	for id := range c.down {
		if n := c.s.Node(id); n != nil && n.Status < Leaving {
			delete(c.down, id)
		}
	}
}

func (c *cluster) takers() (ids []string) {
	for i := range c.s.Nodes {
		if n := &c.s.Nodes[i]; n.Status == Active && c.live(n.ID) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// checkSplit reports ranges that are over a limit and could be halved.
func (c *cluster) checkSplit() {
	for i := range c.s.Ranges {
		r := &c.s.Ranges[i]
		w := c.world
		from, to := w.cell(r.From, false), w.cell(r.To, true)
		if load := w.load[to] - w.load[from]; load > c.limits.SplitLoad*103/100 && r.SplitsAt(w.half(w.load, from, to)) && len(c.takers()) > 1 {
			c.t.Errorf("range %d has the load %d", r.ID, load)
		}
		if bytes := w.bytes[to] - w.bytes[from]; bytes > c.limits.SplitBytes && r.SplitsAt(w.half(w.bytes, from, to)) {
			c.t.Errorf("range %d has %d bytes", r.ID, bytes)
		}
	}
}

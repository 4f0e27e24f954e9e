package nodesim

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
	"kahuna/raftgroup/simnet"
)

// fault injects a failure, which lasts until world.heal. Another fault may be active, so any node may be down.
type fault struct {
	kind faultKind
	name string
	// effect, if not empty, names the counter that shows that the fault was not in vain.
	effect string
	do     func(w *world)
}

type faultKind int

const (
	networkFault faultKind = iota
	processFault
	timeFault
	leaderFault
	splitFault
	mergeFault
	logFault // needs Raft, because fake groups have no log files and no snapshot streams
)

// faults lists the faults of all runs.
var faults = []fault{
	{networkFault, "leader cut off", "lost", func(w *world) { w.isolate(w.someLeader()) }},
	{networkFault, "node cut off", "lost", func(w *world) { w.isolate(w.someNode()) }},
	{networkFault, "minority cut off", "lost", (*world).cutMinority},
	{networkFault, "one-way cuts", "lost", (*world).cutOneWay},
	{networkFault, "chain or ring: each sees a majority", "", (*world).cutRing},
	{networkFault, "loss", "lost", func(w *world) { w.setFaults(simnet.Faults{Loss: w.lossRate(), DelayMax: 5 * time.Millisecond}) }},
	{networkFault, "answers lost", "answers lost", func(w *world) {
		w.setFaults(simnet.Faults{AnswerLoss: w.lossRate(), DelayMax: 5 * time.Millisecond})
	}},
	{networkFault, "duplicates and delays", "", func(w *world) {
		w.setFaults(simnet.Faults{Duplicate: 0.5, DelayMax: 60 * time.Millisecond})
	}},

	{processFault, "node stopped", "stops", func(w *world) { w.stop(w.someNode()) }},
	{processFault, "node killed", "kills", func(w *world) { w.kill(w.someNode()) }},
	{processFault, "leader killed", "kills", func(w *world) { w.kill(w.someLeader()) }},
	{processFault, "majority killed", "kills", func(w *world) { w.kill(w.shuffled()[:w.size/2+1]...) }},
	{processFault, "all killed", "kills", func(w *world) { w.kill(w.shuffled()...) }},
	{processFault, "power cut of a node", "kills", func(w *world) { w.cutPower(w.someNode()) }},
	{processFault, "power cut of all", "kills", func(w *world) { w.cutPower(w.shuffled()...) }},
	{processFault, "clocks jump, and a leader killed", "kills", func(w *world) {
		w.jumpClocks()
		w.kill(w.someLeader()) // the next leader has a different wall clock
	}},

	{timeFault, "clocks jump", "", (*world).jumpClocks},
	{timeFault, "slow oracle", "timestamp requests delayed", func(w *world) { w.leaderApartFromOracle(); w.oracle.slow.Store(true) }},
	{timeFault, "no oracle", "timestamp requests failed", func(w *world) { w.leaderApartFromOracle(); w.oracle.down.Store(true) }},
	{timeFault, "new leader without oracle", "timestamp requests failed", func(w *world) {
		leader := w.leaderApartFromOracle()
		w.oracle.down.Store(true)
		w.isolate(leader)
	}},

	{leaderFault, "leaderships transferred", "leadership transfers", func(w *world) {
		for _, r := range w.ranges() {
			w.transfer(r.ID, w.someNode())
		}
		w.transfer(fsm.Meta, w.someNode())
	}},

	{splitFault, "split", "splits", func(w *world) { w.split() }},
	{splitFault, "split, and its leader killed", "", func(w *world) { w.killLeader(w.split()) }},
	{splitFault, "split without a node", "", func(w *world) { w.isolate(w.someNode()); w.split() }},
	{splitFault, "split, and a power cut", "", func(w *world) { w.split(); w.sleep(0, 100); w.cutPower(w.shuffled()...) }},
	{splitFault, "split, and all killed", "", func(w *world) { w.split(); w.kill(w.shuffled()...) }},

	{mergeFault, "merge", "merges", func(w *world) { w.merge() }},
	{mergeFault, "split and merge", "", func(w *world) { w.split(); time.Sleep(200 * time.Millisecond); w.merge() }},
	{mergeFault, "merge, and the left one's leader killed", "", func(w *world) { left, _ := w.merge(); w.killLeader(left) }},
	{mergeFault, "merge, and the right one's leader killed", "", func(w *world) { _, right := w.merge(); w.killLeader(right) }},
	{mergeFault, "merge, and a node cut off", "", func(w *world) { w.merge(); w.isolate(w.someNode()) }},
	{mergeFault, "merge, and a power cut", "", func(w *world) { w.merge(); w.cutPower(w.shuffled()...) }},
	{mergeFault, "merge, and a node's power cut", "", func(w *world) { w.merge(); w.cutPower(w.someNode()) }},
	{mergeFault, "merge, and all killed", "", func(w *world) { w.merge(); w.kill(w.shuffled()...) }},

	{logFault, "slow disks", "", func(w *world) {
		for _, d := range w.disks {
			d.setSyncTime(0, 30*time.Millisecond)
		}
	}},
	{logFault, "power cut of a leader with a slow disk", "writes lost by a power cut", (*world).cutSlowLeader},
	{logFault, "compaction", "log truncations", (*world).compact},
	{logFault, "left behind", "installs", func(w *world) { w.leaveBehind() }},
	{logFault, "killed while installing", "installs", (*world).killInstalling},
	{logFault, "snapshot streams cut", "streams cut", func(w *world) {
		w.leaveBehind()
		w.healNetwork()
		w.setFaults(simnet.Faults{StreamCut: 1})
	}},
}

func (w *world) someNode() int { return w.rng.IntN(w.size) }

// shuffled returns all nodes in random order.
func (w *world) shuffled() []int { return w.rng.Perm(w.size) }

// someLeader returns the leader of a random partition.
func (w *world) someLeader() int {
	if i := w.Leader(uint32(w.rng.IntN(w.partitions + 1))); i >= 0 {
		return i
	}
	return w.someNode()
}

// killLeader kills the leader of a partition.
func (w *world) killLeader(id uint32) {
	if i := w.Leader(id); i >= 0 {
		w.kill(i)
	}
}

// sleep sleeps for a random number of milliseconds.
func (w *world) sleep(least, more int) {
	time.Sleep(time.Duration(least+w.rng.IntN(more)) * time.Millisecond)
}

func (w *world) lossRate() float64 { return 0.2 + 0.1*w.rng.Float64() }

// separate cuts the links between two sets of nodes. Fake groups isolate the nodes of the first set.
func (w *world) separate(few, others []int) {
	for _, i := range few {
		for _, k := range others {
			w.Net.CutBoth(clustertest.Address(i), clustertest.Address(k))
		}
		if w.fabric != nil {
			w.fabric.Cut(w.ids[i], true)
		}
	}
}

// isolate cuts a node off from all others.
func (w *world) isolate(i int) { w.separate([]int{i}, w.others(i)) }

// others returns all nodes but one, in random order.
func (w *world) others(but int) []int {
	return slices.DeleteFunc(w.shuffled(), func(i int) bool { return i == but })
}

func (w *world) cutMinority() {
	all := w.shuffled()
	w.separate(all[:w.size/2], all[w.size/2:])
}

func (w *world) cutOneWay() {
	for range 1 + w.rng.IntN(w.size) {
		pair := w.shuffled()
		w.Net.Cut(clustertest.Address(pair[0]), clustertest.Address(pair[1]))
	}
}

// cutRing links five nodes only to their neighbours in a ring. Three nodes form a chain that begins at a leader.
func (w *world) cutRing() {
	leader := w.someLeader()
	ring := append([]int{leader}, w.others(leader)...)
	for k, i := range ring {
		if k == 0 || w.size > 3 {
			w.Net.CutBoth(clustertest.Address(i), clustertest.Address(ring[(k+2)%w.size]))
		}
	}
}

func (w *world) jumpClocks() {
	for _, c := range w.clocks {
		c.Set(clustertest.Epoch + time.Duration(w.rng.Int64N(int64(20*time.Hour))) - 10*time.Hour)
	}
}

// transfer asks the leader of a partition to transfer its leadership to a node.
func (w *world) transfer(id uint32, to int) {
	from := w.Leader(id)
	if from < 0 || from == to {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if r := w.Nodes[from].Replica(id); r != nil && r.Group().TransferLeadership(ctx, w.ids[to]) == nil {
		w.load.Count("leadership transfers", 1)
	}
}

// leaderApartFromOracle tries to give a partition a leader that needs the network for its timestamps, and
// returns that node.
func (w *world) leaderApartFromOracle() int {
	leader := w.others(w.Leader(fsm.Meta))[0]
	if all := w.ranges(); len(all) > 0 {
		w.transfer(all[w.rng.IntN(len(all))].ID, leader)
	}
	return leader
}

// compact compacts the logs of all running replicas.
func (w *world) compact() {
	for i, n := range w.Nodes {
		if n == nil {
			continue
		}
		for _, r := range n.Replicas() {
			first := r.Group().Status().First
			err := r.Group().Compact()
			if err == nil && r.Group().Status().First > first {
				w.load.Count("log truncations", 1)
			}
			if err != nil && !errors.Is(err, raftgroup.ErrNothingToCompact) && !errors.Is(err, raftgroup.ErrClosed) {
				w.load.Fail("compacting partition %d on node %d: %v", r.ID(), i, err)
			}
		}
	}
}

// leaveBehind isolates a node until the entries that it lacks are compacted, so that it needs snapshots.
func (w *world) leaveBehind() (behind int) {
	behind = w.someNode()
	w.isolate(behind)
	w.sleep(1500, 500)
	w.compact()
	return behind
}

// killInstalling leaves a node behind, and kills it around the time that it receives a snapshot.
func (w *world) killInstalling() {
	behind := w.leaveBehind()
	before := w.load.Seen("installs")
	w.healNetwork()
	for k := 0; k < 400 && w.load.Seen("installs") == before && w.rng.IntN(200) > 0; k++ {
		time.Sleep(5 * time.Millisecond)
	}
	if w.rng.IntN(2) == 0 {
		w.cutPower(behind)
	} else {
		w.kill(behind)
	}
}

// cutSlowLeader cuts the power of a leader that has not synced entries that some followers have, and restarts
// it with the followers that lack them.
func (w *world) cutSlowLeader() {
	leader := w.someLeader()
	followers := w.others(leader)
	with, without := followers[:w.size/2], followers[w.size/2:]
	w.separate(without, append([]int{leader}, with...))
	w.disks[leader].setSyncTime(200*time.Millisecond, 400*time.Millisecond)
	w.sleep(200, 400)
	w.cutPower(leader)
	w.healNetwork()
	w.separate(with, append([]int{leader}, without...))
	w.start(leader)
	w.sleep(2500, 500)
}

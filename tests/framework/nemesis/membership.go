package nemesis

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"kahuna/tests/framework"
)

// placedMax bounds how long the cluster may take to move replicas under load.
const placedMax = 3 * time.Minute

// The names of the faults that a chaos run refers to.
const (
	Move          = "move a replica"
	Upgrade       = "rolling upgrade"
	SplitAndMerge = "split and merge"
)

// Membership are the changes of members, replicas and leaders. Clients must not notice them.
var Membership = []Fault{
	{Name: "transfer leaders", Begin: func(n *Nemesis) ([]int, bool, error) { n.moveLeaders(6); return nil, false, nil }},
	{Name: Move, Unsupported: func(n *Nemesis) string {
		if len(n.Members()) <= n.Replication {
			return "every node has every partition"
		}
		return ""
	}, Begin: func(n *Nemesis) ([]int, bool, error) { n.moveReplica(); return nil, false, nil }},
	{Name: "add and remove a node", Exclusive: true, Unsupported: func(n *Nemesis) string {
		if _, ok := n.Spare(); !ok {
			return "there is no spare node"
		}
		return ""
	}, Begin: func(n *Nemesis) ([]int, bool, error) { return nil, true, n.changeMember() }},
	{Name: Upgrade, Exclusive: true, Unsupported: func(n *Nemesis) string {
		if n.Builds[0] == "" || n.Builds[1] == "" {
			return "there is only one binary"
		}
		return ""
	}, Begin: func(n *Nemesis) ([]int, bool, error) { return nil, true, n.upgrade() }},
	{Name: SplitAndMerge, Unsupported: lacksSplits, Begin: func(n *Nemesis) ([]int, bool, error) {
		n.split()
		return nil, false, nil
	}},
}

// mustOperate sends an operator command to random nodes until one acknowledges it.
func (n *Nemesis) mustOperate(args ...string) error {
	return n.Await(RecoverMax, func() error {
		_, err := n.Do(n.any(), 10*time.Second, args...)
		return err
	})
}

// tryOperate sends an operator command to a random node once and reports whether it succeeded.
func (n *Nemesis) tryOperate(args ...string) (done bool) {
	_, err := n.Do(n.any(), 10*time.Second, args...)
	if err == nil {
		n.Observer.Count(strings.ToLower(args[0]+" "+args[1]), 1)
	}
	return err == nil
}

// Partition is one row of PARTITION LIST.
type Partition struct {
	ID       string
	Leader   string
	Replicas []string
}

// Partitions returns the data partitions, or nil if no node can list them.
func (n *Nemesis) Partitions() (all []Partition) {
	for _, i := range n.shuffled() {
		if !n.Running(i) || n.Paused(i) {
			continue
		}
		r, err := n.Do(i, 10*time.Second, "PARTITION", "LIST")
		if err != nil {
			continue
		}
		for _, p := range r.Parts {
			one := Partition{ID: fmt.Sprint(p.Field("id").Int), Leader: p.Field("leader").Text}
			for _, name := range p.Field("replicas").Parts {
				one.Replicas = append(one.Replicas, name.Text)
			}
			if one.ID != "0" {
				all = append(all, one)
			}
		}
		return all
	}
	return nil
}

func (n *Nemesis) moveLeaders(times int) {
	all := n.Partitions()
	for range times {
		if len(all) == 0 {
			return
		}
		p := all[n.Rng.IntN(len(all))]
		n.tryOperate("PARTITION", "LEADER", p.ID, p.Replicas[n.Rng.IntN(len(p.Replicas))])
		n.Leaders()
		n.Pause(50, 400)
	}
}

func (n *Nemesis) moveReplica() {
	all := n.Partitions()
	if len(all) == 0 {
		return
	}
	p := all[n.Rng.IntN(len(all))]
	for _, to := range n.shuffled() {
		if !slices.Contains(p.Replicas, framework.Name(to)) {
			n.tryOperate("PARTITION", "MOVE", p.ID, "FROM", p.Replicas[n.Rng.IntN(len(p.Replicas))], "TO", framework.Name(to))
			return
		}
	}
}

// changeMember adds a node and then removes a random one, usually with faults in between.
func (n *Nemesis) changeMember() error {
	i, _ := n.Spare()
	if err := n.Start(i); err != nil {
		return err
	}
	if err := n.disturb(i); err != nil {
		return err
	}
	if err := n.Await(placedMax, n.Placed); err != nil {
		return fmt.Errorf("after %s joined: %w", framework.Name(i), err)
	}
	n.Observer.Count("nodes joined", 1)
	leaving := n.any()
	id, err := n.id(leaving)
	if err != nil {
		return err
	}
	if n.Rng.IntN(2) == 0 {
		if err := n.mustOperate("NODE", "DRAIN", id); err != nil {
			return err
		}
		n.Pause(200, 2000)
	}
	return n.leave(leaving, id)
}

// leave removes running node i from the cluster and waits until it has exited.
func (n *Nemesis) leave(i int, id string) error {
	n.AllowExit(i, true)
	if err := n.mustOperate("NODE", "LEAVE", id); err != nil {
		return err
	}
	if err := n.disturb(i); err != nil {
		return err
	}
	if !n.endsWithin(i, placedMax) {
		return fmt.Errorf("%s did not exit after NODE LEAVE", framework.Name(i))
	}
	if err := n.Wipe(i); err != nil {
		return err
	}
	n.Observer.Count("nodes left", 1)
	return n.Await(placedMax, n.Placed)
}

// replace starts wiped node i and removes its old identity from the cluster.
func (n *Nemesis) replace(i int, old string) error {
	if err := n.Start(i); err != nil {
		return err
	}
	if err := n.mustOperate("NODE", "LEAVE", old); err != nil {
		return err
	}
	if err := n.disturb(i); err != nil {
		return err
	}
	if err := n.Await(placedMax, n.Placed); err != nil {
		return err
	}
	n.Observer.Count("nodes replaced", 1)
	return nil
}

// upgrade restarts the nodes one at a time with the other binary.
func (n *Nemesis) upgrade() error {
	to := n.Builds[0]
	if n.Program(n.Members()[0]) == to {
		to = n.Builds[1]
	}
	if spare, ok := n.Spare(); ok {
		n.SetProgram(spare, to)
	}
	return n.Install(to, n.shuffled()...)
}

// Install restarts the nodes that do not run a binary with it, one at a time.
func (n *Nemesis) Install(program string, nodes ...int) error {
	for _, i := range nodes {
		if n.Program(i) == program {
			continue
		}
		n.SetProgram(i, program)
		if err := n.Stop(i); err != nil {
			return err
		}
		if err := n.Start(i); err != nil {
			return err
		}
		if err := n.disturb(i); err != nil {
			return err
		}
		if err := n.awaitServing("after its upgrade", []int{i}); err != nil {
			return err
		}
		n.Observer.Count("nodes upgraded", 1)
	}
	return nil
}

// lacksSplits checks that the server can split and merge partitions.
func lacksSplits(n *Nemesis) string {
	r, err := n.Do(n.any(), 5*time.Second, "PARTITION", "HELP")
	if err != nil || !strings.Contains(strings.ToUpper(r.String()), "MERGE") {
		return "the server has no PARTITION MERGE"
	}
	return ""
}

// split splits a partition, transfers some leaders, and merges two adjacent partitions.
func (n *Nemesis) split() {
	all := n.Partitions()
	if len(all) > 0 && len(all) < partitionsMax {
		n.tryOperate("PARTITION", "SPLIT", all[n.Rng.IntN(len(all))].ID)
	}
	n.Pause(100, 1500)
	n.moveLeaders(2)
	n.merge()
}

// mergeTries bounds the attempts to merge. A partition may be busy with another change or have no
// leader.
const mergeTries = 5

// merge merges two adjacent partitions whose replicas are on the same nodes.
func (n *Nemesis) merge() {
	for range mergeTries {
		all := n.Partitions()
		var lefts []int
		for i := range max(0, len(all)-1) {
			if slices.Equal(all[i].Replicas, all[i+1].Replicas) {
				lefts = append(lefts, i)
			}
		}
		if len(lefts) > 0 {
			left := lefts[n.Rng.IntN(len(lefts))]
			if n.tryOperate("PARTITION", "MERGE", all[left].ID, all[left+1].ID) {
				return
			}
		}
		n.Pause(100, 1000)
	}
}

// partitionsMax is the partition count at which splitting stops.
const partitionsMax = 12

// disturb injects a random number of short faults into a membership change in progress. It spares
// node but, which is the subject of the change.
func (n *Nemesis) disturb(but int) error {
	for n.Rng.IntN(3) > 0 {
		n.Pause(10, 1500)
		if err := n.shortFault(but); err != nil {
			return err
		}
	}
	return nil
}

// shortFault makes one node, usually a leader, unavailable for a few seconds.
func (n *Nemesis) shortFault(but int) (err error) {
	i := n.leader()
	if others := n.Others(but); i == but {
		i = others[n.Rng.IntN(len(others))]
	}
	switch n.Rng.IntN(5) {
	case 0:
		n.Kill(i)
		n.Pause(10, 4000)
		err = n.Start(i)
	case 1:
		if n.HasDisks() {
			err = n.PowerCut(i)
		}
		n.Pause(10, 4000)
		err = errors.Join(err, n.Start(i))
	case 2:
		if err = n.Signal(i, syscall.SIGSTOP); err == nil {
			n.Pause(500, 4000)
			err = n.Signal(i, syscall.SIGCONT)
		}
	case 3:
		if err = n.Cut(Between([]int{i}, n.Others(i))); err == nil {
			n.Pause(500, 4000)
			err = n.Cut(nil)
		}
	default:
		if err = n.Cut(Between([]int{i}, []int{but})); err == nil {
			n.Pause(500, 4000)
			err = n.Cut(nil)
		}
	}
	n.Leaders()
	n.Observer.Count("faults during a membership change", 1)
	return err
}

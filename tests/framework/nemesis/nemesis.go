// Package nemesis injects faults into a framework.Cluster under load, singly and in combination. It
// checks that every node that should be available serves clients before, during and after each
// fault.
package nemesis

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/netns"
)

// Observer is the nemesis's view of the workload.
type Observer interface {
	// Acked returns how many calls the node has acknowledged.
	Acked(node string) int
	// Count adds n to a named counter.
	Count(what string, n int)
}

// Nemesis injects faults. It is not safe for concurrent use.
type Nemesis struct {
	*framework.Cluster
	Rng      *rand.Rand
	Observer Observer
	// Replication is the number of replicas of each partition.
	Replication int
	// Builds are the two binaries of a rolling upgrade. Empty paths disable upgrades.
	Builds [2]string
	// Lasting makes a third of the faults last longer than an election.
	Lasting bool
	// Longest is the longest wait so far.
	Longest Wait
	// TimeMayJump is set if the last Inject made clocks wrong that the right ones could not outvote.
	TimeMayJump bool

	cut []netns.Link // the links that drop all packets
}

// Wait is a period in which a node that should have been available served no client.
type Wait struct {
	When string
	Took time.Duration
}

// Fault is a failure that can be injected.
type Fault struct {
	Name string
	// Unsupported, if not nil, returns why the fault cannot be injected here, or "" if it can.
	Unsupported func(n *Nemesis) string
	// Begin injects the fault and returns the nodes that may be unavailable while it lasts. If hard
	// is true, no majority is left, and the whole cluster may be unavailable.
	Begin func(n *Nemesis) (affected []int, hard bool, err error)
	// Exclusive prevents the fault from being combined with others.
	Exclusive bool
	// Clocks says which wall clocks the fault makes wrong.
	Clocks WrongClocks
}

// WrongClocks is a number of wrong wall clocks.
type WrongClocks int

// The values are in ascending order.
const (
	NoClock WrongClocks = iota
	OneClock
	AnyClocks
)

// RecoverMax bounds how long a node that should be available may serve no client.
const RecoverMax = 60 * time.Second

// Inject injects the faults in quick succession, lets them last, and heals them together.
func (n *Nemesis) Inject(faults ...Fault) (err error) {
	var names []string
	for _, f := range faults {
		names = append(names, f.Name)
	}
	name := strings.Join(names, " + ")
	if err := n.awaitServing("before "+name, n.Members()); err != nil {
		return err
	}
	n.Leaders()
	affected, hard, clocks := map[int]bool{}, false, NoClock
	for i, f := range faults {
		if i > 0 {
			n.Pause(200, 800)
		}
		nodes, all, err := f.Begin(n)
		if err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
		for _, a := range nodes {
			affected[a] = true
		}
		hard = hard || all
		clocks = max(clocks, f.Clocks)
		n.Observer.Count("fault: "+f.Name, 1)
	}
	if len(faults) > 1 {
		n.Observer.Count("combined faults", 1)
	}
	n.TimeMayJump = clocks == AnyClocks || clocks == OneClock && n.available(affected, hard) == nil
	n.hold()
	if err := n.awaitServing("during "+name, n.available(affected, hard)); err != nil {
		return err
	}
	n.Leaders()
	if err := n.Heal(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	defer n.Leaders()
	return n.awaitServing("after "+name, n.Members())
}

// hold waits while the faults are active. Unless Lasting is set, the wait may be shorter than an
// election.
func (n *Nemesis) hold() {
	if n.Lasting && n.Rng.IntN(3) == 0 {
		n.Pause(4000, 6000)
		return
	}
	n.Pause(500, 1500)
}

// available returns the nodes that must stay available: the unaffected ones, provided that they
// hold a majority of every partition, and that any two of them are connected directly or through a third.
func (n *Nemesis) available(affected map[int]bool, hard bool) []int {
	if hard || len(affected) > (min(n.Replication, len(n.Members()))-1)/2 {
		return nil
	}
	var gone []int
	for i := range affected {
		gone = append(gone, i)
	}
	left := n.Others(gone...)
	if !withinTwoHops(left, n.cut) {
		return nil
	}
	return left
}

// Heal undoes all faults and starts the members that are not running.
func (n *Nemesis) Heal() error {
	var errs []error
	for i := range n.Size() {
		n.Net.Unshape(i)
		n.DelaySyncs(i, 0)
		n.UnblockLog(i)
		errs = append(errs, n.RepairDisk(i), n.ThawDisk(i), n.UnfillDisk(i), n.SetClock(i, 0, 0))
		if n.Paused(i) {
			errs = append(errs, n.Signal(i, syscall.SIGCONT))
		}
	}
	errs = append(errs, n.Cut(nil))
	for _, i := range n.Members() {
		errs = append(errs, n.revive(i))
	}
	return errors.Join(errs...)
}

// revive starts node i. It first kills a node that is allowed to exit, whose fault is now healed.
func (n *Nemesis) revive(i int) error {
	if n.ExitAllowed(i) {
		n.Kill(i)
		n.AllowExit(i, false)
	}
	return n.Start(i)
}

// awaitServing waits until each of the nodes has acknowledged another call.
func (n *Nemesis) awaitServing(when string, nodes []int) error {
	began, before := time.Now(), map[int]int{}
	for _, i := range nodes {
		before[i] = n.Observer.Acked(framework.Name(i))
	}
	if err := n.Await(RecoverMax, func() error {
		for _, i := range nodes {
			if n.Observer.Acked(framework.Name(i)) == before[i] {
				return fmt.Errorf("%s: node %d acknowledged no call", when, i)
			}
		}
		return nil
	}); err != nil {
		return err
	}
	if took := time.Since(began); took > n.Longest.Took {
		n.Longest = Wait{when, took}
	}
	n.Observer.Count("acked around faults", len(nodes))
	return nil
}

// Pause sleeps for least to least+more milliseconds, or until the cluster is stopping.
func (n *Nemesis) Pause(least, more int) {
	select {
	case <-time.After(time.Duration(least+n.Rng.IntN(more)) * time.Millisecond):
	case <-n.Stopping():
	}
}

// any returns a random member.
func (n *Nemesis) any() int { m := n.Members(); return m[n.Rng.IntN(len(m))] }

// leader returns the leader of a random partition, with a bias towards the meta leader.
func (n *Nemesis) leader() int {
	now := n.Leaders()
	if i, ok := now["0"]; ok && n.Rng.IntN(2) == 0 {
		return i
	}
	for _, id := range n.Rng.Perm(8) {
		if i, ok := now[fmt.Sprint(id)]; ok {
			return i
		}
	}
	return n.any()
}

// some returns count random members.
func (n *Nemesis) some(count int) []int { return n.shuffled()[:count] }

func (n *Nemesis) shuffled() []int {
	m := n.Members()
	n.Rng.Shuffle(len(m), func(i, k int) { m[i], m[k] = m[k], m[i] })
	return m
}

func (n *Nemesis) majority() int { return len(n.Members())/2 + 1 }

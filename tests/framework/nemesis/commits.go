package nemesis

import (
	"fmt"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/framework"
	"kahuna/tests/framework/trap"
)

// Phases are the phases of a commit in which a fault of Commits kills the coordinator.
var Phases = []trap.Phase{trap.BeforeCommitPoint, trap.AfterCommitPoint, trap.DuringResolution, trap.BeforeResponse}

// Commits returns the faults that kill a coordinator. They are exclusive, because they need commits to happen.
func Commits() (faults []Fault) {
	for _, p := range Phases {
		faults = append(faults, Fault{Name: "kill a coordinator " + string(p), Exclusive: true, Unsupported: lacksTraps,
			Begin: func(n *Nemesis) ([]int, bool, error) { return n.killCoordinators(p) }})
	}
	return faults
}

func lacksTraps(n *Nemesis) string {
	if n.Traps() == "" {
		return "the binary was not built with package trap"
	}
	return ""
}

// TrapsSet names the counter of the traps that have waited for a shared commit in a phase.
func TrapsSet(p trap.Phase) string { return "traps for a shared commit " + string(p) }

// SharedKills names the counter of the coordinators that were killed in a phase of a shared commit.
func SharedKills(p trap.Phase) string { return "kills in a shared commit " + string(p) }

// The longest waits for a trap to catch a node. The binary of an earlier release has no hooks.
const (
	trapWaitMax    = 20 * time.Second
	oldTrapWaitMax = 3 * time.Second
)

// killCoordinators kills the coordinator of any commit in a phase, and then those of two shared commits. It restarts
// each but the last.
func (n *Nemesis) killCoordinators(p trap.Phase) (affected []int, hard bool, err error) {
	wait, shared := oldTrapWaitMax, []bool{false}
	if n.isFinalized() {
		wait, shared = trapWaitMax, []bool{false, true, true}
	}
	for _, only := range shared {
		for _, i := range affected {
			n.Pause(100, 1500)
			if err := n.Start(i); err != nil {
				return nil, true, err
			}
		}
		if affected, err = n.killCoordinator(p, only, wait); err != nil {
			return nil, true, err
		}
	}
	return affected, false, nil
}

// isFinalized reports whether a member has confirmed the newest cluster version.
func (n *Nemesis) isFinalized() bool {
	for _, i := range n.Members() {
		if info, err := n.Info(i, "cluster"); err == nil {
			return info["cluster_version"] == op.Newest.String()
		}
	}
	return false
}

// killCoordinator kills the next node that reaches a phase, and returns it. It returns no node after the wait.
func (n *Nemesis) killCoordinator(p trap.Phase, shared bool, wait time.Duration) (killed []int, err error) {
	traps, until := n.Traps(), time.Now().Add(wait)
	if err := traps.Set(p, shared); err != nil {
		return nil, err
	}
	if err := n.Await(wait+RecoverMax, func() error {
		if traps.IsSet(p, shared) && time.Now().Before(until) {
			return fmt.Errorf("no commit was caught %s", p)
		}
		return nil
	}); err != nil {
		return nil, err
	}
	var names []string
	for i := range n.Size() {
		names = append(names, framework.Name(i))
	}
	i, err := traps.Remove(p, shared, names)
	counter := "kills in any commit " + string(p)
	if shared {
		counter = SharedKills(p)
		n.Observer.Count(TrapsSet(p), 1)
	}
	if i < 0 || err != nil {
		return nil, err
	}
	n.Pause(300, 200) // The node first applies some parts, or resolves some intents.
	n.Kill(i)
	n.Observer.Count(counter, 1)
	return []int{i}, nil
}

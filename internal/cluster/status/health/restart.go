package health

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/text"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/net/rpc"
)

// stopState is how far a node is in AwaitSafeStop.
//
// A node enters stopClaimed before it polls its peers, and it counts a peer in that state as lost. Of
// two nodes that check at the same time, at least one therefore sees the other's claim. A node that
// must not stop returns to stopWaiting, and tries again after a random pause.
type stopState int

const (
	stopNone    stopState = iota // The node has not been asked to stop, or its build does not wait.
	stopWaiting                  // The node has been asked to stop, and keeps serving.
	stopClaimed                  // The node is checking whether it may stop, or is stopping.
)

const (
	// stopPause is the mean time between two checks of a waiting node.
	stopPause = time.Second
	// futileChecks is how many checks in a row must find that waiting cannot help. One is not enough,
	// because a slow peer can miss a poll.
	futileChecks = 5
)

// AwaitSafeStop blocks until every group keeps a majority of caught-up replicas without this node, and
// no broken link needs it as a relay. It also returns nil if waiting cannot help, because the node's
// groups already lack a majority or all reachable nodes are stopping.
//
// It calls report with each new reason for waiting. If ctx ends first,
// it returns the last reason.
func (s *Service) AwaitSafeStop(ctx context.Context, report func(reason error)) error {
	defer s.setStop(stopClaimed)
	defer s.setStopReason("")
	futile, reported := 0, ""
	for {
		s.setStop(stopClaimed)
		peers, links := s.pollStopStates(ctx)
		v := s.view(func(node string) bool {
			_, responded := peers[node]
			return responded
		})
		if v == nil {
			return nil
		}
		helps, reason := v.checkStop(s.deps.NodeID, peers)
		if reason == nil {
			helps, reason = v.checkRelay(s.deps.NodeID, peers, links)
		}
		futile++
		if helps {
			futile = 0
		}
		if reason == nil || futile == futileChecks {
			return nil
		}
		s.setStop(stopWaiting)
		if reason.Error() != reported && ctx.Err() == nil {
			reported = reason.Error()
			s.setStopReason(reported)
			report(reason)
		}
		if !clock.Pause(ctx, stopPause/2+rand.N(stopPause)) {
			return reason
		}
	}
}

func (s *Service) setStop(state stopState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stop = state
}

func (s *Service) setStopReason(reason string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopReason = reason
}

// pollStopStates refreshes the status of all peers, and returns the state of each one that responds
// and the broken links that they report.
func (s *Service) pollStopStates(ctx context.Context) (states map[string]stopState, links []rpc.BrokenLink) {
	var mu sync.Mutex
	states = map[string]stopState{}
	nodestatus.CallEach(ctx, s.deps.Status.Peers(), func(ctx context.Context, id string) bool {
		if !s.deps.Status.Poll(ctx, id) {
			return false
		}
		other, err := summaryRPC.Call(ctx, s.endpoint, id, summaryRequest{})
		if err != nil {
			return false
		}
		mu.Lock()
		defer mu.Unlock()
		states[id] = other.Stop
		links = append(links, other.BrokenLinks...)
		return true
	})
	return states, links
}

// checkStop returns why the cluster needs the node self, or nil. helps reports whether the node keeps
// a group available by waiting. peers has the state of each peer that is up.
func (v *view) checkStop(self string, peers map[string]stopState) (helps bool, reason error) {
	someoneStays := false
	for _, state := range peers {
		someoneStays = someoneStays || state == stopNone
	}
	for i := range v.groups {
		voters := v.voters(i)
		// A group of one or two replicas never survives the loss of one.
		if max(len(voters), v.attainable(i)) < 3 || voterIndex(voters, self) < 0 {
			continue
		}
		var lacking []string
		for _, voter := range voters {
			// If this node's disk is full too, the group gains no room from it, and the stop may serve to enlarge the disk.
			replaces := voter.Dependable() || voter.CaughtUp && voters[voterIndex(voters, self)].DiskFull
			if voter.Node != self && (!replaces || peers[voter.Node] == stopClaimed) {
				lacking = append(lacking, voter.Node)
			}
		}
		if remaining := len(voters) - 1 - len(lacking); 2*remaining > len(voters) {
			continue
		}
		reason = fmt.Errorf("%s needs this node for a majority; %s", placement.GroupName(v.groups[i].ID), v.describeLack(len(voters), lacking))
		if someoneStays && v.majorityUp(voters) {
			return true, reason
		}
	}
	return false, reason
}

// describeLack says why a group with this many voters cannot spare another one.
func (v *view) describeLack(voters int, lacking []string) string {
	switch {
	case len(lacking) == 0:
		return fmt.Sprintf("it has only %s until the next replica is copied", text.Count(voters, "voter"))
	case len(lacking) == 1 && v.replaced(lacking[0]):
		return "its replica on the replaced disk of " + v.state.DisplayName(successor(v.state, lacking[0])) + " is not restored yet"
	}
	return "down, stopping, short of disk space or not known to have caught up: " + text.List(v.names(lacking))
}

// attainable returns how many voters the i-th group will have with the current nodes.
func (v *view) attainable(i int) int {
	_, wanted := v.assigned(i)
	return min(wanted, v.state.ActiveNodes())
}

// CheckCaughtUp returns an error while some group tolerates fewer failures because of this node: its
// replica has not caught up, it has yet to supply a missing replica, or it has replaced a member whose
// replica is not restored. It ignores a partition whose majority is down, because no replica of it can
// catch up. It does not block.
func (s *Service) CheckCaughtUp() error {
	v := s.view(s.reachable)
	if v == nil || v.state.Node(s.deps.NodeID) == nil {
		return errors.New("this node has not joined its cluster yet")
	}
	return v.checkCaughtUp(s.deps.NodeID)
}

func (v *view) checkCaughtUp(self string) error {
	for i := range v.groups {
		voters, name := v.voters(i), placement.GroupName(v.groups[i].ID)
		if i > 0 && !v.majorityUp(voters) {
			continue
		}
		switch own := voterIndex(voters, self); {
		case own >= 0 && !voters[own].CaughtUp:
			return fmt.Errorf("this node's replica of %s has not caught up yet", name)
		case slices.ContainsFunc(voters, func(voter nodestatus.Voter) bool { return successor(v.state, voter.Node) == self }):
			return fmt.Errorf("this node has replaced a member whose replica of %s is not restored yet", name)
		case own < 0 && v.awaitsReplica(i, self):
			return fmt.Errorf("%s lacks a replica, and this node has not received one yet", name)
		}
	}
	return nil
}

// awaitsReplica reports whether the i-th group lacks a replica that a node, which does not vote in it, may
// supply. Until the planner has chosen, that is any active node.
func (v *view) awaitsReplica(i int, id string) bool {
	assigned, _ := v.assigned(i)
	voters := v.voters(i)
	if slices.Contains(assigned, id) {
		working := slices.DeleteFunc(slices.Clone(voters), func(voter nodestatus.Voter) bool {
			return !voter.Reachable && !slices.Contains(assigned, voter.Node)
		})
		return len(working) < v.attainable(i)
	}
	member := v.state.Node(id)
	return member != nil && member.Status == placement.Active && len(assigned) < v.attainable(i)
}

// voters returns the voters of the i-th group. For a group without a leader, it returns the assigned
// nodes, none of which counts as caught up.
func (v *view) voters(i int) (voters []nodestatus.Voter) {
	if v.groups[i].Leader != "" {
		return v.groups[i].Voters
	}
	assigned, _ := v.assigned(i)
	for _, id := range assigned {
		voters = append(voters, nodestatus.Voter{Node: id})
	}
	return voters
}

func voterIndex(voters []nodestatus.Voter, node string) int {
	return slices.IndexFunc(voters, func(voter nodestatus.Voter) bool { return voter.Node == node })
}

func (v *view) majorityUp(voters []nodestatus.Voter) bool {
	up := 0
	for _, voter := range voters {
		if v.up(voter.Node) {
			up++
		}
	}
	return 2*up > len(voters)
}

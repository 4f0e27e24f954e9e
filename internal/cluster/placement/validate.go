package placement

import (
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Validate returns an error if the State violates an invariant or a limit.
func (s *State) Validate() error {
	if err := s.check(); err != nil {
		return fmt.Errorf("placement: %w", err)
	}
	return nil
}

func (s *State) check() error {
	if s.ClusterID == "" || len(s.ClusterID) > MaxTextBytes {
		return fmt.Errorf("the cluster ID has %d bytes, want 1 to %d", len(s.ClusterID), MaxTextBytes)
	}
	if s.Replication < 1 || s.Replication > MaxReplicas {
		return fmt.Errorf("the replication factor is %d, want 1 to %d", s.Replication, MaxReplicas)
	}
	if s.MinRanges < 0 || s.MinRanges > MaxRanges {
		return fmt.Errorf("the minimum number of ranges is %d, want 0 to %d", s.MinRanges, MaxRanges)
	}
	if s.Version < op.V3 && len(s.MetaVoters) > metaVotersBase {
		return fmt.Errorf("the meta group has %d voters, want at most %d before cluster version 3", len(s.MetaVoters), metaVotersBase)
	}
	if s.Version < op.V5 && len(s.LeaderZones) > 0 {
		return fmt.Errorf("there are leader zones at cluster version %s, want none before %s", s.Version, op.V5)
	}
	if s.Version < op.V10 && s.Spreading != (Spreading{}) {
		return fmt.Errorf("there is a record of spread leaders at cluster version %s, want none before %s", s.Version, op.V10)
	}
	if err := checkLeaderZones(s.LeaderZones); err != nil {
		return fmt.Errorf("invalid leader zones: %w", err)
	}
	if err := s.checkNodes(); err != nil {
		return err
	}
	members := make(map[string]bool, len(s.Nodes))
	for i := range s.Nodes {
		members[s.Nodes[i].ID] = s.Nodes[i].Status != Left
	}
	if err := checkMembers("the meta group", s.MetaVoters, members); err != nil {
		return err
	}
	if err := s.checkRanges(members); err != nil {
		return err
	}
	return s.checkInFlight()
}

func (s *State) checkNodes() error {
	if len(s.Nodes) > MaxNodes {
		return fmt.Errorf("there are %d nodes, more than %d", len(s.Nodes), MaxNodes)
	}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		for _, text := range []string{n.ID, n.Name, n.PeerAddr, n.ClientAddr, n.ClusterAddr, n.Zone} {
			if len(text) > MaxTextBytes {
				return fmt.Errorf("a node has an ID, name, address or zone of %d bytes, more than %d", len(text), MaxTextBytes)
			}
		}
		switch {
		case n.ID == "":
			return errors.New("a node has no id")
		case i > 0 && s.Nodes[i-1].ID >= n.ID:
			return fmt.Errorf("node %s is out of order after node %s", n.ID, s.Nodes[i-1].ID)
		case n.Status < Active || n.Status > Left:
			return fmt.Errorf("node %s has the unknown status %d", n.ID, n.Status)
		case n.DrainTotal < 0 || n.DrainTotal > MaxRanges+1:
			return fmt.Errorf("node %s has the invalid drain total %d", n.ID, n.DrainTotal)
		case (n.Status == Left) != (n.Departed > 0):
			return fmt.Errorf("node %s is %s but has the departure number %d", n.ID, n.Status, n.Departed)
		}
	}
	return nil
}

// checkMembers checks that the voters of a group are distinct members of the cluster.
func checkMembers(group string, ids []string, members map[string]bool) error {
	if len(ids) == 0 || len(ids) > MaxReplicas {
		return fmt.Errorf("%s has %d voters, want 1 to %d", group, len(ids), MaxReplicas)
	}
	for i, id := range ids {
		if !members[id] {
			return fmt.Errorf("%s has the voter %q, which is not a member of the cluster", group, id)
		}
		if slices.Contains(ids[:i], id) {
			return fmt.Errorf("%s has the voter %s twice", group, id)
		}
	}
	return nil
}

func (s *State) checkRanges(members map[string]bool) error {
	if len(s.Ranges) == 0 || len(s.Ranges) > MaxRanges {
		return fmt.Errorf("there are %d ranges, want 1 to %d", len(s.Ranges), MaxRanges)
	}
	at := op.Position{}
	seen := make(map[uint32]struct{}, len(s.Ranges))
	for i := range s.Ranges {
		r := &s.Ranges[i]
		if fsm.Compare(r.From, at) != 0 || i > 0 && fsm.IsEnd(at) {
			return fmt.Errorf("range %d begins at %d %q but the previous range ends at %d %q", r.ID, r.From.Slot, r.From.Name, at.Slot, at.Name)
		}
		if !fsm.IsEnd(r.To) && (fsm.Compare(r.From, r.To) >= 0 || r.To.Slot >= op.Slots) {
			return fmt.Errorf("range %d ends at %d %q, before its start or after the last slot", r.ID, r.To.Slot, r.To.Name)
		}
		at = r.To
		if _, twice := seen[r.ID]; twice || r.ID == fsm.Meta || r.ID >= s.NextID {
			return fmt.Errorf("range ID %d is duplicated, reserved, or not below the next ID %d", r.ID, s.NextID)
		}
		seen[r.ID] = struct{}{}
		if err := checkRange(r, members); err != nil {
			return err
		}
	}
	if !fsm.IsEnd(at) {
		return errors.New("the ranges do not reach the end of the space")
	}
	return nil
}

func checkRange(r *Range, members map[string]bool) error {
	// Format the name only after an error, because there may be very many ranges.
	err := checkMembers("", r.Replicas, members)
	switch {
	case err != nil:
		return fmt.Errorf("range %d:%w", r.ID, err)
	case r.Replication < 0 || r.Replication > MaxReplicas:
		return fmt.Errorf("range %d has the replication factor %d, want 0 to %d", r.ID, r.Replication, MaxReplicas)
	case len(r.BootstrapPeers) > MaxReplicas:
		return fmt.Errorf("range %d has %d bootstrap peers, more than %d", r.ID, len(r.BootstrapPeers), MaxReplicas)
	}
	for i, id := range r.BootstrapPeers {
		if id == "" || len(id) > MaxTextBytes || slices.Contains(r.BootstrapPeers[:i], id) {
			return fmt.Errorf("range %d has the duplicate, empty or oversized bootstrap peer %q", r.ID, id)
		}
	}
	return nil
}

// checkInFlight validates the changes and the cooldowns.
func (s *State) checkInFlight() error {
	switch {
	case len(s.Changes) > MaxChanges:
		return fmt.Errorf("%d changes are in flight, more than %d", len(s.Changes), MaxChanges)
	case len(s.Cooldowns) > MaxCooldowns:
		return fmt.Errorf("there are %d cooldowns, more than %d", len(s.Cooldowns), MaxCooldowns)
	case len(s.Changes) == 0 && len(s.Cooldowns) == 0:
		return nil
	}
	indexes := s.rangeIndexes()
	in := make(map[uint32]bool, len(s.Changes))
	for i := range s.Changes {
		c := &s.Changes[i]
		at, found := indexes[c.Range]
		if !found || i > 0 && s.Changes[i-1].Range >= c.Range || in[c.Range] {
			return fmt.Errorf("the change of partition %d is duplicated, out of order, or has no range", c.Range)
		}
		in[c.Range] = true
		if c.Kind == Merge {
			if in[c.Other] {
				return fmt.Errorf("partition %d is in two changes", c.Other)
			}
			in[c.Other] = true
		}
		if err := s.checkChange(c, at, indexes); err != nil {
			return fmt.Errorf("the %s of partition %d: %w", c.Kind, c.Range, err)
		}
	}
	for _, c := range s.Cooldowns {
		if c.Until == 0 || c.Until > op.MaxTimestamp || c.Node != "" && s.Node(c.Node) == nil {
			return fmt.Errorf("the cooldown of partition %d, node %q, has an invalid end time or an unknown node", c.Range, c.Node)
		}
	}
	return nil
}

func (s *State) checkChange(c *Change, at int, indexes map[uint32]int) error {
	r := &s.Ranges[at]
	bare := c.Other == 0 && fsm.IsEnd(c.At) && !c.Cancel
	switch {
	case c.Began > op.MaxTimestamp:
		return fmt.Errorf("invalid start time %d", c.Began)
	case c.Kind != SetReplicas && (c.From != "" || c.To != ""):
		return fmt.Errorf("unexpected nodes %q and %q", c.From, c.To)
	case c.Kind == SetReplicas && bare:
		for _, id := range []string{c.From, c.To} {
			if id != "" && s.Node(id) == nil {
				return fmt.Errorf("unknown node %q", id)
			}
		}
		return nil
	case c.Kind == Split:
		_, taken := indexes[c.Other]
		if taken || c.Other == fsm.Meta || c.Other >= s.NextID || !r.SplitsAt(c.At) {
			return fmt.Errorf("child %d exists, has an unallocated ID, or does not begin inside its parent", c.Other)
		}
		return nil
	case c.Kind == Merge && fsm.IsEnd(c.At):
		if at+1 >= len(s.Ranges) || s.Ranges[at+1].ID != c.Other || !slices.Equal(r.Replicas, s.Ranges[at+1].Replicas) {
			return fmt.Errorf("partition %d is not the right neighbour, or not on the same nodes", c.Other)
		}
		return nil
	}
	return fmt.Errorf("kind %d is invalid or does not match the other fields", c.Kind)
}

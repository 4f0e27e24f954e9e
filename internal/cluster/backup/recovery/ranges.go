package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// keyRange is a part of the key space and the replica that it is recovered from.
type keyRange struct {
	from, to op.Position
	replica  *replica // It is nil if none survives.
}

// String describes the range by its slots.
func (r *keyRange) String() string {
	from, to := fmt.Sprint(r.from.Slot), fmt.Sprint(op.Slots-1)
	if len(r.from.Name) > 0 {
		from += fmt.Sprintf(" from key %q", r.from.Name)
	}
	if len(r.to.Name) > 0 {
		to = fmt.Sprintf("%d before key %q", r.to.Slot, r.to.Name)
	} else if !fsm.IsEnd(r.to) {
		to = fmt.Sprint(r.to.Slot - 1)
	}
	return "slots " + from + " to " + to
}

// ranges tile the key space in order.
type ranges []*keyRange

// present returns the ranges that have a replica.
func (all ranges) present() ranges {
	return slices.DeleteFunc(slices.Clone(all), func(r *keyRange) bool { return r.replica == nil })
}

// owner returns the replica from which a key is recovered, or nil.
func (all ranges) owner(n op.Name) *replica {
	p := op.Position{Slot: n.Slot(), Name: n.Key}
	return all[sort.Search(len(all), func(i int) bool { return fsm.Compare(all[i].from, p) > 0 })-1].replica
}

// chooseReplicas divides the key space at the bounds of all replicas, and gives each part to the
// newest replica that covers it. Replicas from before and after a split or merge overlap.
func chooseReplicas(replicas []*replica) (all ranges) {
	starts := []op.Position{{}}
	for _, r := range replicas {
		starts = append(starts, r.state.From, r.state.To) // An unbounded end equals the first start.
	}
	slices.SortFunc(starts, fsm.Compare)
	for _, from := range starts {
		best := newestAt(replicas, from)
		if len(all) > 0 {
			last := all[len(all)-1]
			if last.replica == best {
				continue
			}
			last.to = from
		}
		all = append(all, &keyRange{from: from, replica: best})
	}
	return all
}

// newestAt returns the newest replica that covers a position, or nil. Within a partition, Raft's
// rule for elections decides. Across partitions the last write does, because timestamps increase
// along the history of a key through all splits and merges.
func newestAt(replicas []*replica, p op.Position) (best *replica) {
	covering := slices.DeleteFunc(slices.Clone(replicas), func(r *replica) bool {
		return fsm.Compare(p, r.state.From) < 0 || !fsm.IsEnd(r.state.To) && fsm.Compare(p, r.state.To) >= 0
	})
	for _, r := range covering {
		if isNewest(r, covering) && (best == nil || cmp.Or(cmp.Compare(r.state.Last, best.state.Last), cmp.Compare(r.state.Epoch, best.state.Epoch)) > 0) {
			best = r
		}
	}
	return best
}

// compareLogs orders two replicas of one partition by how up to date they are.
func compareLogs(a, b *replica) int {
	return cmp.Or(cmp.Compare(a.end.Term, b.end.Term), cmp.Compare(a.end.Index, b.end.Index))
}

// isNewest reports whether no replica of r's partition is more up to date. An older one is still
// chosen for the keys that a later split has moved to a partition without a survivor.
func isNewest(r *replica, all []*replica) bool {
	return !slices.ContainsFunc(all, func(other *replica) bool { return other.id == r.id && compareLogs(other, r) > 0 })
}

// intersectsEveryQuorum reports whether so many of a partition's voters survive that one of them
// has each committed entry. state is the surviving cluster state, or nil.
//
// If the voters were being changed, the lost nodes may have continued with a configuration that no
// survivor has seen. The survivors must then intersect the quorums of each one on the way.
func intersectsEveryQuorum(r *replica, all []*replica, state *placement.State) bool {
	var voters []string
	for _, m := range r.end.Members {
		if m.Voter {
			voters = append(voters, m.ID)
		}
	}
	target := targetVoters(state, r.id)
	if target == nil {
		target = voters
	}
	staying := slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return !slices.Contains(target, id) })
	both := slices.Compact(slices.Sorted(slices.Values(slices.Concat(voters, target))))
	survives := func(id string) bool {
		return slices.ContainsFunc(all, func(other *replica) bool { return other.id == r.id && other.survivor.node == id && !other.damaged })
	}
	for _, configuration := range [][]string{voters, target, staying, both} {
		lost := slices.DeleteFunc(slices.Clone(configuration), survives)
		if len(lost) > len(configuration)/2 {
			return false
		}
	}
	return len(voters) > 0
}

// targetVoters returns the planned voters of a group, or nil if they are unknown.
func targetVoters(state *placement.State, id uint32) []string {
	switch {
	case state == nil:
		return nil
	case id == fsm.Meta:
		return state.MetaVoters
	case state.FindRange(id) == nil:
		return nil
	}
	return state.FindRange(id).Replicas
}

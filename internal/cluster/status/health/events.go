package health

import (
	"fmt"
	"slices"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/state/fsm"
)

// eventsMax is the number of events that a node keeps.
const eventsMax = 50

// eventLog derives events from the differences between successive views. A change that is undone
// between two views is missed.
type eventLog struct {
	events    []Event // oldest first
	elections uint64  // observed since the start

	state *placement.State
	terms map[uint32]uint64 // the last term in which each group had a leader
	up    map[string]bool
	now   int64 // the time of the view being compared
}

// observe compares a view with the previous one. The first view yields no events.
func (l *eventLog) observe(v *view, now int64) {
	l.now = now
	if l.state != nil && l.state != v.state {
		l.compareMembers(l.state, v.state)
		l.compareRanges(l.state, v.state)
	}
	up := make(map[string]bool, len(v.nodes))
	for _, id := range v.state.Members() {
		up[id] = v.up(id)
		if was, known := l.up[id]; known && was && !up[id] {
			l.add("node", "node %s stopped responding", v.state.DisplayName(id))
		} else if known && !was && up[id] {
			l.add("node", "node %s is responding", v.state.DisplayName(id))
		}
	}
	l.state, l.up = v.state, up
	l.compareLeaders(v.groups)
}

func (l *eventLog) add(kind, format string, args ...any) {
	if len(l.events) == eventsMax {
		l.events = slices.Delete(l.events, 0, 1)
	}
	l.events = append(l.events, Event{Time: l.now, Kind: kind, Text: fmt.Sprintf(format, args...)})
}

func (l *eventLog) compareMembers(old, now *placement.State) {
	for _, n := range now.Nodes {
		switch was := old.Node(n.ID); {
		case was == nil:
			l.add("node", "node %s joined", now.DisplayName(n.ID))
		case was.Status != n.Status && n.Status == placement.Left:
			l.add("node", "node %s left", now.DisplayName(n.ID))
		case was.Status != n.Status:
			l.add("node", "node %s is %s", now.DisplayName(n.ID), n.Status)
		}
	}
}

func (l *eventLog) compareRanges(old, now *placement.State) {
	gone := make(map[uint32]*placement.Range, len(old.Ranges))
	for i := range old.Ranges {
		gone[old.Ranges[i].ID] = &old.Ranges[i]
	}
	for _, r := range now.Ranges {
		was := gone[r.ID]
		delete(gone, r.ID)
		if was == nil {
			l.add("split", "partition %d split off partition %d at slot %d", r.ID, old.FindAt(r.From).ID, r.From.Slot)
			continue
		}
		from, to := was.ReplicaNotIn(&r), r.ReplicaNotIn(was)
		if from != "" || to != "" {
			l.add("move", "%s", describeMove(now, r.ID, from, to))
		}
	}
	for _, r := range old.Ranges {
		if gone[r.ID] != nil {
			l.add("merge", "partition %d merged into partition %d", r.ID, now.FindAt(r.From).ID)
		}
	}
}

// compareLeaders adds one event for each node that has won elections, because the loss of a node
// can cause hundreds.
func (l *eventLog) compareLeaders(groups []nodestatus.Group) {
	terms := make(map[uint32]uint64, len(groups))
	won := map[string][]string{}
	for _, g := range groups {
		last := l.terms[g.ID]
		terms[g.ID] = max(last, g.Term)
		if last == 0 || g.Term <= last {
			continue
		}
		l.elections++
		if g.ID == fsm.Meta {
			l.add("election", "%s became the leader of the meta group", l.state.DisplayName(g.Leader))
		} else {
			won[g.Leader] = append(won[g.Leader], fmt.Sprint(g.ID))
		}
	}
	l.terms = terms
	for _, id := range l.state.Members() {
		if ids := won[id]; len(ids) == 1 {
			l.add("election", "%s became the leader of partition %s", l.state.DisplayName(id), ids[0])
		} else if len(ids) > 1 {
			l.add("election", "%s became the leader of partitions %s", l.state.DisplayName(id), text.List(ids))
		}
	}
}

// newestFirst returns a copy of the events.
func (l *eventLog) newestFirst() []Event {
	events := append([]Event{}, l.events...)
	slices.Reverse(events)
	return events
}

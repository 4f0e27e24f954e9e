package health

import (
	"cmp"
	"maps"
)

// callerLog finds the nodes that call this one although it cannot reach them, as with a wrong advertised address. Its
// maps have the advertised addresses by the nodes' IDs, and are immutable.
type callerLog struct {
	// suspects were found in the last interval, and unreachable in the last two. A node that has just started is found once.
	suspects, unreachable map[string]string
}

// observe takes the callers of an interval.
func (l *callerLog) observe(callers map[string]string, reachable func(id string) bool) {
	maps.DeleteFunc(callers, func(id, _ string) bool { return reachable(id) })
	l.unreachable = maps.Clone(callers)
	maps.DeleteFunc(l.unreachable, func(id, _ string) bool { return l.suspects[id] == "" })
	l.suspects = callers
}

// addUnreachableCallers adds a node's callerLog.unreachable. It ignores the other nodes that the node self has reached.
func (r *Report) addUnreachableCallers(callers map[string]string, self string) {
	for i := range r.Nodes {
		if n := &r.Nodes[i]; !n.Up || n.ID == self {
			n.UnreachableAt = cmp.Or(n.UnreachableAt, callers[n.ID])
		}
	}
}

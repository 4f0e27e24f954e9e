// Package placement defines the cluster state and the planner. A State lists the nodes, the
// partitions with their ranges, and the nodes that hold each partition's replicas. It is one entry
// of the meta store, and is only ever replaced as a whole by compare-and-set. A State that other
// goroutines can see is never modified.
//
// Plan decides what should change, such as where to replace a dead replica. Reconcile decides what
// a group's leader does next to reach the planned membership. Both are pure functions without
// clock, randomness or network. Their inputs are Reports and Members, in which times are ages. See
// docs/internals/placement.md.
//
// # Invariants
//
//   - The ranges tile the key space: the first begins at its start, each begins where the previous
//     one ends, and the last is unbounded.
//   - A partition ID is never reused. Every ID is below NextID, which only increases.
//   - Range.Replicas is the target, and the group's Raft configuration follows it, adding replicas
//     before removing any. While the two differ, the range is in flight, and Plan leaves it alone
//     unless a target node has failed too.
//   - Range.BootstrapPeers is cleared when Replicas first changes, which is planned only after the
//     group has had a leader. The initial members can therefore never form a second group.
//   - A node that has left stays as a tombstone, so that it is rejected if it returns. It is in no
//     group.
package placement

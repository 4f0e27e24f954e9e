package health

import (
	"cmp"
	"fmt"
	"slices"
)

// clientRoom returns how many more client connections the node accepts.
func (n *Node) clientRoom() int64 { return max(n.ClientsMax-n.Clients, 0) }

// clientWarnings warns if the other running nodes cannot take the client connections of some node. It names the node
// whose failure would leave the most connections without room, and among equals the one with the most connections.
func (r *Report) clientWarnings() []string {
	var running []*Node
	var totalRoom int64
	for i := range r.Nodes {
		n := &r.Nodes[i]
		if !n.Up {
			continue
		}
		if n.ClientsMax == 0 { // It may have room for all connections.
			return nil
		}
		running = append(running, n)
		totalRoom += n.clientRoom()
	}
	if len(running) < 2 {
		return nil
	}
	roomElsewhere := func(n *Node) int64 { return totalRoom - n.clientRoom() }
	excess := func(n *Node) int64 { return n.Clients - roomElsewhere(n) }
	worst := slices.MaxFunc(running, func(a, b *Node) int {
		return cmp.Or(cmp.Compare(excess(a), excess(b)), cmp.Compare(a.Clients, b.Clients))
	})
	if excess(worst) <= 0 {
		return nil
	}
	return []string{fmt.Sprintf("if %s fails, the other nodes have room for %d of its %d client connections; "+
		"raise clients-max or add a node (see docs/operations/sizing.md)", worst.Name, roomElsewhere(worst), worst.Clients)}
}

package transport

import (
	"maps"
	"slices"
	"sync"
)

// memberCallers counts the open incoming connections of nodes that belong to a cluster, by their
// advertised address.
type memberCallers struct {
	mu    sync.Mutex
	conns map[string]int
}

func (m *memberCallers) add(ident identity, delta int) {
	if ident.cluster == "" {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.conns == nil {
		m.conns = map[string]int{}
	}
	if m.conns[ident.addr] += delta; m.conns[ident.addr] == 0 {
		delete(m.conns, ident.addr)
	}
}

// MemberCallers returns the advertised addresses of the nodes that belong to a cluster and have a
// connection to this node. For an empty node, they show that a member used to have its address.
func (n *Network) MemberCallers() []string {
	n.members.mu.Lock()
	defer n.members.mu.Unlock()
	return slices.Sorted(maps.Keys(n.members.conns))
}

package node

import (
	"maps"
	"slices"
	"sync"
)

// unreachableAfter is the number of consecutive failed polls that mark a node as unreachable.
const silentAfter = 2

// liveness counts the consecutive failed leader polls of each node. The result is only displayed to
// clients and operators; no decision depends on it.
type presence struct {
	mu         sync.Mutex
	unanswered map[string]int
}

func (p *presence) note(node string, answered bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if answered {
		delete(p.unanswered, node)
		return
	}
	if p.unanswered == nil {
		p.unanswered = map[string]int{}
	}
	p.unanswered[node]++
}

func (p *presence) silent(node string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unanswered[node] >= silentAfter
}

// retain drops the nodes that are no longer members.
func (p *presence) keep(members []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.unanswered, func(node string, _ int) bool { return !slices.Contains(members, node) })
}

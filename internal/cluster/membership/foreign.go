package membership

import (
	"context"
	"maps"
	"slices"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/transport"
)

// A node that has run alone keeps its own cluster when it later gets a join list. Its clients take it for a member of the
// cluster in that list, and both grant the same locks. The only member of a cluster therefore checks its join list before it
// admits clients or new members, and stops if a node of another cluster answers.
//
// A node answers handshakes before it begins its check. Of two such nodes that reach each other, the later one thus finds the
// earlier one. An address that does not answer in time may belong to another cluster too, so the checks continue.

const (
	// firstCheckTimeout is how long join addresses that do not answer delay the start of a cluster's only member.
	firstCheckTimeout = time.Second
	// foreignInterval is the time between two checks of the join addresses.
	foreignInterval = 5 * time.Second
	// foreignLogInterval is how often a node repeats the error about one address.
	foreignLogInterval = time.Minute
)

// ForeignError is the address of a node of another cluster, for which the only member of a cluster must stop.
type ForeignError string

func (addr ForeignError) Error() string {
	return "this node is the only member of its own cluster, but the node at " + string(addr) + " in join belongs to another cluster, " +
		"so both would grant the same locks"
}

// AwaitsJoinCheck reports whether this node is the only member of its cluster, and WatchForeign has yet to check its join
// list. A node that has just won the bootstrap vote has found all of that list empty.
func (m *Manager) AwaitsJoinCheck() bool {
	return m.cfg.WatchesForeign && len(m.cfg.Join) > 0 && !m.joinChecked.Load() && !m.Founding() && m.alone()
}

// alone reports whether this node is the only member of its cluster.
func (m *Manager) alone() bool {
	return slices.Equal(m.cfg.Router.State().Members(), []string{m.cfg.Self.ID})
}

// checkJoin returns a ForeignError if another cluster answers at a join address. A name that resolves slowly does not delay
// the others.
func (m *Manager) checkJoin(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, firstCheckTimeout)
	defer cancel()
	found := slices.Concat(taskgroup.Map(m.cfg.Join, func(addr string) []string {
		return m.findForeign(ctx, slices.Concat(m.resolve(ctx, addr).families...))
	})...)
	if len(found) > 0 {
		return ForeignError(found[0])
	}
	return nil
}

// WatchForeign looks for nodes of other clusters at the join addresses, and at the addresses of
// unreachable members, until ctx is done. Each such cluster grants the same locks as this one to
// clients that take them for one cluster. If this node has no other member, WatchForeign returns a
// ForeignError, and the node must stop. The node must know its cluster state.
func (m *Manager) WatchForeign(ctx context.Context) error {
	if m.AwaitsJoinCheck() {
		if err := m.checkJoin(ctx); err != nil || ctx.Err() != nil {
			return err
		}
	}
	m.joinChecked.Store(true)
	logged := map[string]time.Duration{} // has the addresses that the previous check has found
	for pause := joinPauseMax; clock.Pause(ctx, pause); pause = foreignInterval {
		found := m.findForeign(ctx, m.suspectAddresses(ctx))
		maps.DeleteFunc(logged, func(addr string, _ time.Duration) bool { return !slices.Contains(found, addr) })
		for _, addr := range found {
			now := m.cfg.Clock.Mono()
			at, known := logged[addr]
			if known && m.alone() { // A node that was found only once may have stopped at its own first check.
				return ForeignError(addr)
			}
			if !known || now-at >= foreignLogInterval {
				logged[addr] = now
				m.cfg.Logger.Error().Str("peer", addr).Str("cluster", m.cfg.Identity.Cluster()).
					Msg("a node of another cluster has an address of this one, and both grant the same locks; " +
						"start the node of the unwanted cluster with an empty data directory, or correct join")
			}
		}
		m.mu.Lock()
		m.foreign = found
		m.mu.Unlock()
	}
	return nil
}

// findForeign returns those addresses at which a node of another cluster answers.
func (m *Manager) findForeign(ctx context.Context, addrs []string) (found []string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	errs := taskgroup.Map(addrs, func(addr string) error {
		_, err := leadersRPC.CallAddress(ctx, m.cfg.Endpoint, addr, leadersRequest{}) // The request has no effect.
		return err
	})
	for i, addr := range addrs {
		if transport.IsForeign(errs[i]) {
			found = append(found, addr)
		}
	}
	return found
}

// suspectAddresses returns the addresses of the join list and of the members, except those at which a
// member responds directly.
func (m *Manager) suspectAddresses(ctx context.Context) []string {
	addrs := addressesOf(m.resolveJoin(ctx))
	responding := []string{m.cfg.Self.PeerAddr}
	broken := m.cfg.Endpoint.BrokenLinks()
	for _, node := range m.cfg.Router.State().Nodes {
		relayed := slices.ContainsFunc(broken, func(l rpc.BrokenLink) bool { return l.To == node.ID })
		switch {
		case node.Status == placement.Left:
		case relayed || m.cfg.Status.Unreachable(node.ID):
			addrs = append(addrs, node.PeerAddr)
		default:
			responding = append(responding, node.PeerAddr)
		}
	}
	slices.Sort(addrs)
	return slices.DeleteFunc(slices.Compact(addrs), func(addr string) bool { return slices.Contains(responding, addr) })
}

// Foreign returns the addresses at which the last check found a node of another cluster.
func (m *Manager) Foreign() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.foreign
}

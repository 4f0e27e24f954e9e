package membership

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/transport"
)

const (
	// foreignInterval is the time between two checks of the join addresses.
	foreignInterval = 5 * time.Second
	// foreignLogInterval is how often a node repeats the error about one address.
	foreignLogInterval = time.Minute
)

// WatchForeign looks for nodes of other clusters at the join addresses, and at the addresses of
// unreachable members, until ctx is done. Each such cluster grants the same locks as this one to
// clients that take them for one cluster.
func (m *Manager) WatchForeign(ctx context.Context) {
	logged := map[string]time.Duration{}
	for pause := joinPauseMax; clock.Pause(ctx, pause); {
		if m.cfg.Identity.Cluster() == "" {
			continue
		}
		pause = foreignInterval
		addrs := m.suspectAddresses(ctx)
		errs := taskgroup.Map(addrs, func(addr string) error {
			ctx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			_, err := leadersRPC.CallAddress(ctx, m.cfg.Endpoint, addr, leadersRequest{}) // The request has no effect.
			return err
		})
		var found []string
		for i, addr := range addrs {
			if !transport.IsForeign(errs[i]) {
				delete(logged, addr)
				continue
			}
			found = append(found, addr)
			now := m.cfg.Clock.Mono()
			if at, known := logged[addr]; !known || now-at >= foreignLogInterval {
				logged[addr] = now
				m.cfg.Logger.Error().Err(errs[i]).Str("peer", addr).Str("cluster", m.cfg.Identity.Cluster()).
					Msg("a node of another cluster has an address of this one, and both grant the same locks; " +
						"start the node of the unwanted cluster with an empty data directory, or correct join")
			}
		}
		m.mu.Lock()
		m.foreign = found
		m.mu.Unlock()
	}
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

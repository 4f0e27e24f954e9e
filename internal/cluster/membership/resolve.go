package membership

import (
	"context"
	"slices"

	"kahuna/internal/base/async/taskgroup"
)

// joinEntry is one item of the join list with its current addresses.
type joinEntry struct {
	typed    string
	families [][]string // the addresses, grouped by IP version
	err      error      // why the name did not resolve
}

// resolveJoin resolves the join list. Each attempt to join calls it again, because names can appear
// late and change their addresses.
func (m *Manager) resolveJoin(ctx context.Context) []joinEntry {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.RequestTimeout)
	defer cancel()
	return taskgroup.Map(m.cfg.Join, func(addr string) joinEntry { return m.resolve(ctx, addr) })
}

// resolve resolves one item of the join list.
func (m *Manager) resolve(ctx context.Context, addr string) joinEntry {
	entry := joinEntry{typed: addr, families: [][]string{{addr}}}
	if m.cfg.Resolve != nil && addr != m.cfg.Self.PeerAddr {
		entry.families, entry.err = m.cfg.Resolve(ctx, addr)
	}
	return entry
}

func addressesOf(entries []joinEntry) (addrs []string) {
	for _, e := range entries {
		addrs = append(addrs, slices.Concat(e.families...)...)
	}
	return addrs
}

// unanswered returns nil if all addresses of one IP version have no error in failed, and otherwise
// one of the errors. One version is enough, because a node often listens on only one.
func (e joinEntry) unanswered(failed map[string]error) error {
	err := e.err
	for _, family := range slices.Backward(e.families) {
		i := slices.IndexFunc(family, func(addr string) bool { return failed[addr] != nil })
		if i < 0 {
			return nil
		}
		err = failed[family[i]]
	}
	return err
}

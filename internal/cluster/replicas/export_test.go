package replicas

import (
	"context"
)

// OpenChild handles a split event.
func (m *Manager) OpenChild(ctx context.Context, parent, child uint32) error {
	return m.openChild(ctx, parent, child)
}

// AdmitOwnState admits a snapshot that has the local replica's current state.
func (m *Manager) AdmitOwnState(id uint32) error {
	s := m.cfg.Set.Get(id).Machine().State()
	return m.AdmitSnapshot(id, &s)
}

package popwait

import (
	"context"

	"kahuna/internal/op"
)

// registerV1 registers a queue at cluster version 1, where the leader may not know this package.
// Each node then orders only its own waiters, and learns of pushes from the change feed.
func (s *Service) registerV1(ctx context.Context, p position, renew func(error)) {
	since, err := s.deps.Router.Now(ctx, 1) // Taken before the key is read, so no push is missed.
	if err != nil {
		renew(err)
		return
	}
	s.turns.register(p)
	key := []byte(p.id.key)
	slot := op.Slot(key) // Other partitions may have no leader.
	changes := &op.Changes{
		Space: op.SpaceKey, Prefix: key, Since: since, Limit: 1, MaxBytes: 1,
		From: op.Position{Slot: slot}, To: op.Position{Slot: (slot + 1) % op.Slots},
	}
	ctx, cancel := context.WithTimeout(ctx, refreshInterval)
	s.deps.AwaitChanges(ctx, changes, func(out op.Outcome) {
		cancel()
		renew(out.Err)
	})
}

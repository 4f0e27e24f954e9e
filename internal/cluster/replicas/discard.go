package replicas

import (
	"errors"
	"fmt"
)

// Discard makes a replica give up its state and wait for a snapshot from its leader. The replica
// keeps its log, term and vote. Until the snapshot arrives it neither votes nor campaigns, also
// after a restart.
//
// Discard changes nothing unless the replica follows, is at the given epoch and is not frozen, and
// confirm returns nil. It checks these again after it has stopped the replica, when they can no
// longer change.
func (m *Manager) Discard(id uint32, epoch uint64, confirm func() error) error {
	if !m.locks.tryLock(id) {
		return fmt.Errorf("the replica of partition %d is being created or destroyed", id)
	}
	defer m.locks.unlock(id)
	r := m.cfg.Set.Get(id)
	if r == nil || r.Group().Status().Leader {
		return fmt.Errorf("the node has no follower replica of partition %d", id)
	}
	allowed := func() error {
		if s := r.Machine().State(); s.Epoch != epoch || s.Frozen.By != 0 {
			return fmt.Errorf("partition %d was split or is being merged", id)
		}
		return confirm()
	}
	if err := allowed(); err != nil {
		return err
	}
	m.cfg.Set.remove(id)
	err := r.CloseRemoved()
	refusal := allowed()
	r.Machine().InvalidateReads()
	if err == nil && refusal == nil {
		// The loss of the state must be durable before the replica is opened, like a tombstone.
		err = errors.Join(r.Machine().Discard(), m.cfg.Store.Checkpoint(nil))
	}
	if err == nil {
		_, err = m.openStored(id)
	}
	if err != nil {
		m.cfg.OnFatal(fmt.Errorf("cannot discard the replica of partition %d: %w", id, err))
		return err
	}
	return refusal
}

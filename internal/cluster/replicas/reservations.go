package replicas

import (
	"fmt"
	"sync"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// reservations holds the ranges of replicas that are being created or are about to apply a snapshot
// of a new range. Together with the records and the uncleared tombstones in the store, they ensure
// that no two local replicas ever hold the same key.
type reservations struct {
	mu sync.Mutex
	by map[uint32]span
}

type span struct{ from, to op.Position }

// take reserves a range for a partition, replacing its earlier reservation. It fails if the range
// overlaps another partition's reservation.
func (r *reservations) take(id uint32, from, to op.Position) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for other, s := range r.by {
		if other != id && fsm.Overlap(s.from, s.to, from, to) {
			return false
		}
	}
	if r.by == nil {
		r.by = map[uint32]span{}
	}
	r.by[id] = span{from, to}
	return true
}

func (r *reservations) release(id uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.by, id)
}

// AdmitSnapshot reserves the range of an incoming snapshot until SnapshotApplied. If another local
// replica holds part of the range, it returns an error, and the leader sends the snapshot again
// later. Replicas that the snapshot has subsumed do not count: they are destroyed when it has
// arrived.
func (m *Manager) AdmitSnapshot(id uint32, s *fsm.State) error {
	if id == fsm.Meta {
		return nil
	}
	if !m.reservations.take(id, s.From, s.To) {
		return fmt.Errorf("%w: another local replica is being created", fsm.ErrRangeReserved)
	}
	by, err := fsm.ReservedBy(m.cfg.Store, id, s.From, s.To, s.Subsumed...)
	if err == nil && by == id {
		return nil
	}
	m.reservations.release(id)
	if err == nil {
		err = fmt.Errorf("%w: partition %d", fsm.ErrRangeReserved, by)
	}
	m.cfg.Logger.Info().Err(err).Uint32("partition", id).Msg("postponed a snapshot, because its range overlaps another local replica")
	return err
}

// SnapshotApplied releases the reservation that AdmitSnapshot made.
func (m *Manager) SnapshotApplied(id uint32) { m.reservations.release(id) }

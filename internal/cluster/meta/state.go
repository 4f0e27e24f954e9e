package meta

import (
	"context"
	"errors"
	"fmt"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
)

// StateKey is the key of the entry that holds the encoded placement.State.
const StateKey = "cluster"

// decodedState caches the last decoded cluster state, which several loops read every second.
type decodedState struct {
	state   *placement.State
	version uint64
}

func (s *Store) decodeState(e Entry) (*placement.State, uint64, error) {
	if last := s.decoded.Load(); last != nil && last.version == e.Version {
		return last.state, last.version, nil
	}
	state, err := placement.Decode(e.Value)
	if err != nil {
		return nil, 0, fmt.Errorf("%w: cannot decode the cluster state: %w", router.ErrFault, err)
	}
	s.decoded.Store(&decodedState{state, e.Version})
	return state, e.Version, nil
}

// State returns the current cluster state and its version, read through the meta leader. The state
// is nil if the cluster is still being created. The caller must not modify it.
func (s *Store) State(ctx context.Context) (state *placement.State, version uint64, err error) {
	entry, found, err := s.Get(ctx, StateKey)
	if err != nil || !found {
		return nil, 0, err
	}
	return s.decodeState(entry)
}

// LocalState returns the cluster state in the local replica. Version 0 means that the replica has
// none yet, or is applying a snapshot. The caller must not modify the state.
func (s *Store) LocalState() (state *placement.State, version uint64, err error) {
	entry, found, err := s.LocalGet(StateKey)
	if errors.Is(err, errRestoring) {
		return nil, 0, nil
	}
	if err != nil || !found {
		return nil, 0, err
	}
	return s.decodeState(entry)
}

// HasState reports whether the local replica has the cluster state, and so the cluster's other
// metadata.
func (s *Store) HasState() bool {
	_, version, err := s.LocalState()
	return err == nil && version > 0
}

// ErrNoChange makes UpdateState succeed without writing.
var ErrNoChange = errors.New("nothing to change")

// UpdateState applies fn to the cluster state, validates the result and writes it. It retries on a
// version conflict.
func (s *Store) UpdateState(ctx context.Context, fn func(state *placement.State) error) error {
	err := s.Change(ctx, StateKey, func(value []byte) ([]byte, error) {
		state, err := placement.Decode(value)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", router.ErrFault, err)
		}
		if err := fn(state); err != nil {
			return nil, err
		}
		if err := state.Validate(); err != nil {
			return nil, err
		}
		return state.Encode(), nil
	})
	if errors.Is(err, ErrNoChange) {
		return nil
	}
	return err
}

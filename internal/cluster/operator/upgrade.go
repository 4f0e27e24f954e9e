package operator

import (
	"context"
	"errors"
	"slices"

	"kahuna/internal/cluster/upgrade"
)

// Finalize raises the cluster version to the newest that this build supports.
func (s *Service) Finalize(ctx context.Context) error {
	err := s.cfg.Upgrade.Finalize(ctx)
	if errors.Is(err, upgrade.ErrBlocked) {
		return refused("%v", err)
	}
	return err
}

// Builds returns the builds of the live members of an overview, by node ID.
func (s *Service) Builds(ctx context.Context, o *Overview) map[string]upgrade.Build {
	return s.cfg.Upgrade.Builds(ctx, slices.DeleteFunc(o.State.Members(), func(id string) bool { return !o.Live(id) }))
}

package operator

import (
	"context"
	"fmt"

	"kahuna/internal/cluster/consistency"
	"kahuna/internal/cluster/router"
	"kahuna/internal/state/fsm"
)

// Check compares the replicas of the given partitions, or of the meta group and all partitions if
// there are none, and rebuilds those that differ from the majority. The reports name each node by
// its display name.
func (s *Service) Check(ctx context.Context, ids ...uint32) ([]consistency.Report, error) {
	state, _, err := s.cfg.Meta.State(ctx)
	if err != nil {
		return nil, err
	}
	if state == nil {
		return nil, fmt.Errorf("%w: the cluster is still being created", router.ErrTryAgain)
	}
	for _, id := range ids {
		if id != fsm.Meta && state.FindRange(id) == nil {
			return nil, errNoPartition
		}
	}
	if len(ids) == 0 {
		ids = state.GroupIDs()
	}
	reports, err := s.cfg.Checker.Check(ctx, ids)
	for _, report := range reports {
		for i := range report.Replicas {
			report.Replicas[i].Node = state.DisplayName(report.Replicas[i].Node)
		}
	}
	return reports, err
}

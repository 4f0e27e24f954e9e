package operator

import (
	"context"
	"errors"
	"fmt"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
)

// ErrRefused means that an operator's request is not allowed. The wrapping error gives the reason.
// Nothing was changed.
var ErrRefused = errors.New("refused")

func refused(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}

// Overview is the current cluster state together with a status report from each node.
type Overview struct {
	State   *placement.State
	Version uint64
	Reports placement.Reports

	limits placement.Limits
}

// Overview reads the cluster state and polls all members.
func (s *Service) Overview(ctx context.Context) (*Overview, error) {
	state, version, err := s.cfg.Meta.State(ctx)
	if err != nil {
		return nil, err
	}
	if state == nil {
		return nil, fmt.Errorf("%w: the cluster is still being created", router.ErrTryAgain)
	}
	return &Overview{State: state.Clone(), Version: version, Reports: s.cfg.Status.FetchAll(ctx, state), limits: s.cfg.Limits}, nil
}

// Live reports whether a node responded.
func (o *Overview) Live(node string) bool {
	r, ok := o.Reports[node]
	return ok && !r.Unheard && r.Age <= o.limits.LiveWithin
}

// Replica returns a node's report of its replica, or nil if it has none or did not respond.
func (o *Overview) Replica(node string, id uint32) *placement.ReplicaReport {
	replicas := o.Reports[node].Replicas
	for i := range replicas {
		if replicas[i].Range == id {
			return &replicas[i]
		}
	}
	return nil
}

// Leader returns the node that leads a partition and its report, or "" if no node claims to.
func (o *Overview) Leader(id uint32) (node string, report *placement.ReplicaReport) {
	for _, member := range o.State.Members() {
		if r := o.Replica(member, id); r != nil && r.Leads && (report == nil || r.Term > report.Term) {
			node, report = member, r
		}
	}
	return node, report
}

// Drained returns the progress of a node's drain.
func (o *Overview) Drained(node string) placement.DrainProgress {
	return placement.Drained(o.State, o.Reports, o.limits, node)
}

// CanLeave returns an ErrRefused with the reason why a node must stay, or nil.
func (o *Overview) CanLeave(node string) error {
	return refusal(placement.CanLeave(o.State, o.Reports, o.limits, node))
}

// DisplayName returns the display name of a node.
func (o *Overview) DisplayName(id string) string { return o.State.DisplayName(id) }

package operator

import (
	"context"
	"errors"
	"fmt"
	"strings"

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
	Reports placement.Reports // omits members that this node has never reached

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
	return ok && r.Age <= o.limits.LiveWithin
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

// Drained returns how many groups a draining node has left, and how many it had at the start.
func (o *Overview) Drained(node string) (done, total int) {
	return placement.Drained(o.State, o.Reports, o.limits, node)
}

// CanLeave returns an ErrRefused with the reason why a node must stay, or nil.
func (o *Overview) CanLeave(node string) error {
	return refusal(placement.CanLeave(o.State, o.Reports, o.limits, node))
}

// DisplayName returns the display name of a node.
func (o *Overview) DisplayName(id string) string { return o.State.DisplayName(id) }

// Find returns the node with the given ID, name, or unique prefix of either. The name of a node
// that has left matches that node until another node takes the name. It never matches as a prefix
// of another name, so a repeated NODE LEAVE cannot remove a different node.
func (o *Overview) Find(what string) (*placement.Node, error) {
	if n := o.State.Node(what); n != nil {
		return n, nil
	}
	whole := func(n *placement.Node) bool { return n.Name == what && n.Status != placement.Left }
	last := o.lastLeft(what)
	left := func(n *placement.Node) bool { return n == last }
	begins := func(n *placement.Node) bool {
		return strings.HasPrefix(n.ID, what) || strings.HasPrefix(n.Name, what) && n.Status != placement.Left
	}
	for _, fits := range []func(*placement.Node) bool{whole, left, begins} {
		var found []*placement.Node
		for i := range o.State.Nodes {
			if fits(&o.State.Nodes[i]) {
				found = append(found, &o.State.Nodes[i])
			}
		}
		switch {
		case len(found) == 1:
			return found[0], nil
		case len(found) > 1:
			return nil, refused("%d nodes match, including %s and %s; give a longer name or ID", len(found), found[0].ID, found[1].ID)
		}
	}
	return nil, refused("there is no such node; NODE LIST shows the nodes")
}

// lastLeft returns the node of that name that left last, or nil.
func (o *Overview) lastLeft(name string) (last *placement.Node) {
	for i := range o.State.Nodes {
		n := &o.State.Nodes[i]
		if n.Name == name && n.Status == placement.Left && (last == nil || n.Departed > last.Departed) {
			last = n
		}
	}
	return last
}

package settings

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
)

// Late copy: it carries no value, and only makes the node load what the meta log has committed.
var awaitRPC = rpc.NewMethod[awaitRequest, rpc.Empty](rpc.AwaitSettings)

// awaitRequest asks a node to respond once it has applied the committed changes of a meta store entry.
type awaitRequest struct{ key string }

const (
	// awaitTimeout bounds one call. An idle follower can learn of a commit a second late.
	awaitTimeout = 2 * time.Second
	awaitPause   = 100 * time.Millisecond
)

// CatchUp waits until the users, and the settings without a Storage, are on this node at least as new as
// the cluster's were at the call. It then calls Deps.AdoptPassword.
func (s *Service) CatchUp(ctx context.Context) error { return s.adopt(ctx, s.configured()) }

// adopt is CatchUp for a node with the configured values own.
func (s *Service) adopt(ctx context.Context, own Values) error {
	if err := s.catchUp(ctx, s.deps.UsersPrefix, RecordKey); err != nil {
		return err
	}
	entry, _, err := s.deps.Meta.LocalGet(RecordKey)
	if err != nil {
		return err
	}
	r, err := decodeRecord(entry.Value)
	if err != nil {
		return err
	}
	return s.deps.AdoptPassword(ctx, r.isNewPassword(s.deps.NodeID, own[Password]), r.isNewcomer(s.deps.NodeID))
}

func (s *Service) catchUp(ctx context.Context, prefixes ...string) error {
	if err := s.deps.Serving(); err != nil {
		return err
	}
	for _, prefix := range prefixes {
		if err := s.deps.Meta.CatchUp(ctx, prefix); err != nil {
			return err
		}
	}
	s.deps.LoadUsers()
	return s.Refresh()
}

// AwaitUser waits until the other nodes have applied the changes of the user with a meta store key.
// It gives up on nodes that do not respond in time.
func (s *Service) AwaitUser(ctx context.Context, key string) {
	s.deps.PushCommit()
	await := func(ctx context.Context, node string) (rpc.Empty, error) {
		if s.deps.Unreachable(node) {
			return rpc.Empty{}, nil
		}
		return awaitRPC.CallWithin(ctx, s.peers.Endpoint, node, awaitTimeout, awaitRequest{key})
	}
	for range rpc.Gather(ctx, s.peers, await) {
		// A node that has failed applies the change when its meta replica catches up.
	}
}

// awaitAll waits until the members have applied the changes of the entry that holds a setting.
func (s *Service) awaitAll(ctx context.Context, name, key string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, max(s.deps.Timeout, awaitTimeout))
	defer cancel()
	s.deps.PushCommit()
	await := func(ctx context.Context, node string) (rpc.Empty, error) {
		return rpc.Empty{}, s.awaitNode(ctx, node, awaitRequest{key})
	}
	for _, failure := range rpc.Gather(ctx, s.peers, await) {
		err = errors.Join(err, failure)
	}
	if err = errors.Join(err, s.catchUp(ctx, key)); err != nil {
		return fmt.Errorf("%w: %s is stored, but may not be in effect on all nodes yet; repeat the command: %s", router.ErrUncertain, name, router.Cause(err))
	}
	return nil
}

// awaitNode waits for another node. It gives up on one that fails and leads no partition, which
// applies the change when its meta replica catches up.
func (s *Service) awaitNode(ctx context.Context, node string, req awaitRequest) error {
	if s.deps.Unreachable(node) && !s.deps.Leads(node) {
		return nil
	}
	for {
		_, err := awaitRPC.CallWithin(ctx, s.peers.Endpoint, node, awaitTimeout, req)
		if err == nil || !s.deps.Leads(node) {
			return nil
		}
		if !clock.Pause(ctx, awaitPause) {
			return fmt.Errorf("node %s has not confirmed it: %w", node, err)
		}
	}
}

func (s *Service) handleAwait(ctx context.Context, req awaitRequest) (rpc.Empty, error) {
	s.mu.Lock()
	started := s.deps != nil
	s.mu.Unlock()
	if !started {
		return rpc.Empty{}, rpc.Refuse(errNotMember)
	}
	s.deps.PushCommit()
	return rpc.Empty{}, s.catchUp(ctx, req.key)
}

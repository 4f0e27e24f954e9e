package settings

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
)

var awaitRPC = rpc.NewMethod[awaitRequest, rpc.Empty](rpc.AwaitSettings)

// awaitRequest asks a node to respond once it has applied a version of a meta store entry.
type awaitRequest struct {
	key     string
	version uint64
}

func (m *awaitRequest) Append(b []byte) []byte {
	return codec.AppendUint(codec.AppendBytes(b, m.key), m.version)
}
func (m *awaitRequest) Decode(d *codec.Decoder) { m.key, m.version = d.Text(), d.Uint() }

const (
	// awaitTimeout bounds one call. An idle follower can learn of a commit a second late.
	awaitTimeout = 2 * time.Second
	awaitPause   = 100 * time.Millisecond
)

// awaitAll waits until the members have applied the current version of the entry that holds a setting.
func (s *Service) awaitAll(ctx context.Context, name, key string) error {
	ctx, cancel := context.WithTimeout(ctx, max(s.deps.Timeout, awaitTimeout))
	defer cancel()
	entry, _, err := s.deps.Meta.Get(ctx, key)
	if err == nil {
		s.deps.PushCommit()
		req := awaitRequest{key, entry.Version}
		await := func(ctx context.Context, node string) (rpc.Empty, error) {
			return rpc.Empty{}, s.awaitNode(ctx, node, req)
		}
		for _, failure := range rpc.Gather(ctx, s.peers, await) {
			err = errors.Join(err, failure)
		}
		_, own := s.handleAwait(ctx, req)
		err = errors.Join(err, own)
	}
	if err != nil {
		// The cause is not wrapped, because it may say that nothing was changed.
		return fmt.Errorf("%w: %s is stored, but may not be in effect on all nodes yet; repeat the command: %v", router.ErrUncertain, name, err)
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
		if rpc.IsUnknownKind(err) && req.key == recordKey {
			s.deps.Logger.Warn().Str("node", node).
				Msg("a node of release 1.1.0 ignores the settings of the cluster; send it the same CONFIG SET, or upgrade it")
		}
		if err == nil || rpc.IsUnknownKind(err) || !s.deps.Leads(node) {
			return nil
		}
		if !clock.Pause(ctx, awaitPause) {
			return fmt.Errorf("node %s has not confirmed it: %w", node, err)
		}
	}
}

func (s *Service) handleAwait(ctx context.Context, req awaitRequest) (rpc.Empty, error) {
	s.mu.Lock()
	deps := s.deps
	s.mu.Unlock()
	if deps == nil {
		return rpc.Empty{}, rpc.Refuse(errNotMember)
	}
	deps.PushCommit()
	for {
		changed := deps.Meta.Changed()
		if entry, _, err := deps.Meta.LocalGet(req.key); err == nil && entry.Version >= req.version {
			return rpc.Empty{}, s.Refresh()
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return rpc.Empty{}, ctx.Err()
		}
	}
}

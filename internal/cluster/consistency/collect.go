package consistency

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/cluster/partition"
	"kahuna/raftgroup"
)

const (
	// digestWait is how long a member holds a request while it hashes. The coordinator then asks
	// again, which tells a long hash from an unresponsive node.
	digestWait = time.Second
	// applyWait is how long a member may take to apply the entry of a check.
	applyWait = 4 * time.Second
	// digestTimeout bounds one request.
	digestTimeout = applyWait + digestWait + time.Second
)

// collect returns the digests of all members, however long they take to compute.
func (c *Checker) collect(ctx context.Context, id checkID, members []raftgroup.Peer) []Replica {
	return taskgroup.Map(members, func(p raftgroup.Peer) Replica {
		resp := c.awaitDigest(ctx, p.ID, id)
		return Replica{Node: p.ID, Voter: p.Voter, Digest: resp.Digest, Error: resp.Error}
	})
}

func (c *Checker) awaitDigest(ctx context.Context, node string, id checkID) digestResponse {
	for ctx.Err() == nil {
		resp, err := digestRPC.CallWithin(ctx, c.deps.Endpoint, node, digestTimeout, id)
		if err != nil {
			return digestResponse{Error: "the node is unreachable"}
		}
		if resp != (digestResponse{}) {
			return resp
		}
	}
	return digestResponse{Error: ctx.Err().Error()}
}

// handleDigest returns the local digest of a check, or an empty response while it is computed.
func (c *Checker) handleDigest(ctx context.Context, req checkID) (resp digestResponse, _ error) {
	err := awaitEntry(ctx, c.deps.Replicas.Get(req.Partition), req.Index)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, digestWait)
		defer cancel()
		resp.Digest, err = c.snapshots.digest(ctx, req)
	}
	if err != nil {
		resp.Error = err.Error()
	}
	return resp, nil
}

// awaitEntry waits until a replica, which may be nil, has applied an index.
func awaitEntry(ctx context.Context, r *partition.Replica, index uint64) error {
	if r == nil || !r.Machine().Initialized() {
		return errors.New("the replica is waiting for a snapshot")
	}
	ctx, cancel := context.WithTimeout(ctx, applyWait)
	defer cancel()
	if r.Group().WaitApplied(ctx, index) != nil {
		return fmt.Errorf("the replica has applied only index %d", r.Machine().Applied())
	}
	return nil
}

package consistency

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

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
	replicas := make([]Replica, len(members))
	var wg sync.WaitGroup
	for i, p := range members {
		wg.Go(func() {
			digest, err := c.awaitDigest(ctx, p.ID, id)
			replicas[i] = Replica{Node: p.ID, Voter: p.Voter, Digest: digest}
			if err != nil {
				replicas[i].Error = err.Error()
			}
		})
	}
	wg.Wait()
	return replicas
}

var errUnreachable = errors.New("the node is unreachable")

func (c *Checker) awaitDigest(ctx context.Context, node string, id checkID) (string, error) {
	for ctx.Err() == nil {
		callCtx, cancel := context.WithTimeout(ctx, digestTimeout)
		resp, err := call(callCtx, c, digestRPC, c.handleDigest, node, id)
		cancel()
		switch {
		case err != nil:
			return "", errUnreachable
		case resp.Error != "":
			return "", errors.New(resp.Error)
		case resp.Digest != "":
			return resp.Digest, nil
		}
	}
	return "", ctx.Err()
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

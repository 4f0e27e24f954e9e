package consistency

import (
	"context"
	"errors"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/net/rpc"
	"kahuna/raftgroup"
)

var (
	// Late copy: it starts a check that no node collects, which changes no data. A repair in progress may have to
	// be repeated.
	proposeRPC = rpc.NewJSONMethod[checkID, proposeResponse](rpc.ChecksumPropose)
	// Late copy: it only reads the state at the index that it names.
	digestRPC = rpc.NewJSONMethod[checkID, digestResponse](rpc.ChecksumGet)
	// Late copy: it names a check, and the leader verifies the majority again before it discards a replica.
	repairRPC = rpc.NewJSONMethod[checkID, rpc.Empty](rpc.ChecksumRepair)
	// Late copy: it names a check, and the term and the members for which the leader has verified the majority.
	// The replica refuses it if one of them has changed, or if its state has been replaced.
	discardRPC = rpc.NewJSONMethod[discardRequest, rpc.Empty](rpc.ChecksumDiscard)
)

// checkID identifies a check by its log entry. The index is 0 in the request that starts one.
type checkID struct {
	Partition uint32 `json:"partition"`
	Index     uint64 `json:"index"`
}

// discardRequest asks a replica to discard the state that differed in a check.
type discardRequest struct {
	checkID
	// Term and Members describe the group in which the leader has verified the majority.
	Term    uint64           `json:"term,omitempty"`
	Members []raftgroup.Peer `json:"members,omitempty"`
}

// proposeResponse describes a check that has started.
type proposeResponse struct {
	Index   uint64           `json:"index"`
	Members []raftgroup.Peer `json:"members"`
}

// digestResponse has a digest, the reason why there is none, or neither while it is computed.
type digestResponse struct {
	Digest string `json:"digest,omitempty"`
	Error  string `json:"error,omitempty"`
}

// leaderRetry is the delay before callLeader tries again.
const leaderRetry = 100 * time.Millisecond

var errNoLeader = errors.New("the partition has no leader that this node can reach")

// callLeader calls a method on a partition's leader, and retries until the request timeout.
func callLeader[Resp any](ctx context.Context, c *Checker, m rpc.Method[checkID, Resp], id checkID) (resp Resp, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
	defer cancel()
	reason := errNoLeader
	for {
		node := c.deps.Router.KnownLeader(id.Partition)
		if node == "" {
			node = c.deps.Router.RemoteLeader(id.Partition)
		}
		if node != "" {
			resp, err = m.Call(ctx, c.deps.Endpoint, node, id)
			if err == nil {
				return resp, nil
			}
			if ctx.Err() == nil && !errors.Is(err, raftgroup.ErrUnreachable) {
				reason = err
			}
		}
		if !clock.Pause(ctx, leaderRetry) {
			return resp, reason
		}
	}
}

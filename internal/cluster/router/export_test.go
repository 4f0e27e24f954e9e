package router

import (
	"context"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

// CloseTimestamp serves rpc.CloseTimestamp, and returns the indexes of the response.
func (r *Router) CloseTimestamp(ctx context.Context, ids ...uint32) ([]uint64, error) {
	resp, err := server{r}.closeTimestamp(ctx, closeRequest{ids})
	return resp.indexes, err
}

// CloseAtLeader asks a node to close a timestamp in local replicas.
func (r *Router) CloseAtLeader(ctx context.Context, leader string, at op.Timestamp, replicas ...*partition.Replica) error {
	return r.closer.closeAtLeader(ctx, leader, replicas, &closeRound{at: at, catchUp: time.Second})
}

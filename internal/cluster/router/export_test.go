package router

import (
	"context"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

// CloseAt serves rpc.CloseAt, and reports for each partition whether the timestamp was closed.
func (r *Router) CloseAt(ctx context.Context, at op.Timestamp, ids ...uint32) (closed []bool, err error) {
	resp, err := server{r}.closeAt(ctx, closeAtRequest{at: at, partitions: ids})
	for _, index := range resp.Items {
		closed = append(closed, index != closedIndex{})
	}
	return closed, err
}

// CloseAtLeader asks a node to close a timestamp in local replicas.
func (r *Router) CloseAtLeader(ctx context.Context, leader string, at op.Timestamp, replicas ...*partition.Replica) error {
	return r.closer.closeAtLeader(ctx, leader, replicas, &closeRound{at: at, catchUp: time.Second})
}

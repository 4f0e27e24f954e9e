package tso

import (
	"context"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// localState is the replicated state on this node. Tests replace it to control terms and leaderships.
type localState interface {
	// replica returns the local replica of a group, or nil.
	replica(id uint32) replica
	// readMeta reads the timestamp bound and the cluster state from the local meta replica.
	readMeta() (bound op.Timestamp, state *placement.State, err error)
}

// replica is the part of a partition.Replica that a Service uses.
type replica interface {
	Leads() bool
	LeaderEpoch() (epoch partition.LeaderEpoch, whole bool)
	Group() partition.Group
	Write(ctx context.Context, batch fsm.RequestBatch) ([]op.Result, error)
	// lastTimestamp returns the highest timestamp that the replica has applied.
	lastTimestamp() op.Timestamp
}

// nodeState is the localState of a running node.
type nodeState struct {
	store    *storage.Store
	stateKey string
	get      func(id uint32) *partition.Replica
}

func (n nodeState) replica(id uint32) replica {
	r := n.get(id)
	if r == nil {
		return nil
	}
	return nodeReplica{r}
}

func (n nodeState) readMeta() (bound op.Timestamp, state *placement.State, err error) {
	snap := n.store.Snapshot()
	defer snap.Close()
	bound, err = fsm.TimestampBound(snap)
	if err != nil {
		return 0, nil, err
	}
	res, err := fsm.Read(snap, mvcc.Latest, &op.MetaGet{Key: []byte(n.stateKey)})
	if err != nil || !res.Found {
		return bound, &placement.State{}, err
	}
	state, err = placement.Decode(res.Value)
	return bound, state, err
}

type nodeReplica struct{ *partition.Replica }

func (r nodeReplica) lastTimestamp() op.Timestamp { return r.Machine().State().Last }

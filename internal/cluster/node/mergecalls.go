package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// mergeRequest asks a node for one step of a merge. It is JSON.
type mergeCall struct {
	Act   mergeAct    `json:"act"`
	Right uint32      `json:"right"`
	Left  uint32      `json:"left"`
	Epoch uint64      `json:"epoch"` // the left epoch for which the merge is valid
	From  op.Position `json:"from"`  // end of the left range
	Index uint64      `json:"index"` // log index of the last change of the left range
	At    uint64      `json:"at"`    // the right epoch, read before checkPlanned
}

// mergeResponse describes the right partition. It is JSON.
type mergeAnswer struct {
	Members []string `json:"members,omitempty"` // its members at the freeze
	Epoch   uint64   `json:"epoch"`
}

type mergeAct string

const (
	actLook     mergeAct = "look"     // the right leader returns its epoch
	actPrepare  mergeAct = "prepare"  // a member checkpoints its store
	actFreeze   mergeAct = "freeze"   // the right leader freezes and returns its members
	actConfirm  mergeAct = "confirm"  // a member makes the freeze durable
	actUnfreeze mergeAct = "unfreeze" // the right leader unfreezes
)

// callRight sends a merge request to the right partition's leader, and retries until ctx is done.
func (n *Node) askRight(ctx context.Context, act mergeAct, about *mergeCall) (said mergeAnswer, err error) {
	for {
		if node := n.router.KnownLeader(about.Right); node != "" {
			if said, err = n.askMember(ctx, node, act, about); err == nil {
				return said, nil
			}
		}
		if !clock.Pause(ctx, 10*time.Millisecond) {
			return said, errors.Join(fmt.Errorf("%w: the leader of partition %d", partition.ErrNotLeader, about.Right), err)
		}
	}
}

func (n *Node) askMember(ctx context.Context, node string, act mergeAct, about *mergeCall) (said mergeAnswer, err error) {
	call := *about
	call.Act = act
	body, err := json.Marshal(&call)
	if err != nil {
		return said, err
	}
	answer, err := n.sendMerge(ctx, node, body)
	if err != nil {
		return said, err
	}
	return said, json.Unmarshal(answer, &said)
}

func (n *Node) sendMerge(ctx context.Context, node string, body []byte) ([]byte, error) {
	if node == n.identity.Node() {
		return n.handleMerge(ctx, body)
	}
	return n.hub.Call(ctx, node, rpc.MergeStep, body)
}

// handleMerge runs one step of a merge for the left partition's leader.
func (n *Node) handleMerge(ctx context.Context, body []byte) ([]byte, error) {
	var c mergeCall
	if err := json.Unmarshal(body, &c); err != nil {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	r := n.Replica(c.Right)
	if r == nil {
		return nil, rpc.Refuse(partition.ErrNotLeader)
	}
	var said mergeAnswer
	var err error
	switch c.Act {
	case actLook:
		if !r.Leads() {
			err = rpc.Refuse(partition.ErrNotLeader)
		}
	case actPrepare:
		err = n.store.Checkpoint(nil)
	case actFreeze:
		if said.Members, err = r.Freeze(ctx, &op.Freeze{By: c.Left, Left: c.Epoch, From: c.From, Epoch: c.At}); err == nil {
			r.Nudge() // Followers learn of the commit at once.
		}
	case actUnfreeze:
		err = r.Unfreeze(ctx, c.Left, c.Epoch)
	case actConfirm:
		err = n.confirm(ctx, r, &c)
	default:
		err = rpc.ErrBadRequest
	}
	if err != nil {
		return nil, err
	}
	said.Epoch = r.Machine().State().Epoch
	return json.Marshal(&said)
}

// confirmFreeze waits until the local right replica is frozen for this attempt, and checkpoints the
// store, so that any replay of the left log finds it frozen.
//
// It also waits until the local left replica has applied its last range change. That replica is
// then never more than one merge behind, and a snapshot of the left partition names that merge.
func (n *Node) confirm(ctx context.Context, r *partition.Replica, c *mergeCall) error {
	for {
		left := n.Replica(c.Left)
		frozen := r.Machine().FrozenFor()
		if frozen.By == c.Left && frozen.Epoch == c.Epoch && left != nil && left.Machine().Filled() && left.Machine().Applied() >= c.Index {
			return n.store.Checkpoint(nil)
		}
		if !clock.Pause(ctx, time.Millisecond) || n.ctx.Err() != nil {
			return fmt.Errorf("%w: partition %d is frozen for %+v", partition.ErrNotLeader, c.Right, frozen)
		}
	}
}

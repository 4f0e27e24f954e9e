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

// mergeCall is what the leader of the left one asks for a merge, and what for.
type mergeCall struct {
	Act   mergeAct    `json:"act"`
	Right uint32      `json:"right"`
	Left  uint32      `json:"left"`
	Epoch uint64      `json:"epoch"` // of the left one, at which it may take over the right one
	From  op.Position `json:"from"`  // where the left one ends
	Index uint64      `json:"index"` // at which the left one's range has last changed
	At    uint64      `json:"at"`    // the epoch of the right one, as it was before the state was asked whether the merge is wanted
}

// mergeAnswer is what is said about the right one.
type mergeAnswer struct {
	Members []string `json:"members,omitempty"` // of its group, when it was frozen
	Epoch   uint64   `json:"epoch"`
}

type mergeAct string

const (
	actLook     mergeAct = "look"     // who leads the right one tells its epoch
	actPrepare  mergeAct = "prepare"  // a member makes its store durable
	actFreeze   mergeAct = "freeze"   // who leads the right one has it frozen, and tells its members
	actConfirm  mergeAct = "confirm"  // a member tells that its store has the right one frozen for good
	actUnfreeze mergeAct = "unfreeze" // who leads the right one has it go on
)

// askRight asks the leader of the right one, of which this node has a replica.
func (n *Node) askRight(ctx context.Context, act mergeAct, about *mergeCall) (said mergeAnswer, err error) {
	for {
		if node := n.router.known(about.Right); node != "" {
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

// sendMerge makes a call for a merge, to this node too.
func (n *Node) sendMerge(ctx context.Context, node string, body []byte) ([]byte, error) {
	if node == n.identity.Node() {
		return n.handleMerge(ctx, body)
	}
	return n.hub.Call(ctx, node, rpc.MergeStep, body)
}

// handleMerge does what the leader of a left one asks.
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
			r.Nudge() // tells the others at once that it is committed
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

// confirm waits until this node's replica of the right one is frozen for just this merge, and makes that durable: from then on, whatever
// happens, the left one's log finds it so here. It waits for the left one's last change of its range too, so that a replica of it is
// never behind by more than one merge, and a snapshot of it names that.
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

package controller

import (
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

var (
	// Late copy: it runs once, and names the leader's term.
	transferRPC = rpc.NewJSONMethod[transferRequest, rpc.Empty](rpc.TransferLeader).Once()
	// Late copy: it is a hint that postpones the balancing of leaders by balancingPause. Elections and handovers
	// go on.
	pauseRPC = rpc.NewMethod[rpc.Empty, rpc.Empty](rpc.PauseBalancing)
	// Late copy: it is a hint to poll a node and to plan from its current report.
	configAppliedRPC = rpc.NewMethod[configAppliedRequest, rpc.Empty](rpc.ConfigApplied)
	// Late copy: it only makes the current state durable.
	checkpointRPC = rpc.NewMethod[rpc.Empty, rpc.Empty](rpc.Checkpoint)
	// Late copy: a freeze names the right epoch, which the end of the attempt raises. An unfreeze names a left
	// epoch that is fenced, so it ends no later freeze. It can raise the right epoch, which at worst makes a split
	// or merge in flight start again. The other phases only read or checkpoint.
	mergeRPC = rpc.NewJSONMethod[mergeRequest, mergeResponse](rpc.MergePhase)
)

// transferRequest asks the leader of a partition to transfer its leadership. It is JSON.
type transferRequest struct {
	Range uint32 `json:"range"`
	To    string `json:"to"`
	// Term is the term in which the caller has seen the node lead.
	Term uint64 `json:"term,omitempty"`
}

// configAppliedRequest names the node that has changed the members of a group.
type configAppliedRequest = rpc.Raw

// mergeRequest asks a node for one phase of a merge. It is JSON.
type mergeRequest struct {
	Act   mergeAction `json:"act"`
	Right uint32      `json:"right"`
	Left  uint32      `json:"left"`
	Epoch uint64      `json:"epoch"` // the left epoch for which the merge is valid
	From  op.Position `json:"from"`  // end of the left range
	Index uint64      `json:"index"` // log index of the last change of the left range
	At    uint64      `json:"at"`    // the right epoch, read before checkPlanned
}

// mergeResponse describes the right partition. It is JSON.
type mergeResponse struct {
	Members []string `json:"members,omitempty"` // its members at the freeze
	Epoch   uint64   `json:"epoch"`
}

type mergeAction string

const (
	actEpoch    mergeAction = "look"     // the right leader returns its epoch
	actPrepare  mergeAction = "prepare"  // a member checkpoints its store
	actFreeze   mergeAction = "freeze"   // the right leader freezes and returns its members
	actConfirm  mergeAction = "confirm"  // a member makes the freeze durable
	actUnfreeze mergeAction = "unfreeze" // the right leader unfreezes
)

package controller

import (
	"fmt"
	"testing"

	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

// The expected bytes come from the encoders of the released build.
func TestWireFormat(t *testing.T) {
	rpctest.GoldenJSON(t, transferRequest{7, "b", 0}, `{"range":7,"to":"b"}`)
	rpctest.GoldenJSON(t, transferRequest{7, "b", 3}, `{"range":7,"to":"b","term":3}`)
	rpctest.GoldenUnframed(t, configAppliedRequest("ab"), "6162")
	rpctest.GoldenJSON(t, mergeRequest{actFreeze, 2, 1, 3, op.Position{Slot: 5, Name: []byte("k")}, 40, 6},
		`{"act":"freeze","right":2,"left":1,"epoch":3,"from":{"Slot":5,"Name":"aw=="},"index":40,"at":6}`)
	rpctest.GoldenJSON(t, mergeResponse{[]string{"a", "b"}, 6}, `{"members":["a","b"],"epoch":6}`)
	rpctest.GoldenJSON(t, mergeResponse{Epoch: 6}, `{"epoch":6}`)
	got := fmt.Sprint([]mergeAction{actEpoch, actPrepare, actFreeze, actConfirm, actUnfreeze})
	if want := "[look prepare freeze confirm unfreeze]"; got != want {
		t.Errorf("the merge actions are %s, want %s", got, want)
	}
}

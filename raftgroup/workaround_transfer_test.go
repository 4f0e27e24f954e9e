package raftgroup

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// No transfer to a voter begins while another one may have left its trigger in Raft's queue.
func TestOneTransferPerVoter(t *testing.T) {
	for result, pauses := range map[error]bool{nil: false, raft.ErrNotLeader: false, raft.ErrLeadershipTransferInProgress: false, errTest: true} {
		synctest.Test(t, func(t *testing.T) {
			var all transfers
			if first, second, other := all.begin("b"), all.begin("b"), all.begin("c"); first != nil || second == nil || other != nil {
				t.Errorf("two transfers to one voter and one to another: %v, %v, %v", first, second, other)
			}
			all.end("b", result)
			if err := all.begin("b"); (err != nil) != pauses {
				t.Errorf("after the result %v: %v", result, err)
			}
			time.Sleep(TransferPause)
			if err := all.begin("b"); pauses && err != nil {
				t.Errorf("after the pause: %v", err)
			}
		})
	}
}

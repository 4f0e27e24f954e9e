package nodestatus

import (
	"testing"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

// The expected bytes come from the encoders of the released build.
func TestWireFormat(t *testing.T) {
	rpctest.Golden(t, statusRequest{version{300, 2}}, "ac02 02")
	rpctest.Golden(t, statusResponse{
		version: version{300, 1}, full: true, changed: []placement.ReplicaReport{{Range: 7, Applied: 1, Empty: true}},
	}, "ac02 01 01 00 000000 00 01 0704000100 00")
	rpctest.GoldenUnframed(t, statusResponse{version: version{300, 1}, own: ownVerdicts{speed: diskSpeed{low: 1, high: 2, slow: true}}},
		"ac02 01 00 00 000000 00 00 00 020401")
	rpctest.GoldenUnframed(t, statusResponse{version: version{300, 1}, own: ownVerdicts{optionalVerdicts: optionalVerdicts{failure: stalled}}},
		"ac02 01 00 00 000000 00 00 00 000000 02")
	rpctest.GoldenUnframed(t, statusResponse{version: version{300, 1}, own: ownVerdicts{optionalVerdicts: optionalVerdicts{timeVerdicts: timeVerdicts{quorumRoundTrip: 3}}}},
		"ac02 01 00 00 000000 00 00 00 000000 00 06")
	rpctest.Golden(t, statusResponse{
		version: version{300, 5}, since: 2, stats: nodeStats{1000, 2000, 40}, removed: []uint32{9},
		changed: []placement.ReplicaReport{{
			Range: 7, Leads: true, Term: 3, Applied: 500,
			Members:  []placement.Member{{ID: "a", Voter: true, CaughtUp: true, Live: true}, {ID: "b", Live: true}},
			Measured: time.Minute, Bytes: 1 << 20, OpsPerSec: 40, WritesPerSec: 10,
			HalfLoad: op.Position{Slot: 5, Name: []byte("k")}, HalfSize: op.Position{Slot: 600},
		}},
	}, "ac02 05 00 02 e807d00f28 0201610162 01 070303f403 02070c e0d403808040280a 05016b d80400 0109")
}

// A node of the last release ignores these bits.
func TestWireFormatOfStuckGroups(t *testing.T) {
	rpctest.Golden(t, statusResponse{version: version{300, 1}, changed: []placement.ReplicaReport{{Range: 7, Leads: true, Stuck: true}}},
		"ac02 01 00 00 000000 00 01 0709000000 00")
	rpctest.Golden(t, summaryResponse{changed: []Group{{ID: 7, Leader: "a", Stuck: true, Voters: []Voter{{Node: "a", DiskFull: true}}}}},
		"00 00 00 00 010161 01 0700000000 01 000900")
}

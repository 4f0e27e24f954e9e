package replicas

import (
	"testing"

	"kahuna/internal/net/rpc/rpctest"
)

// The expected bytes come from the encoders of the released build.
func TestWireFormat(t *testing.T) {
	rpctest.Golden(t, partitionRequest(300), "ac02")
	rpctest.GoldenJSON(t, membersResponse{"a", "b"}, `["a","b"]`)
}

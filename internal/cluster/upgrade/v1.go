package upgrade

import (
	"errors"
	"strings"

	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// buildV1 describes the only release of cluster version 1, which cannot describe itself.
var buildV1 = Build{Name: "94260ee", MaxVersion: op.V1}

// refusalV1 is the text with which that release refuses an unknown RPC method.
const refusalV1 = "this node does not know such calls"

// refusedByV1 reports whether a call failed because the node runs that release.
func refusedByV1(err error) bool {
	return errors.Is(err, raftgroup.ErrUnreachable) && strings.HasSuffix(err.Error(), refusalV1)
}

package daemon

import (
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/transport"
	"kahuna/internal/state/fsm"
)

// A forwarded request and its response each fit into a frame, with a megabyte for their headers.
const _ = uint64(transport.DefaultFrameBytesMax - max(router.EntryBytesMax, fsm.ResultBytesMax, fsm.ChangesBytesMax) - 1<<20)

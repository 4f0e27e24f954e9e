package watch

import (
	"time"

	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

var (
	updateMethod = longpoll.NewMethod[updateRequest, rpc.Empty](rpc.WatchUpdate)
	// pollMethod returns the IDs of the prefixes that have changed.
	pollMethod = longpoll.NewMethod[pollRequest, []uint64](rpc.WatchPoll)
)

// updateRequest adds prefixes to a session, which it opens if first is set.
type updateRequest struct {
	session  longpoll.ID
	first    bool
	prefixes []watchedPrefix
}

type watchedPrefix struct {
	id     uint64
	space  op.Space
	prefix string
}

// pollRequest removes prefixes from a session and waits for a change of the others.
type pollRequest struct {
	session longpoll.ID
	timeout time.Duration `codec:"ms"`
	removed []uint64
}

func (m *pollRequest) Valid() bool { return m.timeout <= time.Minute }

package watch

import (
	"time"

	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

var (
	updateMethod = longpoll.NewMethod[updateRequest, rpc.Empty](rpc.WatchUpdate)
	pollMethod   = longpoll.NewMethod[pollRequest, pollResponse](rpc.WatchPoll)
)

// updateRequest adds topics to a session, which it opens if first is set.
type updateRequest struct {
	session  longpoll.ID
	first    bool
	prefixes []watchedPrefix
	// queries takes the place of prefixes from cluster version 5 on.
	queries []watchedQuery `codec:"omitempty"`
}

type watchedQuery struct {
	id    uint64
	query query
	since op.Timestamp // where the first page begins
}

type watchedPrefix struct {
	id     uint64
	space  op.Space
	prefix string
}

// pollRequest removes topics from a session and waits for a change of the others.
type pollRequest struct {
	session longpoll.ID
	timeout time.Duration `codec:"ms"`
	removed []uint64
}

func (m *pollRequest) Valid() bool { return m.timeout <= time.Minute }

type pollResponse struct {
	// changed holds the IDs of the watched prefixes that have changed.
	changed []uint64
	// notifications are for the watched queries.
	notifications []notification `codec:"omitempty"`
}

// notification tells a topic of changes.
type notification struct {
	id uint64
	// at is the timestamp of the latest change.
	at op.Timestamp
	// missed reports that there may be further changes, at unknown timestamps.
	missed bool
	// page, if it is not nil, holds all changes of the query in (since, page.TS].
	since op.Timestamp
	page  *op.Result
}

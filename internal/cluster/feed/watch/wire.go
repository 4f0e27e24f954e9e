package watch

import (
	"time"

	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

var (
	// Late copy: it runs once, and names a session that its client has ended. A first update can end the current
	// session, and the next one then makes all topics read again.
	updateMethod = longpoll.NewMethod[updateRequest, rpc.Empty](rpc.WatchUpdate).Once()
	// Late copy: it runs once, so it takes notifications only from a session that its client has ended.
	pollMethod = longpoll.NewMethod[pollRequest, pollResponse](rpc.WatchPoll).Once()
)

// updateRequest adds topics to a session, which it opens if first is set.
type updateRequest struct {
	session longpoll.ID
	first   bool
	// reserved is 0. Release 1.10.0 sends and expects it, so removing it would take a second encoding.
	reserved uint64
	queries  []watchedQuery `codec:"omitempty"`
}

func (m *updateRequest) Valid() bool { return m.reserved == 0 }

type watchedQuery struct {
	id    uint64
	query query
	since op.Timestamp // where the first page begins
}

// pollRequest removes topics from a session and waits for a change of the others.
type pollRequest struct {
	session longpoll.ID
	timeout time.Duration `codec:"ms"`
	removed []uint64
}

func (m *pollRequest) Valid() bool { return m.timeout <= time.Minute }

type pollResponse struct {
	reserved      uint64         // as in updateRequest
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

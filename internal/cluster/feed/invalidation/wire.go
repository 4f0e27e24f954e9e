package invalidation

import (
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
)

// Late copy: it runs once, so it takes keys only from a session that its client has ended. A first poll can
// end the current session, and the listener then gets Lost.
var pollMethod = longpoll.NewMethod[pollRequest, pollResponse](rpc.InvalidationPoll).Once()

// pollRequest waits for changed keys. It opens the session if first is set.
type pollRequest struct {
	session longpoll.ID
	first   bool
	sentAt  time.Duration `codec:"uint"` // On the client's monotonic clock.
	timeout time.Duration `codec:"ms"`
}

func (m *pollRequest) Valid() bool { return m.timeout <= time.Minute }

type pollResponse struct {
	overflow bool // Keys were dropped.
	flushed  bool // The overflow is due to a flush. Other nodes are not sent this field.
	keys     []string
	// proved reports that proofs lists all partitions that the node leads, which may be none.
	proved bool
	// requestedAt is the sentAt of the request that started the proofs.
	requestedAt time.Duration
	proofs      []partition.LeadershipProof
}

func init() { codec.Register(visitPollResponse) }

func visitPollResponse(w *codec.Wire, m *pollResponse) {
	w.Bool(&m.overflow)
	codec.List(w, &m.keys, func(key *string) {
		w.Text(key)
		codec.Uint(w, new(uint64)) // It is unused.
	})
	w.Bool(&m.proved)
	if m.proved {
		codec.Uint(w, &m.requestedAt)
		w.Value(&m.proofs)
	}
}

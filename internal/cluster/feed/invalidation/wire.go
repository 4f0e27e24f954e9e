package invalidation

import (
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

var pollMethod = longpoll.NewMethod[pollRequest, pollResponse](rpc.InvalidationPoll)

// pollRequest waits for changed keys. It opens the session if first is set.
type pollRequest struct {
	session longpoll.ID
	first   bool
	sentAt  time.Duration // On the client's monotonic clock.
	timeout time.Duration
}

func (m *pollRequest) Append(b []byte) []byte {
	b = codec.AppendUint(codec.AppendBool(m.session.Append(b), m.first), uint64(m.sentAt))
	return longpoll.AppendTimeout(b, m.timeout)
}

func (m *pollRequest) Decode(d *codec.Decoder) {
	*m = pollRequest{longpoll.DecodeID(d), d.Bool(), time.Duration(d.Uint()), longpoll.DecodeTimeout(d, time.Minute)}
}

type pollResponse struct {
	overflow bool // Keys were dropped.
	keys     []string
	// proved reports that proofs lists all partitions that the node leads, which may be none.
	proved bool
	// requestedAt is the sentAt of the request that started the proofs.
	requestedAt time.Duration
	proofs      []partition.LeadershipProof
}

func (m *pollResponse) Append(b []byte) []byte {
	b = codec.AppendUint(codec.AppendBool(b, m.overflow), uint64(len(m.keys)))
	for _, key := range m.keys {
		b = append(codec.AppendBytes(b, key), 0) // An unused uvarint follows each key.
	}
	if b = codec.AppendBool(b, m.proved); !m.proved {
		return b
	}
	b = codec.AppendUint(b, uint64(m.requestedAt), uint64(len(m.proofs)))
	for _, p := range m.proofs {
		b = op.AppendPosition(op.AppendPosition(codec.AppendUint(b, uint64(p.Partition), p.Term), p.From), p.To)
	}
	return b
}

func (m *pollResponse) Decode(d *codec.Decoder) {
	m.overflow = d.Bool()
	for range d.List() {
		m.keys = append(m.keys, d.Text())
		d.Uint()
	}
	if m.proved = d.Bool(); !m.proved {
		return
	}
	m.requestedAt = time.Duration(d.Uint())
	for range d.List() {
		m.proofs = append(m.proofs, partition.LeadershipProof{Partition: d.Uint32(), Term: d.Uint(), From: op.ReadPosition(d), To: op.ReadPosition(d)})
	}
}

package popwait

import (
	"kahuna/internal/base/codec"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

var (
	// admitMethod returns one byte for each key, which is 1 if the key has waiters.
	admitMethod    = rpc.NewMethod[admitRequest, rpc.Raw](rpc.PopAdmit)
	registerMethod = rpc.NewMethod[position, rpc.Empty](rpc.PopRegister)
	// offerMethod returns the node's next ticket, or 0 if it has no more waiters.
	offerMethod = rpc.NewMethod[position, rpc.Uint](rpc.PopOffer)
	// resyncMethod carries the ID of the calling node.
	resyncMethod = rpc.NewMethod[rpc.Raw, rpc.Empty](rpc.PopResync)
)

type admitRequest struct {
	typ  mvcc.Type
	keys []string
}

func (m *admitRequest) Append(b []byte) []byte {
	b = codec.AppendUint(append(b, byte(m.typ)), uint64(len(m.keys)))
	for _, key := range m.keys {
		b = codec.AppendBytes(b, key)
	}
	return b
}

func (m *admitRequest) Decode(d *codec.Decoder) {
	m.typ = mvcc.Type(d.Byte())
	for range d.List() {
		m.keys = append(m.keys, d.Text())
	}
}

// position is the ticket of a node's first waiter in a queue. That waiter may have left since, so
// the ticket is a lower bound.
type position struct {
	id     queueID
	node   string
	ticket op.Timestamp
}

func (m *position) Append(b []byte) []byte {
	b = codec.AppendBytes(codec.AppendBytes(append(b, byte(m.id.typ)), m.id.key), m.node)
	return codec.AppendUint(b, uint64(m.ticket))
}

func (m *position) Decode(d *codec.Decoder) {
	m.id.typ, m.id.key, m.node, m.ticket = mvcc.Type(d.Byte()), d.Text(), d.Text(), op.Timestamp(d.Uint())
}

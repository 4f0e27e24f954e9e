package pubsub

import (
	"fmt"

	"kahuna/internal/base/codec"
	"kahuna/internal/net/rpc"
)

// appendMessage appends the wire form of a message: the shard flag, the channel and the payload.
func appendMessage(dst []byte, m *Message) []byte {
	return codec.AppendBytes(codec.AppendBytes(codec.AppendBool(dst, m.Shard), m.Channel), m.Payload)
}

// decodeMessages calls fn for each message in body, up to the first malformed one.
func decodeMessages(body []byte, fn func(Message)) error {
	for d := codec.NewDecoder(body); d.More(); {
		m := Message{Shard: d.Bool(), Channel: d.Bytes(), Payload: d.Bytes()}
		if d.Bad() {
			return fmt.Errorf("cannot decode published messages: %w", codec.ErrMalformed)
		}
		fn(m)
	}
	return nil
}

// deliverEncoded delivers a sequence of encoded messages to this node's subscribers.
func (h *Hub) deliverEncoded(body []byte) error {
	return decodeMessages(body, func(m Message) { h.Local(m) })
}

var (
	batchRPC     = rpc.NewMethod[batch, rpc.Empty](rpc.PublishBatch)
	publishRPC   = rpc.NewMethod[publishRequest, rpc.Empty](rpc.Publish)
	namesRPC     = rpc.NewMethod[namesRequest, namesResponse](rpc.PubSubNames)
	membersRPC   = rpc.NewMethod[membersRequest, membersResponse](rpc.PubSubMembers)
	receiversRPC = rpc.NewMethod[publishRequest, membersResponse](rpc.PubSubReceivers)
)

// batch is the unit in which a Relay sends messages to one node.
type batch struct {
	stream   uint64
	number   uint64 // increases within the stream, from 1
	lost     Loss   // the messages that were dropped before this batch
	messages publishRequest
}

func (m *batch) Append(b []byte) []byte {
	b = codec.AppendBool(codec.AppendUint(b, m.stream, m.number), m.lost.any)
	return m.messages.Append(codec.AppendBytes(b, m.lost.prefix))
}

func (m *batch) Decode(d *codec.Decoder) {
	m.stream, m.number, m.lost.any, m.lost.prefix = d.Uint(), d.Uint(), d.Bool(), d.Bytes()
	m.messages.Decode(d)
}

// publishRequest is a sequence of messages in the form of appendMessage.
type publishRequest []byte

func (m *publishRequest) Append(b []byte) []byte { return append(b, *m...) }

func (m *publishRequest) Decode(d *codec.Decoder) {
	if *m = d.Take(len(d.Rest())); decodeMessages(*m, func(Message) {}) != nil {
		d.Fail()
	}
}

// namesRequest asks for one page of the sorted names that have subscribers.
type namesRequest struct {
	kind  Kind
	all   bool   // ignore match
	match []byte // a glob
	from  string // the smallest name to return
}

func (m *namesRequest) Append(b []byte) []byte {
	b = codec.AppendBool(codec.AppendUint(b, uint64(m.kind)), m.all)
	return codec.AppendBytes(codec.AppendBytes(b, m.match), m.from)
}

func (m *namesRequest) Decode(d *codec.Decoder) {
	m.kind, m.all, m.match, m.from = decodeKind(d), d.Bool(), d.Bytes(), d.Text()
}

func decodeKind(d *codec.Decoder) Kind { return Kind(d.UintMax(uint64(kinds - 1))) }

type namesResponse struct {
	names []string
	next  string // the first name of the next page; empty on the last page
}

func (m *namesResponse) Append(b []byte) []byte {
	return codec.AppendBytes(appendNames(b, m.names), m.next)
}

func (m *namesResponse) Decode(d *codec.Decoder) {
	for range d.List() {
		m.names = append(m.names, d.Text())
	}
	m.next = d.Text()
}

func appendNames[T string | []byte](b []byte, names []T) []byte {
	b = codec.AppendUint(b, uint64(len(names)))
	for _, name := range names {
		b = codec.AppendBytes(b, name)
	}
	return b
}

// membersRequest asks for the number of subscribers of each name.
type membersRequest struct {
	kind  Kind
	names [][]byte
}

func (m *membersRequest) Append(b []byte) []byte {
	return appendNames(codec.AppendUint(b, uint64(m.kind)), m.names)
}

func (m *membersRequest) Decode(d *codec.Decoder) {
	m.kind = decodeKind(d)
	for range d.List() {
		m.names = append(m.names, d.Bytes())
	}
}

// membersResponse has one count for each name or message of the request.
type membersResponse []int

func (m *membersResponse) Append(b []byte) []byte {
	b = codec.AppendUint(b, uint64(len(*m)))
	for _, n := range *m {
		b = codec.AppendUint(b, uint64(n))
	}
	return b
}

func (m *membersResponse) Decode(d *codec.Decoder) {
	for range d.List() {
		*m = append(*m, int(d.Uint32()))
	}
}

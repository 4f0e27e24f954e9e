package pubsub

import (
	"fmt"
	"math"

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
	namesRPC     = rpc.NewMethod[namesRequest, namesResponse](rpc.PubSubNames)
	membersRPC   = rpc.NewMethod[membersRequest, membersResponse](rpc.PubSubMembers)
	receiversRPC = rpc.NewMethod[publishRequest, membersResponse](rpc.PubSubReceivers)
)

func init() {
	codec.Register(visitPublishRequest)
	codec.Register(visitMembersResponse)
}

// batch is the unit in which a Relay sends messages to one node.
type batch struct {
	stream   uint64
	number   uint64 // increases within the stream, from 1
	lost     Loss   // the messages that were dropped before this batch
	messages publishRequest
}

// publishRequest is a sequence of messages in the form of appendMessage.
type publishRequest []byte

func visitPublishRequest(w *codec.Wire, m *publishRequest) {
	w.Rest((*[]byte)(m))
	if w.Decoding {
		w.Require(decodeMessages(*m, func(Message) {}) == nil)
	}
}

// namesRequest asks for one page of the sorted names that have subscribers.
type namesRequest struct {
	kind  Kind
	all   bool   // ignore match
	match []byte // a glob
	from  string // the smallest name to return
}

func (m *namesRequest) Valid() bool { return m.kind < kinds }

type namesResponse struct {
	names []string
	next  string // the first name of the next page; empty on the last page
}

// membersRequest asks for the number of subscribers of each name.
type membersRequest struct {
	kind  Kind
	names [][]byte
}

func (m *membersRequest) Valid() bool { return m.kind < kinds }

// membersResponse has one count for each name or message of the request.
type membersResponse []int

func visitMembersResponse(w *codec.Wire, m *membersResponse) {
	codec.List(w, m, func(n *int) { codec.UintMax(w, n, math.MaxUint32) })
}

package pubsub

import (
	"fmt"
	"math"

	"kahuna/internal/base/codec"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// The wire form of a message is one of these tags, the channel and the payload.
const (
	tagChannel    = iota
	tagShard      // a message on a shard channel
	tagNewOrigin  // a keyspace event, whose origin follows the tag
	tagSameOrigin // a keyspace event with the origin of the previous event
)

// appendMessage appends the wire form of a message. previous is the origin of the last event in dst, or nil.
func appendMessage(dst []byte, m *Message, previous *op.Origin) []byte {
	switch o := m.Origin; {
	case m.Shard:
		dst = append(dst, tagShard)
	case o == nil:
		dst = append(dst, tagChannel)
	case o == previous:
		dst = append(dst, tagSameOrigin)
	default:
		dst = append(dst, tagNewOrigin)
		dst = codec.AppendBytes(codec.AppendBytes(dst, o.From), o.To)
		dst = codec.AppendUint(dst, o.Epoch, o.Term)
	}
	return codec.AppendBytes(codec.AppendBytes(dst, m.Channel), m.Payload)
}

// decodeMessages calls fn for each message in body, up to the first malformed one.
func decodeMessages(body []byte, fn func(Message)) error {
	var origin *op.Origin
	for d := codec.NewDecoder(body); d.More(); {
		tag := d.Byte()
		if tag == tagNewOrigin {
			origin = &op.Origin{From: d.Text(), To: d.Text(), Epoch: d.Uint(), Term: d.Uint()}
		}
		m := Message{Shard: tag == tagShard, Channel: d.Bytes(), Payload: d.Bytes()}
		if tag >= tagNewOrigin {
			m.Origin = origin
		}
		if d.Bad() || tag > tagSameOrigin || tag >= tagNewOrigin && (origin == nil || origin.From >= origin.To) {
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
	// Late copy: it has a number within its stream, and the node ignores it after a higher one. A restart loses
	// those numbers, so it also runs once.
	batchRPC = rpc.NewMethod[batch, rpc.Empty](rpc.PublishBatch).Once()
	// Late copy: it only reads.
	namesRPC = rpc.NewMethod[namesRequest, namesResponse](rpc.PubSubNames)
	// Late copy: it only reads.
	membersRPC = rpc.NewMethod[membersRequest, membersResponse](rpc.PubSubMembers)
	// Late copy: it only reads.
	receiversRPC = rpc.NewMethod[publishRequest, membersResponse](rpc.PubSubReceivers)

	// Late copy: it only reads.
	undeliveredRPC = rpc.NewMethod[op.Origin, undeliveredResponse](rpc.UndeliveredEvents)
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

// undeliveredResponse says whether a node has undelivered events of an origin that precedes the request's.
type undeliveredResponse struct{ any bool }

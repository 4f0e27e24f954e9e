package pubsub

import (
	"fmt"

	"kahuna/internal/base/codec"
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

// Receive delivers the messages that another node's Relay has sent.
func (h *Hub) Receive(body []byte) error {
	return decodeMessages(body, func(m Message) { h.Local(m) })
}

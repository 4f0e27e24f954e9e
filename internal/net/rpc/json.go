package rpc

import (
	"encoding/json"

	"kahuna/internal/base/codec"
)

// AppendJSON implements Message.Append for a message that is encoded as JSON. It panics if the
// type of v cannot be marshaled.
func AppendJSON(b []byte, v any) []byte {
	body, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return append(b, body...)
}

// DecodeJSON implements Message.Decode for a message that is encoded as JSON.
func DecodeJSON(d *codec.Decoder, v any) {
	if json.Unmarshal(d.Take(len(d.Rest())), v) != nil {
		d.Fail()
	}
}

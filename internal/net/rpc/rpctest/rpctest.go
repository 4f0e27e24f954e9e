// Package rpctest checks the wire format of RPC messages.
package rpctest

import (
	"encoding/hex"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"kahuna/internal/base/codec"
	"kahuna/internal/net/rpc"
)

// Golden checks that m encodes to the given hexadecimal bytes, that they decode to m, and that no
// truncation of them decodes. Spaces in golden are ignored.
func Golden[T any, P rpc.Message[T]](t *testing.T, m T, golden string) {
	t.Helper()
	GoldenUnframed[T, P](t, m, golden)
	b := P(&m).Append(nil)
	for n := range b {
		d := codec.NewDecoder(b[:n])
		P(new(T)).Decode(d)
		if d.End() == nil {
			t.Errorf("%T decodes from %d of its %d bytes", m, n, len(b))
		}
	}
}

// GoldenJSON checks that m encodes to the given JSON, and that the JSON decodes to m.
func GoldenJSON[T any](t *testing.T, m T, golden string) {
	t.Helper()
	if b, err := json.Marshal(&m); err != nil || string(b) != golden {
		t.Errorf("%T encodes to %s, %v; want %s", m, b, err, golden)
	}
	var got T
	if err := json.Unmarshal([]byte(golden), &got); err != nil || !reflect.DeepEqual(got, m) {
		t.Errorf("%T decodes to %+v, %v; want %+v", m, got, err, m)
	}
}

// GoldenUnframed is Golden for a message whose last field has no length, so that a truncation of it
// is another valid message.
func GoldenUnframed[T any, P rpc.Message[T]](t *testing.T, m T, golden string) {
	t.Helper()
	b := P(&m).Append(nil)
	if got := hex.EncodeToString(b); got != strings.ReplaceAll(golden, " ", "") {
		t.Errorf("%T encodes to %s, want %s", m, got, golden)
	}
	var got T
	d := codec.NewDecoder(b)
	P(&got).Decode(d)
	if err := d.End(); err != nil || !reflect.DeepEqual(got, m) {
		t.Errorf("%T decodes to %+v, %v; want %+v", m, got, err, m)
	}
}

// Package rpctest checks the wire format of RPC messages.
package rpctest

import (
	"encoding/hex"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"kahuna/internal/base/codec"
)

// Golden checks that m encodes to the given hexadecimal bytes, that they decode to m, and that no
// truncation of them decodes. Spaces in golden are ignored.
func Golden[T any](t *testing.T, m T, golden string) {
	t.Helper()
	GoldenUnframed(t, m, golden)
	b := codec.Append(nil, &m)
	for n := range b {
		if _, err := codec.Decode[T](b[:n]); err == nil {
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
func GoldenUnframed[T any](t *testing.T, m T, golden string) {
	t.Helper()
	b := codec.Append(nil, &m)
	if got := hex.EncodeToString(b); got != strings.ReplaceAll(golden, " ", "") {
		t.Errorf("%T encodes to %s, want %s", m, got, golden)
	}
	if got, err := codec.Decode[T](b); err != nil || !reflect.DeepEqual(got, m) {
		t.Errorf("%T decodes to %+v, %v; want %+v", m, got, err, m)
	}
}

// Package rpctest checks the wire format of RPC messages.
package rpctest

import (
	"encoding/hex"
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
	b := P(&m).Append(nil)
	if got := hex.EncodeToString(b); got != strings.ReplaceAll(golden, " ", "") {
		t.Errorf("%T encodes to %s, want %s", m, got, golden)
	}
	for n := range len(b) + 1 {
		var got T
		d := codec.NewDecoder(b[:n])
		P(&got).Decode(d)
		if err := d.End(); n < len(b) && err == nil {
			t.Errorf("%T decodes from %d of its %d bytes", m, n, len(b))
		} else if n == len(b) && (err != nil || !reflect.DeepEqual(got, m)) {
			t.Errorf("%T decodes to %+v, %v; want %+v", m, got, err, m)
		}
	}
}

package daemon

import (
	"encoding/binary"
	"errors"
	"testing"

	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// Status replies round-trip and malformed ones are rejected. A node without a coordinator knows no
// transaction.
func TestStatusBetweenNodes(t *testing.T) {
	for _, want := range []coord.Status{{}, {State: op.TxnPending}, {State: op.TxnCommitted, At: 1 << 40}, {State: op.TxnAborted}} {
		answer := binary.AppendUvarint([]byte{byte(want.State)}, uint64(want.At))
		if got, err := parseStatus(answer, nil); got != want || err != nil {
			t.Errorf("%+v, %v instead of %+v", got, err, want)
		}
	}
	for _, damaged := range [][]byte{nil, {1}, {9, 0}, {2, 0x80}, {2, 1, 1}} {
		if got, err := parseStatus(damaged, nil); err == nil {
			t.Errorf("%v is %+v", damaged, got)
		}
	}
	if _, err := parseStatus(nil, errors.New("unknown call")); err == nil {
		t.Error("an error is an answer")
	}
	k := &kahunaNode{}
	if answer, err := k.answerStatus(t.Context(), binary.AppendUvarint(nil, 7)); err != nil || string(answer) != "\x00\x00" {
		t.Errorf("%q, %v", answer, err)
	}
	if _, err := k.answerStatus(t.Context(), []byte{0x80}); err == nil {
		t.Error("a damaged question is answered")
	}
}

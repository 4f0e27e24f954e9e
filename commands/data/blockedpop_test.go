package data

import (
	"encoding/binary"
	"math"
	"reflect"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// The reply of a pop that ran at the leader is decoded to what was popped.
func TestDecodePopReply(t *testing.T) {
	none, key := op.DB(3).Qualify([]byte("none")), op.DB(3).Qualify([]byte("k"))
	a, b := []byte("a"), []byte("b")
	score := func(f float64) []byte { return binary.BigEndian.AppendUint64(nil, math.Float64bits(f)) }
	for _, test := range []struct {
		name     string
		typ      op.Type
		write    func(*popCommand, *resp.Writer, popped)
		elements [][]byte
	}{
		{"BLPOP", op.TypeList, (*popCommand).writePop, [][]byte{{}}},
		{"BLPOP of nothing", op.TypeList, (*popCommand).writePop, nil},
		{"BLMPOP", op.TypeList, (*popCommand).writeMultiPop, [][]byte{b, a}},
		{"BLMOVE", op.TypeList, (*popCommand).writeMove, [][]byte{a}},
		{"BZPOPMIN", op.TypeSortedSet, (*popCommand).writePop, [][]byte{a, score(0.1)}},
		{"BZMPOP", op.TypeSortedSet, (*popCommand).writeMultiPop, [][]byte{a, score(math.Inf(-1)), b, score(1e-300)}},
	} {
		c := &popCommand{typ: test.typ, keys: [][]byte{none, key}}
		if test.name == "BLMOVE" {
			c.keys, c.to = c.keys[1:], none
		}
		c.write = func(w *resp.Writer, got popped) { test.write(c, w, got) }
		var w resp.Writer
		c.reply(&w, popped{key, test.elements})
		p := &blockedPop{popCommand: c}
		got, err := p.decodeReply(w.Bytes(), op.DatabaseOf(key))
		if err != nil || !reflect.DeepEqual(got.elements, test.elements) || got.elements != nil && string(got.key) != string(key) {
			t.Errorf("%s: decoded %q, %v; want %q", test.name, got, err, test.elements)
		}
	}
}

package op

import (
	"bytes"
	"reflect"
	"testing"
)

// extendedGet is a Get that has gained two optional fields.
type extendedGet struct {
	Get
	Limit uint64 `codec:"-" since:"3"`
	Label []byte `codec:"-" since:"3"`
}

func TestOptionalFields(t *testing.T) {
	get := Get{Key: []byte("k")}
	plain := Append(nil, &get)
	head := append([]byte{kindExtended}, plain...)
	extended := append(bytes.Clone(head), 1, 7, 0)
	if _, _, err := Decode(extended); err == nil {
		t.Error("an operation without optional fields accepts one")
	}

	row := &table[get.Kind()]
	defer func(was Info) { *row = was }(*row)
	*row = Info{}
	register[extendedGet](Info{})
	if o := (&extendedGet{Get: get}); !bytes.Equal(Append(nil, o), plain) || MinVersion(o) != V1 {
		t.Error("fields that are not set change the encoding or the version")
	}
	if got := Append(nil, &extendedGet{Get: get, Limit: 7}); !bytes.Equal(got, extended) {
		t.Errorf("encoded as %x, want %x", got, extended)
	}
	for _, o := range []*extendedGet{{get, 7, nil}, {get, 0, []byte("x")}, {get, 1 << 40, []byte("x")}} {
		want := &Multi{Ops: []Op{o, &extendedGet{Get: get}}}
		got, rest, err := Decode(Append(nil, want))
		if err != nil || len(rest) > 0 || !reflect.DeepEqual(got, Op(want)) || MinVersion(want) != V3 {
			t.Errorf("%+v: decoded %+v, %v at version %s", o, got, err, MinVersion(want))
		}
	}
	for name, tail := range map[string][]byte{"no field": {0}, "unknown tag": {3, 1, 0}, "repeated": {1, 1, 1, 1, 0}, "no end": {1, 1}} {
		if _, _, err := Decode(append(bytes.Clone(head), tail...)); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

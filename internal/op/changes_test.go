package op

import (
	"fmt"
	"reflect"
	"testing"
)

func TestChangeMetaEncoding(t *testing.T) {
	meta := &ChangeMeta{Event: ChangeLease, Previous: PreviousValue{Type: TypeHash, Value: []byte("p")}}
	want := Result{Items: []Item{{Key: []byte("k"), Rev: 7, Deleted: true, Meta: meta}, {Key: []byte("l")}}}
	encoded := AppendResult(nil, &want)
	got, _, err := DecodeResult(encoded)
	if err != nil || !reflect.DeepEqual(got.Items[0].Meta, meta) || !got.Items[0].Deleted || got.Items[1].Meta != nil {
		t.Errorf("decoded %+v: %v", got, err)
	}
	const pinned = "0000000000000000000002016b000700000500040000020170016c000000000000000000000000"
	if text := fmt.Sprintf("%x", encoded); text != pinned {
		t.Errorf("encoded as %s, want %s", text, pinned)
	}
}

func TestOptionsOfChangesNeedVersion4(t *testing.T) {
	for _, o := range []*Changes{{Exact: true}, {KeysOnly: true}, {Meta: true}} {
		if v := MinVersion(o); v != V4 {
			t.Errorf("%+v needs version %s", o, v)
		}
	}
}

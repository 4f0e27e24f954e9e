package op

import (
	"bytes"
	"reflect"
	"strconv"

	"kahuna/internal/base/codec"
)

// A released operation can gain optional fields. While they all have their zero values, its encoding
// is unchanged. Otherwise the encoding begins with kindExtended, and ends with a tag and a value for
// each field that is set, and then endOfOptions.
const (
	kindExtended      = 255
	endOfOptions byte = 0
)

// option is an optional field. Its struct tag, such as `codec:"-" since:"3"`, names the cluster
// version that introduced it. Its tag in the encoding is its position among the optional fields,
// counted from 1. The tag alone encodes a boolean.
type option struct {
	index []int
	since ClusterVersion
}

// optionsOf returns the optional fields of an operation's type.
func optionsOf(t reflect.Type) (options []option) {
	for _, f := range reflect.VisibleFields(t) {
		if number, err := strconv.Atoi(f.Tag.Get("since")); err == nil {
			options = append(options, option{f.Index, ClusterVersion(number - V1.Number())})
		}
	}
	return options
}

// in returns the field of an operation, and whether it is set.
func (f option) in(o Op) (field reflect.Value, set bool) {
	field = reflect.ValueOf(o).Elem().FieldByIndex(f.index)
	if field.Kind() == reflect.Slice {
		return field, field.Len() > 0
	}
	return field, !field.IsZero()
}

// optionsVersion returns the cluster version that the optional fields of o require, or V1 if none is
// set.
func optionsVersion(o Op) (needs ClusterVersion) {
	for _, f := range table[o.Kind()].options {
		if _, set := f.in(o); set {
			needs = max(needs, f.since)
		}
	}
	return needs
}

// visitOptions visits the optional fields of o. Decoding fails at an unknown tag.
func visitOptions(w *codec.Wire, o Op) {
	for i, f := range table[o.Kind()].options {
		tag := byte(i + 1)
		field, set := f.in(o)
		if !set && !bytes.HasPrefix(w.In.Rest(), []byte{tag}) {
			continue
		}
		w.Byte(&tag)
		visitOption(w, field)
	}
	end := endOfOptions
	w.Byte(&end)
	w.Require(end == endOfOptions && optionsVersion(o) > V1)
}

func visitOption(w *codec.Wire, field reflect.Value) {
	switch field.Kind() {
	case reflect.Bool:
		if w.Decoding {
			field.SetBool(true)
		}
	case reflect.Pointer:
		if w.Decoding {
			field.Set(reflect.New(field.Type().Elem()))
		}
		w.Value(field.Interface())
	default:
		w.Value(field.Addr().Interface())
	}
}

package resp

import (
	"errors"
	"strconv"
)

// Value is a whole reply: the text of a string or an integer, or the items of an array.
type Value struct {
	Kind  byte
	Text  string
	Items []Value
}

// At returns the item that the indexes select in nested arrays, or the zero Value if there is none.
func (v Value) At(path ...int) Value {
	for _, i := range path {
		if i >= len(v.Items) {
			return Value{}
		}
		v = v.Items[i]
	}
	return v
}

// Field returns an entry of a map, which RESP2 sends as an array of names and values.
func (v Value) Field(name string) Value {
	for i := 0; i+1 < len(v.Items); i += 2 {
		if v.Items[i].Text == name {
			return v.Items[i+1]
		}
	}
	return Value{}
}

// ReadValue reads the next reply with all its items. It returns an error reply as an error.
func (c *Conn) ReadValue() (Value, error) {
	var r Reply
	if err := c.Read(&r); err != nil {
		return Value{}, err
	}
	v := Value{Kind: r.Kind}
	switch r.Kind {
	case Error:
		return v, errors.New(string(r.Bytes))
	case Integer:
		v.Text = strconv.FormatInt(r.Int, 10)
	case Array:
		v.Items = make([]Value, r.Int)
		for i := range v.Items {
			item, err := c.ReadValue()
			if err != nil {
				return v, err
			}
			v.Items[i] = item
		}
	default:
		v.Text = string(r.Bytes)
	}
	return v, nil
}

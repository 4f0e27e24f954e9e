package command

import (
	"reflect"

	"kahuna/internal/redis/resp"
)

// Types of the values that Write accepts.
type (
	Map   []MapEntry
	Array []any
	// Set is a set of bulk strings.
	Set []string
	// Status is a simple string.
	Status string
	// statusSet is a set of simple strings.
	statusSet []string
	// WriterFunc writes its own reply.
	WriterFunc func(w *resp.Writer)
)

// MapEntry is an entry of a Map.
type MapEntry = struct {
	Name  string
	Value any
}

// Write writes a value as one reply. A bool becomes 1 or 0, and every integer type is accepted. The value
// does not escape, so a literal costs no allocation.
func Write(w *resp.Writer, value any) {
	switch v := value.(type) {
	case nil:
		w.Null()
	case string:
		w.BulkString(v)
	case []byte:
		w.Bulk(v)
	case Status:
		w.SimpleString(string(v))
	case bool:
		WriteFlag(w, v)
	case float64:
		w.Double(v)
	case WriterFunc:
		v(w)
	case []string:
		w.Array(len(v))
		for _, text := range v {
			w.BulkString(text)
		}
	case Set:
		w.Set(len(v))
		for _, text := range v {
			w.BulkString(text)
		}
	case statusSet:
		w.Set(len(v))
		for _, text := range v {
			w.SimpleString(text)
		}
	case Array:
		w.Array(len(v))
		for _, element := range v {
			Write(w, element)
		}
	case Map:
		w.Map(len(v))
		WriteEntries(w, v)
	default:
		writeInteger(w, reflect.ValueOf(v))
	}
}

func writeInteger(w *resp.Writer, v reflect.Value) {
	switch {
	case v.CanInt():
		w.Int(v.Int())
	case v.CanUint():
		w.Uint(v.Uint())
	default:
		w.Error("ERR internal error: a reply cannot hold a value of kind " + v.Kind().String())
	}
}

// WriteEntries writes map entries without the map header.
func WriteEntries(w *resp.Writer, entries Map) {
	for _, e := range entries {
		w.BulkString(e.Name)
		Write(w, e.Value)
	}
}

// ArrayOf returns the array of the values of items. It builds one value at a time, as it is written.
func ArrayOf[T any](items []T, value func(T) any) WriterFunc {
	return func(w *resp.Writer) {
		w.Array(len(items))
		for _, item := range items {
			Write(w, value(item))
		}
	}
}

// OrNil returns value if present is true, and nil otherwise.
func OrNil(value any, present bool) any {
	if !present {
		return nil
	}
	return value
}

// Reply writes a value. See Write.
func (c *Call) Reply(value any) { Write(c.W, value) }

// ReplyUnless writes a value if err is nil, and returns err.
func (c *Call) ReplyUnless(value any, err error) error {
	if err == nil {
		c.Reply(value)
	}
	return err
}

// ReplyOKUnless writes OK if err is nil, and returns err.
func (c *Call) ReplyOKUnless(err error) error { return c.ReplyUnless(Status("OK"), err) }

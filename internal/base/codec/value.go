package codec

import (
	"fmt"
	"math"
	"reflect"
	"sync"
	"time"
	"unsafe"
)

// Value visits the value that p points to. Unless its type has a registered visitor, the encoding
// follows from the type:
//
//	bool, uint8              one byte
//	other unsigned integers  a uvarint
//	int64                    a signed varint
//	float64                  its bits as a uvarint
//	string, []byte           the length and the bytes
//	other slices             as List
//	pointer                  as Optional
//	struct                   all fields, exported or not, in the order of their declaration
//
// The struct tag `codec:"..."` changes the encoding of a field:
//
//	"-"          The field is not encoded.
//	"uint"       An int64 is a uvarint.
//	"ms"         A time.Duration is a uvarint of whole milliseconds.
//	"rest"       The last field, a slice, has no length and extends to the end.
//	"omitempty"  The last field is left out if it is zero.
//
// Value panics for any other type or tag. It decodes only into a zero value.
func (w *Wire) Value(p any) {
	v := reflect.ValueOf(p)
	visitorOf(v.Type().Elem())(w, v.UnsafePointer())
}

// VisitorOf returns Wire.Value for one type. It saves the lookup of the type in each call.
func VisitorOf[T any]() func(*Wire, *T) {
	visit := sync.OnceValue(func() visitor { return visitorOf(reflect.TypeFor[T]()) })
	return func(w *Wire, p *T) { visit()(w, unsafe.Pointer(p)) }
}

// Register sets the visitor of a type whose encoding does not follow from its declaration. It must
// be called while the type's package is initialized.
func Register[T any](visit func(*Wire, *T)) { visitors.Store(reflect.TypeFor[T](), as(visit)) }

// RegisterPair is Register for a type whose encoder and decoder share no steps.
func RegisterPair[T any](encode func(*T, []byte) []byte, decode func(*T, *Decoder)) {
	Register(func(w *Wire, p *T) {
		if w.Decoding {
			decode(p, &w.In)
		} else {
			w.Out = encode(p, w.Out)
		}
	})
}

// wires recycles the state of a call, which escapes to the heap through the visitors.
var wires = sync.Pool{New: func() any { return new(Wire) }}

// Encode calls visit with a Wire that appends to dst, and returns the output.
func Encode(dst []byte, visit func(*Wire)) []byte {
	w := wires.Get().(*Wire)
	defer w.release()
	w.Out = dst
	visit(w)
	return w.Out
}

// DecodeFront calls visit with a Wire that decodes b, and returns the unread bytes.
func DecodeFront(b []byte, visit func(*Wire)) (rest []byte, err error) {
	w := wires.Get().(*Wire)
	defer w.release()
	w.Decoding, w.In.rest = true, b
	visit(w)
	if w.In.bad {
		return nil, ErrMalformed
	}
	return w.In.rest, nil
}

func (w *Wire) release() {
	*w = Wire{}
	wires.Put(w)
}

// Append appends the encoding of the value that p points to; see Wire.Value.
func Append(dst []byte, p any) []byte { return Encode(dst, func(w *Wire) { w.Value(p) }) }

// Decode decodes all of b. The byte slices of the result alias b. If *T has a method Valid, the
// input is malformed unless that returns true.
func Decode[T any](b []byte) (v T, err error) {
	rest, err := DecodeFront(b, func(w *Wire) { w.Value(&v) })
	checked, hasCheck := any(&v).(interface{ Valid() bool })
	if err != nil || len(rest) > 0 || hasCheck && !checked.Valid() {
		return v, ErrMalformed
	}
	return v, nil
}

// Sequence is a list that has no length and extends to the end of the input.
type Sequence[T any] struct {
	Items []T `codec:"rest"`
}

// DecodeAll decodes a concatenation of values.
func DecodeAll[T any](b []byte) ([]T, error) {
	all, err := Decode[Sequence[T]](b)
	if err != nil {
		return nil, err
	}
	return all.Items, nil
}

// visitor encodes or decodes the value at an address, which must have the visitor's type. A
// reflect.Value would be slower, and could not set unexported fields.
type visitor func(*Wire, unsafe.Pointer)

// visitors holds the visitor of each reflect.Type.
var visitors sync.Map

func visitorOf(t reflect.Type) visitor {
	visit, ok := visitors.Load(t)
	if !ok {
		visit, _ = visitors.LoadOrStore(t, derive(t))
	}
	return visit.(visitor)
}

// as returns the visitor for the types that have the memory layout of T.
func as[T any](visit func(*Wire, *T)) visitor {
	return func(w *Wire, p unsafe.Pointer) { visit(w, (*T)(p)) }
}

func derive(t reflect.Type) visitor {
	switch t.Kind() {
	case reflect.Bool:
		return as((*Wire).Bool)
	case reflect.Uint8:
		return as((*Wire).Byte)
	case reflect.Uint16:
		return as(Uint[uint16])
	case reflect.Uint32:
		return as(Uint[uint32])
	case reflect.Uint64, reflect.Float64:
		return as(Uint[uint64])
	case reflect.Int64:
		return as((*Wire).Int)
	case reflect.String:
		return as((*Wire).Text)
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return as((*Wire).Bytes)
		}
		return listOf(t, true)
	case reflect.Pointer:
		return pointerTo(t.Elem())
	case reflect.Struct:
		return fieldsOf(t)
	}
	panic(fmt.Sprintf("codec: type %s has no encoding; register a visitor for it", t))
}

// listOf returns the visitor of a slice. Unless counted is set, its elements extend to the end.
func listOf(t reflect.Type, counted bool) visitor {
	each, size := visitorOf(t.Elem()), int(t.Elem().Size())
	return func(w *Wire, p unsafe.Pointer) {
		v := reflect.NewAt(t, p).Elem()
		n := v.Len()
		if counted {
			UintMax(w, &n, uint64(len(w.In.rest)))
		}
		for i := 0; i < n && !w.In.bad || !counted && w.In.More(); i++ {
			if w.Decoding {
				v.Grow(max(1, min(n, listChunk)-i))
				v.SetLen(i + 1)
			}
			each(w, unsafe.Add(v.UnsafePointer(), i*size))
		}
	}
}

func pointerTo(t reflect.Type) visitor {
	visit := visitorOf(t)
	return as(func(w *Wire, p *unsafe.Pointer) {
		set := *p != nil
		w.Bool(&set)
		if !set {
			return
		}
		if w.Decoding {
			*p = reflect.New(t).UnsafePointer()
		}
		visit(w, *p)
	})
}

func fieldsOf(t reflect.Type) visitor {
	var offsets []uintptr
	var visits []visitor
	for f := range t.Fields() {
		if f.Tag.Get("codec") != "-" && f.Type.Size() > 0 {
			offsets = append(offsets, f.Offset)
			visits = append(visits, fieldVisitor(f))
		}
	}
	return func(w *Wire, p unsafe.Pointer) {
		for i, visit := range visits {
			visit(w, unsafe.Add(p, offsets[i]))
		}
	}
}

func fieldVisitor(f reflect.StructField) visitor {
	tag, kind := f.Tag.Get("codec"), f.Type.Kind()
	switch {
	case tag == "":
		return visitorOf(f.Type)
	case tag == "uint" && kind == reflect.Int64:
		return as(Uint[int64])
	case tag == "ms" && kind == reflect.Int64:
		return as(visitMillis)
	case tag == "rest" && kind == reflect.Slice:
		return listOf(f.Type, false)
	case tag == "omitempty":
		return func(w *Wire, p unsafe.Pointer) {
			if w.In.More() || !reflect.NewAt(f.Type, p).Elem().IsZero() {
				visitorOf(f.Type)(w, p)
			}
		}
	}
	panic(fmt.Sprintf("codec: field %s of type %s cannot have the tag %q", f.Name, f.Type, tag))
}

func visitMillis(w *Wire, p *time.Duration) {
	milli := p.Milliseconds()
	UintMax(w, &milli, uint64(math.MaxInt64/time.Millisecond))
	if w.Decoding {
		*p = time.Duration(milli) * time.Millisecond
	}
}

package script

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"

	"kahuna/internal/redis/script/lua"
)

// The struct library converts between Lua values and binary records. Its format letters are those
// in Redis's Lua API reference, with the sizes of x86-64.
var structFunctions = map[string]lua.Native{"pack": structPack, "unpack": structUnpack, "size": structSize}

// field is one item of a format, with the settings in force at its place.
type field struct {
	kind      fieldKind
	letter    string
	size      int // 0 if it depends on the data
	bigEndian bool
	alignMax  int
}

type fieldKind uint8

const (
	fieldUnknown fieldKind = iota
	fieldSigned
	fieldUnsigned
	fieldFloat
	fieldPadding    // a zero byte without a value
	fieldChars      // c<n>; c0 takes its length from the value, or from the previous field
	fieldTerminated // a string and a zero byte
)

// fieldTypes gives each letter's kind and default size.
var fieldTypes = map[string]field{
	"b": {kind: fieldSigned, size: 1}, "B": {kind: fieldUnsigned, size: 1},
	"h": {kind: fieldSigned, size: 2}, "H": {kind: fieldUnsigned, size: 2},
	"i": {kind: fieldSigned, size: 4}, "I": {kind: fieldUnsigned, size: 4},
	"l": {kind: fieldSigned, size: 8}, "L": {kind: fieldUnsigned, size: 8}, "T": {kind: fieldUnsigned, size: 8},
	"f": {kind: fieldFloat, size: 4}, "d": {kind: fieldFloat, size: 8},
	"x": {kind: fieldPadding, size: 1}, "c": {kind: fieldChars, size: 1}, "s": {kind: fieldTerminated},
}

const (
	integerBytesMax = 32
	nativeAlign     = 8
)

// fields iterates over a format. It raises an error when it reaches an invalid number.
func fields(th *lua.Thread, format string) iter.Seq[field] {
	return func(yield func(field) bool) {
		th.Step(len(format))
		bigEndian, alignMax := false, 1
		for rest := lua.CString(format); rest != ""; {
			letter := rest[:1]
			rest = rest[1:]
			f := fieldTypes[letter]
			switch letter {
			case " ":
				continue
			case "<", ">":
				bigEndian = letter == ">"
				continue
			case "!":
				alignMax, rest = cutCount(th, rest, nativeAlign)
				if alignMax == 0 || alignMax&(alignMax-1) != 0 {
					th.Errorf("alignment %d is not a power of 2", alignMax)
				}
				continue
			case "i", "I", "c":
				f.size, rest = cutCount(th, rest, f.size)
				if f.kind != fieldChars && f.size > integerBytesMax {
					th.Errorf("integral size %d is larger than limit of %d", f.size, integerBytesMax)
				}
			}
			f.letter, f.bigEndian, f.alignMax = letter, bigEndian, alignMax
			if !yield(f) {
				return
			}
		}
	}
}

// cutCount returns the number at the start of s, or else the given default, and the rest of s.
func cutCount(th *lua.Thread, s string, or int) (int, string) {
	digits, rest := cutDigits(s)
	if digits == "" {
		return or, s
	}
	n, err := strconv.ParseInt(digits, 10, 32)
	if err != nil {
		th.Errorf("integral size overflow")
	}
	return int(n), rest
}

// startAfter returns the offset of f in a record whose previous field ends at offset. A number is
// aligned to its size, up to alignMax. For a size that is not a power of two, the result is no
// multiple of it, but it is the offset that Redis uses.
func (f field) startAfter(offset int) int {
	if f.kind == fieldChars || f.size == 0 {
		return offset
	}
	mask := min(f.size, f.alignMax) - 1
	return offset + (mask&^offset+1)&mask
}

func (f field) reject(th *lua.Thread) { th.ArgError(1, "invalid format option '"+f.letter+"'") }

// encode returns the bytes of a numeric field. Bytes beyond the eighth are zero. It stops the script if
// the field would round an integer.
func (f field) encode(th *lua.Thread, v lua.Value) string {
	var word uint64
	n := lua.Float(v)
	b, isBig := v.(lua.Big)
	switch {
	case isBig && f.kind != fieldFloat:
		whole := b.Trunc()
		if !whole.IsInt64() && !whole.IsUint64() {
			th.Abort(roundingError(b, "a field of struct.pack"))
		}
		word = lowBits(whole)
	case isBig && b.IsInteger():
		th.Abort(roundingError(b, "a float of struct.pack"))
	case f.kind == fieldFloat && f.size == 4:
		word = uint64(math.Float32bits(float32(n)))
	case f.kind == fieldFloat:
		word = math.Float64bits(n)
	default:
		word = unsigned(n)
	}
	var raw [integerBytesMax]byte
	binary.LittleEndian.PutUint64(raw[:], word)
	if f.bigEndian {
		slices.Reverse(raw[:f.size])
	}
	return string(raw[:f.size])
}

// decode returns the value of a numeric field. It ignores bytes beyond the eighth.
func (f field) decode(th *lua.Thread, data string) lua.Value {
	var raw [integerBytesMax]byte
	copy(raw[:], data)
	if f.bigEndian {
		slices.Reverse(raw[:f.size])
	}
	word := binary.LittleEndian.Uint64(raw[:])
	switch {
	case f.kind == fieldFloat && f.size == 4:
		return lua.Number(math.Float32frombits(uint32(word)))
	case f.kind == fieldFloat:
		return lua.Number(math.Float64frombits(word))
	case f.kind == fieldSigned:
		unused := 64 - 8*min(f.size, 8)
		return th.Integer(int64(word<<unused) >> unused)
	}
	return unsignedValue(th, word)
}

func structPack(th *lua.Thread) int {
	format := checkString(th, 1)
	th.Push(nil) // Redis reports a missing value as nil.
	b := buffer{th: th}
	arg := 2
	for f := range fields(th, format) {
		b.add(strings.Repeat("\x00", f.startAfter(b.text.Len())-b.text.Len()))
		switch f.kind {
		case fieldUnknown:
			f.reject(th)
		case fieldPadding:
			b.add("\x00")
			continue
		case fieldTerminated:
			b.add(checkString(th, arg))
			b.add("\x00")
		case fieldChars:
			s := checkString(th, arg)
			if len(s) < f.size {
				th.ArgError(arg+1, "string too short") // Redis names the next argument.
			}
			b.add(s[:cmp.Or(f.size, len(s))])
		default:
			b.add(f.encode(th, checkNumeric(th, arg)))
		}
		arg++
	}
	return b.push()
}

// structUnpack returns the values of a record, and the position after it.
func structUnpack(th *lua.Thread) int {
	format := checkString(th, 1)
	r := recordReader{th: th, data: checkString(th, 2)}
	if th.Arg(3) != nil {
		position := integer(checkNumber(th, 3))
		if position == 0 {
			th.ArgError(3, "offset must be 1 or greater")
		}
		r.offset = len(r.data) + 1
		if position > 0 && position <= int64(r.offset) {
			r.offset = int(position - 1)
		}
	}
	th.SetTop(0)
	for f := range fields(th, format) {
		if th.Top() >= resultsMax {
			th.Errorf("stack overflow (too many results)")
		}
		r.read(f)
	}
	th.Push(lua.Number(r.offset + 1))
	return th.Top()
}

// recordReader pushes the values of fields.
type recordReader struct {
	th     *lua.Thread
	data   string
	offset int
}

func (r *recordReader) read(f field) {
	r.offset = f.startAfter(r.offset)
	raw := r.take(uint64(f.size))
	switch {
	case f.kind == fieldUnknown:
		f.reject(r.th)
	case f.kind == fieldPadding:
	case f.kind == fieldTerminated:
		s, _, found := strings.Cut(r.data[r.offset:], "\x00")
		r.th.Step(len(s) / 64)
		if !found {
			r.th.Errorf("unfinished string in data")
		}
		r.offset += len(s) + 1
		r.pushString(s)
	case f.kind == fieldChars && f.size == 0:
		r.pushString(r.take(r.popLength()))
	case f.kind == fieldChars:
		r.pushString(raw)
	default:
		r.th.Push(f.decode(r.th, raw))
	}
}

func (r *recordReader) take(size uint64) string {
	if r.offset > len(r.data) || size > uint64(len(r.data)-r.offset) {
		r.th.ArgError(2, "data string too short")
	}
	from := r.offset
	r.offset += int(size)
	return r.data[from:r.offset]
}

// popLength removes the previous value from the results and returns it as the length of a c0.
func (r *recordReader) popLength() uint64 {
	if r.th.Top() > 0 {
		if n, ok := r.th.ToNumber(r.th.Pop()); ok {
			return unsigned(n)
		}
	}
	r.th.Errorf("format 'c0' needs a previous size")
	return 0
}

func (r *recordReader) pushString(s string) {
	r.th.Push(r.th.Substring(r.data, s))
}

func structSize(th *lua.Thread) int {
	size := 0
	for f := range fields(th, checkString(th, 1)) {
		switch {
		case f.kind == fieldTerminated:
			th.ArgError(1, "option 's' has no fixed size")
		case f.kind == fieldChars && f.size == 0:
			th.ArgError(1, "option 'c0' has no fixed size")
		case f.kind == fieldUnknown && !escapedSets['w'].has(f.letter[0]): // Redis skips unknown letters and digits here.
			f.reject(th)
		}
		size = f.startAfter(size) + f.size
	}
	return push(th, lua.Number(size))
}

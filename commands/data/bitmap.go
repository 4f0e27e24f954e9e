package data

import (
	"bytes"
	"context"
	"math"
	"slices"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func bitmapRows() []command.Row {
	const overflow, unit = "[OVERFLOW <WRAP | SAT | FAIL>] ", "[BYTE | BIT]"
	length := command.Linear("bytes in the string")
	rows := slices.Concat(
		command.Keyed(1, 1, 1, "RW access update",
			command.Row{Name: "setbit", Arity: 4, Flags: "write denyoom", Syntax: "key offset value", Since: "2.2.0", Parse: parseSetBit,
				Summary: "Set a bit of a string, extending it with zero bytes. Returns the old bit."}),
		command.Keyed(1, 1, 1, "RW access update variable_flags",
			command.Row{Name: "bitfield", Arity: -2, Flags: "write denyoom", Since: "3.2.0", Parse: parseBitField(false),
				Syntax: "key [<GET encoding offset | " + overflow + "<SET encoding offset value | INCRBY encoding offset increment>> ...]",
				Summary: "Read, set and increment integer fields of a string, such as u8 or i16. An offset #n means the n-th such " +
					"field. Returns one value for each, or nil after OVERFLOW FAIL."}),
		command.Keyed(1, 1, 1, "RO access",
			command.Row{Name: "getbit", Arity: 3, Flags: "readonly fast", Syntax: "key offset", Since: "2.2.0", Parse: parseGetBit,
				Summary: "Return a bit of a string. Bits beyond its end are 0."},
			command.Row{Name: "bitfield_ro", Arity: -2, Flags: "readonly fast", Syntax: "key [GET encoding offset ...]", Since: "6.0.0",
				Parse: parseBitField(true), Summary: "Like BITFIELD, but only reads."},
			command.Row{Name: "bitcount", Arity: -2, Flags: "readonly", Syntax: "key [start end " + unit + "]", Since: "2.6.0",
				Parse: parseBitCount, Summary: "Count the bits that are 1 in a string or an inclusive range of it."},
			command.Row{Name: "bitpos", Arity: -3, Flags: "readonly", Syntax: "key bit [start [end " + unit + "]]", Since: "2.8.7",
				Parse: parseBitPos, Summary: "Return the offset of the first bit with a value, or -1."}),
		command.Keyed(2, -1, 1, "OW update;RO access",
			command.Row{Name: "bitop", Arity: -4, Flags: "write denyoom", Syntax: "<AND | OR | XOR | NOT> destkey key [key ...]",
				Since: "2.6.0", Parse: parseBitOp, Summary: "Store a bitwise combination of strings. Returns its length."}),
	)
	for i := range rows {
		rows[i].Complexity = length
	}
	return command.Grouped("bitmap", "bitmap", rows)
}

const (
	errBitOffset = "ERR bit offset is not an integer or out of range"
	errBitType   = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."

	// bitOffsetMax is the largest offset that Redis accepts. Writes have a lower limit.
	bitOffsetMax = 1<<32 - 1
)

// toBitOffset converts an offset that counts in units of the given number of bits.
func toBitOffset(p *command.Parser, arg []byte, unit int64) uint64 {
	n, ok := command.ParseInt(arg)
	if !ok || n < 0 || n > bitOffsetMax/unit {
		p.Fail(errBitOffset)
		return 0
	}
	return uint64(n * unit)
}

func parseSetBit(p *command.Parser) command.Request {
	key, a := p.Name(), op.BitAccess{Action: op.BitSet, Width: 1}
	a.Offset = toBitOffset(p, p.Next(), 1)
	var ok bool
	a.Operand, ok = command.ParseInt(p.Next())
	if !ok || a.Operand&^1 != 0 {
		p.Fail("ERR bit is not an integer or out of range")
	}
	return bitWrite(p, key, []op.BitAccess{a}, replyBitValues(1, false))
}

func parseGetBit(p *command.Parser) command.Request {
	key, offset := p.Lookup(), toBitOffset(p, p.Next(), 1)
	return command.One(&op.BitFieldRead{Key: key, Accesses: []op.BitAccess{{Width: 1, Offset: offset}}}, replyBitValues(1, false))
}

func bitWrite(p *command.Parser, key []byte, accesses []op.BitAccess, reply command.ReplyFunc) command.Request {
	p.CheckName(key)
	limit := p.Limits.ValueBytes
	for _, a := range accesses {
		if a.Action != op.BitGet && a.Offset+uint64(a.Width) > 8*uint64(limit) {
			p.Fail("ERR string exceeds maximum allowed size: " + command.TooLarge("value", limit))
		}
	}
	return command.One(&op.BitField{Key: key, Accesses: accesses, MaxBytes: uint64(limit)}, reply)
}

func parseBitField(readOnly bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		key, accesses := p.Lookup(), takeBitAccesses(p)
		reply := replyBitValues(len(accesses), true)
		if !slices.ContainsFunc(accesses, func(a op.BitAccess) bool { return a.Action != op.BitGet }) {
			return command.One(&op.BitFieldRead{Key: key, Accesses: accesses}, reply)
		}
		if readOnly {
			p.Fail("ERR BITFIELD_RO only supports the GET subcommand")
		}
		return bitWrite(p, key, accesses, reply)
	}
}

func takeBitAccesses(p *command.Parser) (all []op.BitAccess) {
	overflow := op.OverflowWrap
	for p.More() {
		switch operands := len(p.Args) - 1; {
		case operands >= 2 && p.Is("GET"):
			all = append(all, takeBitAccess(p, op.BitGet, overflow))
		case operands >= 3 && p.Is("SET"):
			all = append(all, takeBitAccess(p, op.BitSet, overflow))
		case operands >= 3 && p.Is("INCRBY"):
			all = append(all, takeBitAccess(p, op.BitIncr, overflow))
		case operands >= 1 && p.Is("OVERFLOW"):
			overflow = takeBitOverflow(p)
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	return all
}

func takeBitOverflow(p *command.Parser) op.BitOverflow {
	switch {
	case p.Is("SAT"):
		return op.OverflowSaturate
	case p.Is("FAIL"):
		return op.OverflowFail
	case !p.Is("WRAP"):
		p.Fail("ERR Invalid OVERFLOW type specified")
	}
	return op.OverflowWrap
}

// takeBitAccess consumes the encoding and the offset of a field, and the operand of a write.
func takeBitAccess(p *command.Parser, action op.BitAction, overflow op.BitOverflow) op.BitAccess {
	a := op.BitAccess{Action: action, Overflow: overflow}
	digits, signed := bytes.CutPrefix(p.Next(), []byte("i"))
	unsigned := false
	if !signed {
		digits, unsigned = bytes.CutPrefix(digits, []byte("u"))
	}
	width, _ := command.ParseInt(digits)
	if width < 1 || !(signed && width <= 64 || unsigned && width <= 63) {
		p.Fail(errBitType)
		return a
	}
	a.Signed, a.Width = signed, byte(width)
	offset, inFields := bytes.CutPrefix(p.Next(), []byte("#"))
	if !inFields {
		width = 1
	}
	a.Offset = toBitOffset(p, offset, width)
	if action != op.BitGet {
		a.Operand = p.Int()
	}
	return a
}

// replyBitValues returns the ReplyFunc for n fields.
func replyBitValues(n int, array bool) command.ReplyFunc {
	return func(w *resp.Writer, a command.ReplyInput) {
		values, err := op.DecodeBitValues(a.First().Value)
		if len(a.First().Value) == 0 { // the result for the empty name
			values, err = make([]op.BitValue, n), nil
		}
		if err != nil {
			w.Error(command.ErrorText(err))
			return
		}
		if array {
			w.Array(len(values))
		}
		for _, v := range values {
			command.Write(w, command.OrNil(v.Value, !v.Failed))
		}
	}
}

// takeBitRange consumes the optional start, end and unit, and reports whether there was an end.
func takeBitRange(p *command.Parser) (r op.BitRange, hasEnd bool) {
	r.End, hasEnd = -1, len(p.Args) > 1
	if len(p.Args) > 3 {
		p.Fail(command.ErrSyntax)
	}
	if p.More() {
		r.Start = p.Int()
	}
	if p.More() {
		r.End = p.Int()
	}
	if p.More() {
		r.InBits = p.Either("BIT", "BYTE")
	}
	return r, hasEnd
}

func parseBitCount(p *command.Parser) command.Request {
	o := &op.BitCount{Key: p.Lookup()}
	if len(p.Args) == 1 {
		p.Fail(command.ErrSyntax)
	}
	o.Range, _ = takeBitRange(p)
	return command.One(o, command.ReplyInt)
}

func parseBitPos(p *command.Parser) command.Request {
	key, bit := p.Lookup(), p.Between(0, 1, "ERR The bit argument must be 1 or 0.")
	r, hasEnd := takeBitRange(p)
	return command.One(&op.BitPos{Key: key, Range: r, One: bit == 1, Padded: !hasEnd}, func(w *resp.Writer, a command.ReplyInput) {
		if !a.First().Found {
			w.Int(-bit) // A missing key consists of zeros.
			return
		}
		w.Int(a.First().Int)
	})
}

func parseBitOp(p *command.Parser) command.Request {
	operator := command.Lower(p.Next())
	combine := bitOperators[operator]
	if combine == nil {
		p.Fail(command.ErrSyntax)
	}
	to := p.Name()
	var reads []op.Op
	for _, key := range p.Lookups() {
		reads = append(reads, &op.Get{Key: key})
	}
	if operator == "not" && len(reads) > 1 {
		p.Fail("ERR BITOP NOT must be called with a single source key.")
	}
	return command.Transaction(func(ctx context.Context, tx *command.Call) (any, error) {
		sources, err := tx.All(ctx, reads)
		if err != nil {
			return nil, err
		}
		result := combine.apply(sources)
		var write op.Op = &op.Set{Key: to, Value: result}
		if len(result) == 0 {
			write = &op.Delete{Key: to}
		}
		_, err = tx.One(ctx, write)
		return len(result), err
	})
}

// bitOperator folds the bytes of the sources into the result, each of whose bytes begins as initial.
type bitOperator struct {
	initial byte
	fold    func(result, source byte) byte
}

var bitOperators = map[string]*bitOperator{
	"and": {0xff, func(a, b byte) byte { return a & b }},
	"or":  {0, func(a, b byte) byte { return a | b }},
	"xor": {0, func(a, b byte) byte { return a ^ b }},
	"not": {0xff, func(a, b byte) byte { return a ^ b }},
}

// apply returns a result of the length of the longest source. Shorter ones are padded with zeros.
func (o *bitOperator) apply(sources []op.Outcome) []byte {
	longest, shortest := 0, math.MaxInt
	for i := range sources {
		longest, shortest = max(longest, len(sources[i].Value)), min(shortest, len(sources[i].Value))
	}
	result := bytes.Repeat([]byte{o.initial}, longest)
	for i := range sources {
		for j, b := range sources[i].Value {
			result[j] = o.fold(result[j], b)
		}
	}
	for j := shortest; j < longest; j++ { // Folding a zero twice does the same as folding it once.
		result[j] = o.fold(result[j], 0)
	}
	return result
}

package data

import (
	"math"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/hashes"
	"kahuna/internal/state/keys"
)

func hashRows() []command.Row {
	rows := []command.Row{}
	add := func(access string, more ...command.Row) {
		rows = append(rows, command.Keyed(1, 1, 1, access, more...)...)
	}
	add("RW update",
		command.Row{Name: "hset", Arity: -4, Flags: "write denyoom fast", Syntax: "key field value [field value ...]", Since: "2.0.0",
			Parse: parseHSet(command.ReplyInt), Summary: "Set fields of a hash. Returns the number of fields added."},
		command.Row{Name: "hmset", Arity: -4, Flags: "write denyoom fast", Syntax: "key field value [field value ...]", Since: "2.0.0",
			Parse: parseHSet(command.ReplyOK), Summary: "Same as HSET, but returns OK."})
	add("RW insert",
		command.Row{Name: "hsetnx", Arity: 4, Flags: "write denyoom fast", Syntax: "key field value", Since: "2.0.0", Parse: parseHSetNX,
			Summary: "Set a field if it does not exist. Returns 1 or 0."})
	add("RW access update",
		command.Row{Name: "hincrby", Arity: 4, Flags: "write denyoom fast", Syntax: "key field increment", Since: "2.0.0",
			Parse: parseHIncrBy, Summary: "Add an integer to a field. Returns the new value."},
		command.Row{Name: "hincrbyfloat", Arity: 4, Flags: "write denyoom fast", Syntax: "key field increment", Since: "2.6.0",
			Parse: parseHIncrByFloat, Summary: "Add a decimal number to a field. Returns the new value."})
	add("RW delete",
		command.Row{Name: "hdel", Arity: -3, Flags: "write fast", Syntax: "key field [field ...]", Since: "2.0.0", Parse: parseHDel,
			Summary: "Delete fields. Returns the number of fields deleted. Deleting the last field deletes the key."})
	add("RO access",
		command.Row{Name: "hget", Arity: 3, Flags: "readonly fast", Syntax: "key field", Since: "2.0.0", Parse: parseHGet,
			Summary: "Return the value of a field, or nil."},
		command.Row{Name: "hmget", Arity: -3, Flags: "readonly fast", Syntax: "key field [field ...]", Since: "2.0.0", Parse: parseHMGet,
			Summary: "Return the values of fields, with nil for missing ones."},
		command.Row{Name: "hgetall", Arity: 2, Flags: "readonly", Syntax: "key", Since: "2.0.0", Complexity: wholeKey, Parse: parseWhole(true, true),
			Summary: "Return all fields and values as a map, in insertion order."},
		command.Row{Name: "hkeys", Arity: 2, Flags: "readonly", Syntax: "key", Since: "2.0.0", Complexity: wholeKey, Parse: parseWhole(true, false),
			Summary: "Return all field names of a hash."},
		command.Row{Name: "hvals", Arity: 2, Flags: "readonly", Syntax: "key", Since: "2.0.0", Complexity: wholeKey, Parse: parseWhole(false, true),
			Summary: "Return all values of a hash."},
		command.Row{Name: "hscan", Arity: -3, Flags: "readonly", Syntax: "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
			Since: "2.8.0", Parse: parseElementScan(op.TypeHash),
			Summary: "Iterate over the fields and values. One call returns a whole hash of up to 512 fields and 65 KiB, " +
				"regardless of COUNT."},
		command.Row{Name: "hrandfield", Arity: -2, Flags: "readonly", Syntax: "key [count [WITHVALUES]]", Since: "6.2.0",
			Parse:   parseSample(op.TypeHash, "WITHVALUES"),
			Summary: "Return a random field, or count distinct fields. A negative count allows repeats."})
	add("RO",
		command.Row{Name: "hexists", Arity: 3, Flags: "readonly fast", Syntax: "key field", Since: "2.0.0", Parse: parseHExists,
			Summary: "Return 1 if a field exists, otherwise 0."},
		command.Row{Name: "hlen", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "2.0.0", Complexity: "O(1)", Parse: parseHLen,
			Summary: "Return the number of fields in a hash."},
		command.Row{Name: "hstrlen", Arity: 3, Flags: "readonly fast", Syntax: "key field", Since: "3.2.0", Parse: parseHStrlen,
			Summary: "Return the length of a field's value in bytes, or 0 if the field does not exist."})
	return collectionRows("hash", "hash", rows)
}

func valueLimit(p *command.Parser) uint64 { return uint64(p.Limits.ValueBytes) }

func parseHSet(reply command.ReplyFunc) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		if len(p.Args)%2 == 0 {
			p.FailArity()
			return command.Request{}
		}
		o := &op.HashSet{Key: p.Name(), MaxBytes: valueLimit(p)}
		o.Fields = make([]op.Field, 0, len(p.Args)/2)
		for p.More() {
			o.Fields = append(o.Fields, op.Field{Name: p.Value(), Value: p.Value()})
		}
		return command.One(o, reply)
	}
}

func parseHSetNX(p *command.Parser) command.Request {
	o := &op.HashSet{Key: p.Name(), Fields: []op.Field{{Name: p.Value(), Value: p.Value()}}, IfNone: true, MaxBytes: valueLimit(p)}
	return command.One(o, command.ReplyDone)
}

func parseHIncrBy(p *command.Parser) command.Request {
	o := &op.HashIncr{Key: p.Name(), Field: p.Value(), Delta: p.Int(), MaxBytes: valueLimit(p)}
	return command.One(o, command.ReplyInt)
}

func parseHIncrByFloat(p *command.Parser) command.Request {
	o := &op.HashIncrFloat{Key: p.Name(), Field: p.Value(), MaxBytes: valueLimit(p)}
	text := p.Next()
	by, ok := command.ParseFloat(text)
	switch {
	case math.IsInf(by, 0):
		p.Fail(errNotFinite)
	case !ok:
		p.Fail(command.ErrNotFloat)
	}
	o.Delta = by
	if !ok || keys.IsFloat64(by, text) {
		return command.One(o, replyText)
	}
	return addDecimal(o, text, &op.HashGet{Key: o.Key, Fields: [][]byte{o.Field}, MaxBytes: o.MaxBytes}, func(sum []byte) op.Op {
		return &op.HashSet{Key: o.Key, Fields: []op.Field{{Name: o.Field, Value: sum}}, MaxBytes: o.MaxBytes}
	})
}

func parseHDel(p *command.Parser) command.Request {
	return command.One(&op.HashDelete{Key: p.Lookup(), Fields: p.Words()}, command.ReplyInt)
}

func parseHGet(p *command.Parser) command.Request {
	o := &op.HashGet{Key: p.Lookup(), Fields: p.Words(), MaxBytes: valueLimit(p)}
	return command.One(o, func(w *resp.Writer, a command.ReplyInput) { writeField(w, &a.First().Items[0]) })
}

func writeField(w *resp.Writer, it *op.Item) {
	if it.Deleted {
		w.Null()
		return
	}
	w.Bulk(it.Value)
}

// lengthRequest returns a request that reads the length of a field's value and passes it to reply.
func lengthRequest(p *command.Parser, reply func(w *resp.Writer, length int64, found bool)) command.Request {
	o := &op.HashGet{Key: p.Lookup(), Fields: p.Words(), MaxBytes: valueLimit(p), NoValues: true}
	return command.One(o, func(w *resp.Writer, a command.ReplyInput) {
		it := &a.First().Items[0]
		length := int64(len(it.Value))
		if o.NoValues {
			length, _ = command.ParseInt(it.Value)
		}
		reply(w, length, !it.Deleted)
	})
}

func parseHExists(p *command.Parser) command.Request {
	return lengthRequest(p, func(w *resp.Writer, _ int64, found bool) { command.WriteFlag(w, found) })
}

func parseHStrlen(p *command.Parser) command.Request {
	return lengthRequest(p, func(w *resp.Writer, length int64, _ bool) { w.Int(length) })
}

func parseHMGet(p *command.Parser) command.Request {
	o := &op.HashGet{Key: p.Lookup(), Fields: p.Words(), MaxBytes: uint64(p.Limits.ReplyBytes)}
	return command.One(o, func(w *resp.Writer, a command.ReplyInput) {
		items := a.First().Items
		w.Array(len(items))
		for i := range items {
			writeField(w, &items[i])
		}
	})
}

func parseHLen(p *command.Parser) command.Request {
	return command.One(&op.HashGet{Key: p.Lookup()}, command.ReplyInt)
}

// parseWhole returns a parser for commands that read a whole hash.
func parseWhole(names, values bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		o := &op.HashGet{Key: p.Lookup(), Whole: true, NoValues: !values}
		return command.One(o, func(w *resp.Writer, a command.ReplyInput) {
			command.OrError(w, func() error { return writeHash(w, a.First().Value, names, values) })
		})
	}
}

// writeHash writes the names or the values of a stored hash, or both as a map.
func writeHash(w *resp.Writer, hash []byte, names, values bool) error {
	n, err := hashes.Count(hash)
	if err != nil {
		return command.CorruptValue(err)
	}
	if names && values {
		w.Map(n)
	} else {
		w.Array(n)
	}
	r := hashes.Read(hash)
	for name, value, ok := r.Next(); ok; name, value, ok = r.Next() {
		if names {
			w.Bulk(name)
		}
		if values {
			w.Bulk(value)
		}
	}
	return nil
}

package commands

import (
	"math"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/hashes"
	"kahuna/internal/state/keys"
	"kahuna/mvcc"
)

func hashRows() []Command {
	rows := []Command{}
	add := func(access string, more ...Command) { rows = append(rows, keyed(1, 1, 1, access, more...)...) }
	add("RW update",
		Command{Name: "hset", Arity: -4, Flags: "write denyoom fast", Syntax: "key field value [field value ...]", Since: "2.0.0",
			parse: parseHSet(replyInt), Summary: "Set fields of a hash. Returns the number of fields added."},
		Command{Name: "hmset", Arity: -4, Flags: "write denyoom fast", Syntax: "key field value [field value ...]", Since: "2.0.0",
			parse: parseHSet(replyOK), Summary: "Same as HSET, but returns OK."})
	add("RW insert",
		Command{Name: "hsetnx", Arity: 4, Flags: "write denyoom fast", Syntax: "key field value", Since: "2.0.0", parse: parseHSetNX,
			Summary: "Set a field if it does not exist. Returns 1 or 0."})
	add("RW access update",
		Command{Name: "hincrby", Arity: 4, Flags: "write denyoom fast", Syntax: "key field increment", Since: "2.0.0",
			parse: parseHIncrBy, Summary: "Add an integer to a field. Returns the new value."},
		Command{Name: "hincrbyfloat", Arity: 4, Flags: "write denyoom fast", Syntax: "key field increment", Since: "2.6.0",
			parse: parseHIncrByFloat, Summary: "Add a decimal number to a field. Returns the new value."})
	add("RW delete",
		Command{Name: "hdel", Arity: -3, Flags: "write fast", Syntax: "key field [field ...]", Since: "2.0.0", parse: parseHDel,
			Summary: "Delete fields. Returns the number of fields deleted. Deleting the last field deletes the key."})
	add("RO access",
		Command{Name: "hget", Arity: 3, Flags: "readonly fast", Syntax: "key field", Since: "2.0.0", parse: parseHGet,
			Summary: "Return the value of a field, or nil."},
		Command{Name: "hmget", Arity: -3, Flags: "readonly fast", Syntax: "key field [field ...]", Since: "2.0.0", parse: parseHMGet,
			Summary: "Return the values of fields, with nil for missing ones."},
		Command{Name: "hgetall", Arity: 2, Flags: "readonly", Syntax: "key", Since: "2.0.0", Complexity: wholeKey, parse: parseWhole(writeMap),
			Summary: "Return all fields and values as a map, in insertion order."},
		Command{Name: "hkeys", Arity: 2, Flags: "readonly", Syntax: "key", Since: "2.0.0", Complexity: wholeKey, parse: parseWhole(writeNames),
			Summary: "Return all field names of a hash."},
		Command{Name: "hvals", Arity: 2, Flags: "readonly", Syntax: "key", Since: "2.0.0", Complexity: wholeKey, parse: parseWhole(writeValues),
			Summary: "Return all values of a hash."},
		Command{Name: "hscan", Arity: -3, Flags: "readonly", Syntax: "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
			Since: "2.8.0", parse: parseElementScan(mvcc.TypeHash),
			Summary: "Iterate over the fields and values. For a hash of up to 4 MiB, one call returns all of them, regardless of COUNT."},
		Command{Name: "hrandfield", Arity: -2, Flags: "readonly", Syntax: "key [count [WITHVALUES]]", Since: "6.2.0",
			parse:   parseSample(mvcc.TypeHash, "WITHVALUES"),
			Summary: "Return a random field, or count distinct fields. A negative count allows repeats."})
	add("RO",
		Command{Name: "hexists", Arity: 3, Flags: "readonly fast", Syntax: "key field", Since: "2.0.0", parse: parseHExists,
			Summary: "Return 1 if a field exists, otherwise 0."},
		Command{Name: "hlen", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "2.0.0", Complexity: "O(1)", parse: parseHLen,
			Summary: "Return the number of fields in a hash."},
		Command{Name: "hstrlen", Arity: 3, Flags: "readonly fast", Syntax: "key field", Since: "3.2.0", parse: parseHStrlen,
			Summary: "Return the length of a field's value in bytes, or 0 if the field does not exist."})
	return collectionRows("hash", "hash", rows)
}

func valueLimit(p *parser) uint64 { return uint64(p.h.limits.ValueBytes) }

// checkHashBytes limits the total size of the fields and values in one command.
func checkHashBytes(p *parser, bytes int) {
	if bytes > p.h.limits.ValueBytes {
		p.fail("ERR " + tooLarge("value", p.h.limits.ValueBytes))
	}
}

func parseHSet(reply replyFunc) func(p *parser) request {
	return func(p *parser) request {
		if len(p.args)%2 == 0 {
			p.failArity()
			return request{}
		}
		o := &op.HashSet{Key: p.name(), MaxBytes: valueLimit(p)}
		o.Fields = make([]op.Field, 0, len(p.args)/2)
		size := 0
		for p.more() {
			f := op.Field{Name: p.next(), Value: p.next()}
			size += len(f.Name) + len(f.Value)
			o.Fields = append(o.Fields, f)
		}
		checkHashBytes(p, size)
		return one(o, reply)
	}
}

func parseHSetNX(p *parser) request {
	o := &op.HashSet{Key: p.name(), Fields: []op.Field{{Name: p.next(), Value: p.next()}}, IfNone: true, MaxBytes: valueLimit(p)}
	checkHashBytes(p, len(o.Fields[0].Name)+len(o.Fields[0].Value))
	return one(o, replyDone)
}

func parseHIncrBy(p *parser) request {
	o := &op.HashIncr{Key: p.name(), Field: p.next(), Delta: p.int(), MaxBytes: valueLimit(p)}
	checkHashBytes(p, len(o.Field))
	return one(o, replyInt)
}

func parseHIncrByFloat(p *parser) request {
	o := &op.HashIncrFloat{Key: p.name(), Field: p.next(), MaxBytes: valueLimit(p)}
	checkHashBytes(p, len(o.Field))
	text := p.next()
	by, ok := parseFloat(text)
	switch {
	case math.IsInf(by, 0):
		p.fail(errNotFinite)
	case !ok:
		p.fail(errNotFloat)
	}
	o.Delta = by
	if !ok || keys.IsFloat64(by, text) {
		return one(o, replyText)
	}
	return addDecimal(o, text, &op.HashGet{Key: o.Key, Fields: [][]byte{o.Field}, MaxBytes: o.MaxBytes}, func(sum []byte) op.Op {
		return &op.HashSet{Key: o.Key, Fields: []op.Field{{Name: o.Field, Value: sum}}, MaxBytes: o.MaxBytes}
	})
}

func parseHDel(p *parser) request {
	return one(&op.HashDelete{Key: p.lookup(), Fields: p.words()}, replyInt)
}

// fieldRequest returns a request that reads one field and passes it to reply.
func fieldRequest(p *parser, reply func(w *resp.Writer, it *op.Item)) request {
	o := &op.HashGet{Key: p.lookup(), Fields: p.words(), MaxBytes: valueLimit(p)}
	return one(o, func(w *resp.Writer, a replyInput) { reply(w, &a.first().Items[0]) })
}

func parseHGet(p *parser) request { return fieldRequest(p, writeField) }

func writeField(w *resp.Writer, it *op.Item) {
	if it.Deleted {
		w.Null()
		return
	}
	w.Bulk(it.Value)
}

func parseHExists(p *parser) request {
	return fieldRequest(p, func(w *resp.Writer, it *op.Item) { writeFlag(w, !it.Deleted) })
}

func parseHStrlen(p *parser) request {
	return fieldRequest(p, func(w *resp.Writer, it *op.Item) { w.Int(int64(len(it.Value))) })
}

func parseHMGet(p *parser) request {
	o := &op.HashGet{Key: p.lookup(), Fields: p.words(), MaxBytes: valueLimit(p)}
	return one(o, func(w *resp.Writer, a replyInput) {
		items := a.first().Items
		w.Array(len(items))
		for i := range items {
			writeField(w, &items[i])
		}
	})
}

func parseHLen(p *parser) request {
	return one(&op.HashGet{Key: p.lookup()}, replyInt)
}

// parseWhole returns a parser for commands that read a whole hash.
func parseWhole(write func(w *resp.Writer, hash []byte) error) func(p *parser) request {
	return func(p *parser) request {
		return one(&op.HashGet{Key: p.lookup(), Whole: true}, func(w *resp.Writer, a replyInput) {
			orError(w, func() error { return write(w, a.first().Value) })
		})
	}
}

func writeMap(w *resp.Writer, hash []byte) error {
	return writeEach(hash, w.Map, func(name, value []byte) {
		w.Bulk(name)
		w.Bulk(value)
	})
}

func writeNames(w *resp.Writer, hash []byte) error {
	return writeEach(hash, w.Array, func(name, _ []byte) { w.Bulk(name) })
}

func writeValues(w *resp.Writer, hash []byte) error {
	return writeEach(hash, w.Array, func(_, value []byte) { w.Bulk(value) })
}

// writeEach calls head with the number of fields in a stored hash, and then each for every field.
func writeEach(hash []byte, head func(n int), each func(name, value []byte)) error {
	n, err := hashes.Count(hash)
	if err != nil {
		return corruptValue(err)
	}
	head(n)
	r := hashes.Read(hash)
	for name, value, ok := r.Next(); ok; name, value, ok = r.Next() {
		each(name, value)
	}
	return nil
}

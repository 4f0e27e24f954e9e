package commands

import (
	"context"
	"math"
	"slices"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/keys"
	"kahuna/txn/coord"
)

func stringRows() []Command {
	rows := slices.Concat(
		keyed(1, 1, 1, "RO access",
			Command{Name: "get", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.0.0", parse: parseGet,
				Summary: "Return a key's value, or nil."},
			Command{Name: "getrange", Arity: 4, Flags: "readonly", Syntax: "key start end", Since: "2.4.0",
				Complexity: "O(N) where N is the length of the returned string", parse: parseGetRange,
				Summary: "Return a substring of a value. Negative offsets count from the end."},
			Command{Name: "substr", Arity: 4, Flags: "readonly", Syntax: "key start end", Since: "1.0.0",
				Complexity: "O(N) where N is the length of the returned string", parse: parseGetRange, Summary: "Same as GETRANGE."},
		),
		keyed(1, 1, 1, "RO",
			Command{Name: "strlen", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "2.2.0", parse: parseStrlen,
				Summary: "Return the length of a value in bytes, or 0 if the key does not exist."}),
		keyed(1, 2, 1, "RO access",
			Command{Name: "lcs", Arity: -3, Flags: "readonly", Syntax: "key key [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]",
				Since: "7.0.0", Complexity: "O(N*M) where N and M are the lengths of the strings", parse: parseLCS,
				Summary: "Return the longest common subsequence of two values. LEN returns its length and IDX its positions in both."}),
		keyed(1, -1, 1, "RO access",
			Command{Name: "mget", Arity: -2, Flags: "readonly fast", Syntax: "key [key ...]", Since: "1.0.0",
				Complexity: linear("keys"), parse: parseMGet,
				Summary: "Return the values of several keys from one snapshot."}),
		keyed(1, 1, 1, "RW access update",
			Command{Name: "set", Arity: -3, Flags: "write denyoom", Since: "1.0.0", parse: parseSet,
				Syntax: "key value [NX | XX | IFEQ comparison-value | IFNE comparison-value] [GET] [EX seconds | PX " +
					"milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
				Summary: "Set a key's value. Returns OK, or nil if the condition failed. With GET, returns the old value instead."},
			Command{Name: "getset", Arity: 3, Flags: "write denyoom fast", Syntax: "key value", Since: "1.0.0", parse: parseGetSet,
				Summary: "Set a key's value and return the old one."},
			Command{Name: "getex", Arity: -2, Flags: "write fast",
				Syntax: "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]",
				Since:  "6.2.0", parse: parseGetEx, Summary: "Return a key's value and set or remove its expiry."},
		),
		keyed(1, 1, 1, "RW access delete",
			Command{Name: "getdel", Arity: 2, Flags: "write fast", Syntax: "key", Since: "6.2.0", parse: parseGetDel,
				Summary: "Delete a key and return its value."}),
		keyed(1, 1, 1, "OW insert",
			Command{Name: "setnx", Arity: 3, Flags: "write denyoom fast", Syntax: "key value", Since: "1.0.0", parse: parseSetNX,
				Summary: "Set a key's value if the key does not exist. Returns 1 or 0."}),
		keyed(1, 1, 1, "OW update",
			Command{Name: "setex", Arity: 4, Flags: "write denyoom", Syntax: "key seconds value", Since: "2.0.0",
				parse: parseSetEx(second), Summary: "Set a key's value with a time to live in seconds."},
			Command{Name: "psetex", Arity: 4, Flags: "write denyoom", Syntax: "key milliseconds value", Since: "2.6.0",
				parse: parseSetEx(milli), Summary: "Set a key's value with a time to live in milliseconds."},
		),
		keyed(1, -1, 2, "OW update",
			Command{Name: "mset", Arity: -3, Flags: "write denyoom", Syntax: "key value [key value ...]", Since: "1.0.1",
				Complexity: linear("keys"), parse: parseMSet, Summary: "Set several keys atomically."}),
		keyed(1, -1, 2, "OW insert",
			Command{Name: "msetnx", Arity: -3, Flags: "write denyoom", Syntax: "key value [key value ...]", Since: "1.0.1",
				Complexity: linear("keys"), parse: parseMSetNX,
				Summary: "Set several keys atomically if none of them exists. Returns 1 or 0."}),
		keyed(1, 1, 1, "RW insert",
			Command{Name: "append", Arity: 3, Flags: "write denyoom fast", Syntax: "key value", Since: "2.0.0", parse: parseAppend,
				Summary: "Append to a value. Returns the new length."}),
		keyed(1, 1, 1, "RW update",
			Command{Name: "setrange", Arity: 4, Flags: "write denyoom", Syntax: "key offset value", Since: "2.2.0", parse: parseSetRange,
				Summary: "Overwrite a value from an offset on. Returns the new length."}),
	)
	return grouped("strings", "string", rows)
}

func parseGet(p *parser) request { return one(&op.Get{Key: p.lookup()}, replyValue) }

func parseStrlen(p *parser) request {
	return one(&op.Get{Key: p.lookup()}, func(w *resp.Writer, a replyInput) { w.Int(int64(len(a.first().Value))) })
}

func parseGetRange(p *parser) request {
	key, start, end := p.lookup(), p.int(), p.int()
	return one(&op.Get{Key: key}, func(w *resp.Writer, a replyInput) {
		w.Bulk(subrange(a.first().Value, start, end))
	})
}

// subrange returns v from start to end inclusive. Negative offsets count from the end.
func subrange(v []byte, start, end int64) []byte {
	n := int64(len(v))
	if start < 0 && end < 0 && start > end {
		return nil
	}
	if start < 0 {
		start = max(start+n, 0)
	}
	if end < 0 {
		end = max(end+n, 0)
	}
	if end = min(end, n-1); start > end {
		return nil
	}
	return v[start : end+1]
}

func parseMGet(p *parser) request {
	r := request{reply: replyStrings}
	for _, k := range p.lookups() {
		r.ops = append(r.ops, &op.GetRaw{Key: k, Values: true})
	}
	return r
}

func parseGetSet(p *parser) request {
	return one(&op.Set{Key: p.name(), Value: p.value(), WantOld: true}, replyValue)
}

func parseGetDel(p *parser) request {
	return one(&op.Delete{Key: p.lookup(), WantOld: true}, replyValue)
}

func parseSetNX(p *parser) request {
	return one(&op.Set{Key: p.name(), Value: p.value(), Cond: op.IfNone}, replyDone)
}

func parseSetEx(unit int64) func(p *parser) request {
	return func(p *parser) request {
		key := p.name()
		expiry := p.expiry(op.ExpiryIn, unit, p.next())
		return one(&op.Set{Key: key, Value: p.value(), Expiry: expiry}, replyOK)
	}
}

func parseGetEx(p *parser) request {
	key := p.lookup()
	var expiry expiryOption
	for p.more() {
		if !p.expiryOption(&expiry, "PERSIST", op.ExpiryClear) {
			p.fail(errSyntax)
		}
	}
	if !expiry.given {
		return one(&op.Get{Key: key}, replyValue)
	}
	return one(&op.Expire{Key: key, Expiry: p.resolveExpiry(expiry), WantOld: true}, replyValue)
}

// takeSetPairs consumes all remaining arguments as pairs of key and value.
func takeSetPairs(p *parser) []op.Op {
	if len(p.args)%2 != 0 {
		p.failArity()
		return nil
	}
	ops := make([]op.Op, 0, len(p.args)/2)
	for p.more() {
		ops = append(ops, &op.Set{Key: p.name(), Value: p.value()})
	}
	return ops
}

func parseMSet(p *parser) request {
	return request{ops: takeSetPairs(p), reply: replyOK}
}

// parseMSetNX reads before it writes, because the condition covers all keys together.
func parseMSetNX(p *parser) request {
	sets := takeSetPairs(p)
	return request{run: func(ctx context.Context, c *call) error {
		set := false
		err := c.transact(ctx, func(tx *call) (err error) {
			set, err = tx.setIfNone(ctx, sets)
			return err
		})
		return c.replyFlagUnless(set, err)
	}}
}

func (c *call) setIfNone(ctx context.Context, sets []op.Op) (bool, error) {
	reads := make([]op.Op, len(sets))
	for i, o := range sets {
		reads[i] = &op.GetRaw{Key: o.Target().Key}
	}
	found, err := c.all(ctx, reads)
	if err != nil {
		return false, err
	}
	for i := range found {
		if found[i].Found {
			return false, nil
		}
	}
	_, err = c.all(ctx, sets)
	return err == nil, err
}

func parseAppend(p *parser) request {
	return one(&op.AppendTo{Key: p.name(), Value: p.value(), MaxBytes: uint64(p.h.limits.ValueBytes)}, replyInt)
}

func parseSetRange(p *parser) request {
	key, offset, value := p.name(), p.int(), p.next()
	limit := p.h.limits.ValueBytes
	switch {
	case offset < 0:
		p.fail(errOffset)
	case len(value) == 0:
		return one(&op.Get{Key: key}, func(w *resp.Writer, a replyInput) { w.Int(int64(len(a.first().Value))) })
	case offset > int64(limit) || int(offset)+len(value) > limit:
		p.fail("ERR string exceeds maximum allowed size: " + tooLarge("value", limit))
	}
	return one(&op.SetRange{Key: key, Offset: uint64(offset), Value: value, MaxBytes: uint64(limit)}, replyInt)
}

// setDialect holds the differences between SET and KSET.
type setDialect struct {
	get   bool // SET: GET, IFNE
	revs  bool // KSET: IFREV, IFTS, NOREV, LEASE, IFHELD
	reply replyFunc
}

// setOptions collects the options of SET and KSET into an op.Set.
type setOptions struct {
	set       *op.Set
	cond      bool
	expiry    expiryOption
	revArg    []byte
	returnOld bool
	guards    guards
}

func parseSet(p *parser) request { return setRequest(p, setDialect{get: true, reply: replyOKOrNil}) }

func parseKSet(p *parser) request {
	return setRequest(p, setDialect{revs: true, reply: replyRevOrNil})
}

func setRequest(p *parser, d setDialect) request {
	o := setOptions{set: &op.Set{Key: p.name(), Value: p.value()}}
	for p.more() {
		if !takeSetCondition(p, &o, d) && !p.expiryOption(&o.expiry, "KEEPTTL", op.ExpiryKeep) && !takeSetFlag(p, &o, d) {
			p.fail(errSyntax)
		}
	}
	if o.revArg != nil {
		o.set.CondRev = toUnsigned(p, o.revArg)
	}
	if o.expiry.given {
		o.set.Expiry = p.resolveExpiry(o.expiry)
	}
	if o.returnOld {
		o.set.WantOld, d.reply = true, replyValue // whether or not the condition held
	}
	if o.guards.any() {
		return o.guards.request(o.set, d.reply)
	}
	if op.Size(o.set) > router.EntryBytesMax {
		return largeSetRequest(o.set, d.reply)
	}
	return one(o.set, d.reply)
}

// largeSetRequest runs a Set whose value and comparison value do not fit into one log entry
// together. A transaction compares on this node and logs only the new value.
func largeSetRequest(o *op.Set, reply replyFunc) request {
	return request{run: func(ctx context.Context, c *call) error {
		var out []op.Outcome
		err := c.transact(ctx, func(tx *call) (err error) {
			out, err = tx.all(ctx, []op.Op{o})
			return err
		})
		if err == nil {
			reply(c.w, replyInput{results: out})
		}
		return err
	}}
}

func takeSetCondition(p *parser, o *setOptions, d setDialect) bool {
	cond := op.Always
	switch {
	case p.is("NX"):
		cond = op.IfNone
	case p.is("XX"):
		cond = op.IfAny
	case p.is("IFEQ"):
		cond, o.set.CondValue = op.IfEqual, p.value()
	case d.get && p.is("IFNE"):
		cond, o.set.CondValue = op.IfOther, p.value()
	case d.revs && p.is("IFREV"):
		cond, o.revArg = op.IfRev, p.next()
	case d.revs && p.is("IFTS"):
		cond, o.revArg = op.IfTimestamp, p.next()
	default:
		return false
	}
	if o.cond && o.set.Cond != cond {
		p.fail(errSyntax)
	}
	o.cond, o.set.Cond = true, cond
	return true
}

func takeSetFlag(p *parser, o *setOptions, d setDialect) bool {
	switch {
	case d.get && p.is("GET"):
		o.returnOld = true
	case d.revs && p.is("NOREV"):
		o.set.NoRev = true
	case d.revs && o.guards.takeIfHeld(p):
	case d.revs && o.guards.takeLease(p, op.Key(o.set.Key)):
		o.set.Lease = o.guards.attach.ID
	default:
		return false
	}
	return true
}

func counterRows() []Command {
	const flags = "write denyoom fast"
	return grouped("strings", "string", keyed(1, 1, 1, "RW access update",
		Command{Name: "incr", Arity: 2, Flags: flags, Syntax: "key", Since: "1.0.0", parse: parseIncr(1),
			Summary: "Add 1 to an integer value. Returns the new value."},
		Command{Name: "decr", Arity: 2, Flags: flags, Syntax: "key", Since: "1.0.0", parse: parseIncr(-1),
			Summary: "Subtract 1 from an integer value. Returns the new value."},
		Command{Name: "incrby", Arity: 3, Flags: flags, Syntax: "key increment", Since: "1.0.0", parse: parseIncrBy,
			Summary: "Add to an integer value. Returns the new value."},
		Command{Name: "decrby", Arity: 3, Flags: flags, Syntax: "key decrement", Since: "1.0.0", parse: parseDecrBy,
			Summary: "Subtract from an integer value. Returns the new value."},
		Command{Name: "incrbyfloat", Arity: 3, Flags: flags, Syntax: "key increment", Since: "2.6.0", parse: parseIncrByFloat,
			Summary: "Add a decimal number to a value. Returns the new value."},
	))
}

func parseIncr(delta int64) func(p *parser) request {
	return func(p *parser) request { return one(&op.Incr{Key: p.name(), Delta: delta}, replyInt) }
}

func parseIncrBy(p *parser) request {
	return one(&op.Incr{Key: p.name(), Delta: p.int()}, replyInt)
}

func parseDecrBy(p *parser) request {
	key, by := p.name(), p.int()
	if by == math.MinInt64 {
		p.fail(errDecrement)
	}
	return one(&op.Incr{Key: key, Delta: -by}, replyInt)
}

func parseIncrByFloat(p *parser) request {
	key, text := p.name(), p.next()
	by, ok := parseFloat(text)
	if !ok {
		p.fail(errNotFloat)
	}
	o := &op.IncrFloat{Key: key, Delta: by}
	if !ok || keys.IsFloat64(by, text) {
		return one(o, replyText)
	}
	return addDecimal(o, text, &op.Get{Key: key}, func(sum []byte) op.Op {
		return &op.Set{Key: key, Value: sum, Expiry: op.Expiry{Mode: op.ExpiryKeep}}
	})
}

func replyText(w *resp.Writer, a replyInput) { w.Bulk(a.first().Value) }

// addDecimal implements o for an increment with more digits than a float64 holds. It reads, adds
// and writes in a transaction.
func addDecimal(o op.Op, by []byte, read op.Op, write func(sum []byte) op.Op) request {
	return request{run: func(ctx context.Context, c *call) error {
		var sum []byte
		err := c.transact(ctx, func(tx *call) error {
			r, err := tx.one(ctx, read)
			if err != nil {
				return err
			}
			old, found := r.Value, r.Found
			if len(r.Items) > 0 {
				old, found = r.Items[0].Value, !r.Items[0].Deleted
			}
			var status op.Status
			if sum, status = keys.AddDecimal(old, found, by); status != op.OK {
				return c.s.h.limits.statusError(status, o)
			}
			name, class := op.EventOf(o)
			_, err = tx.one(coord.WithEvent(ctx, op.Event{Name: name, Class: class}), write(sum))
			return err
		})
		if err == nil {
			c.w.Bulk(sum)
		}
		return err
	}}
}

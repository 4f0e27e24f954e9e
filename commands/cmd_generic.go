package commands

import (
	"context"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/mvcc"
	"kahuna/txn/coord"
)

func genericRows() []Command {
	rows := slices.Concat(
		keyed(1, -1, 1, "RM delete",
			Command{Name: "del", Arity: -2, Flags: "write", Syntax: "key [key ...]", Since: "1.0.0",
				Complexity: linear("keys"), parse: parseDel,
				Summary: "Delete keys atomically. Returns the number of keys deleted."},
			Command{Name: "unlink", Arity: -2, Flags: "write fast", Syntax: "key [key ...]", Since: "4.0.0",
				Complexity: linear("keys"), parse: parseDel, Summary: "Same as DEL."},
		),
		keyed(1, 1, 1, "RW access delete",
			Command{Name: "delex", Arity: -2, Flags: "write fast", Syntax: "key [IFEQ comparison-value | IFNE comparison-value]",
				Since: "8.4.0", parse: parseDelEx,
				Summary: "Delete a key, optionally only if its value equals (IFEQ) or differs from (IFNE) the given one. " +
					"Returns 1 or 0."},
			Command{Name: "delifeq", Arity: 3, Flags: "write fast", Syntax: "key value", Since: "9.0.0", parse: parseDelIfEq,
				Summary: "Delete a key if its value equals the given one, as in Valkey. Returns 1 or 0."}),
		keyed(1, -1, 1, "RO",
			Command{Name: "exists", Arity: -2, Flags: "readonly fast", Syntax: "key [key ...]", Since: "1.0.0",
				Complexity: linear("keys"), parse: parseExists,
				Summary: "Count how many of the keys exist. A key given twice counts twice."},
			Command{Name: "touch", Arity: -2, Flags: "readonly fast", Syntax: "key [key ...]", Since: "3.2.1",
				Complexity: linear("keys"), parse: parseExists, Summary: "Same as EXISTS."},
		),
		keyed(1, 1, 1, "RO",
			Command{Name: "type", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.0.0", parse: parseType,
				Summary: "Return a key's type: string, hash, list, set or zset, or none if the key does not exist."}),
		keyed(1, 2, 1, "RW access delete; OW update",
			Command{Name: "rename", Arity: 3, Flags: "write", Syntax: "key newkey", Since: "1.0.0", parse: parseRename(true),
				Summary: "Rename a key, overwriting newkey if it exists."},
		),
		keyed(1, 2, 1, "RW access delete; OW insert",
			Command{Name: "renamenx", Arity: 3, Flags: "write fast", Syntax: "key newkey", Since: "1.0.0", parse: parseRename(false),
				Summary: "Rename a key if newkey does not exist. Returns 1 or 0."},
		),
		keyed(1, 2, 1, "RO access; OW update",
			Command{Name: "copy", Arity: -3, Flags: "write denyoom", Syntax: "source destination [DB destination-db] [REPLACE]",
				Since: "6.2.0", parse: parseCopy,
				Summary: "Copy a key with its expiry. Returns 1, or 0 if the source is missing or the destination exists and " +
					"REPLACE is not given."}),
	)
	return grouped("generic", "keyspace", rows)
}

func parseDel(p *parser) request {
	r := request{reply: replyDoneCount}
	for _, k := range p.lookups() {
		r.ops = append(r.ops, &op.Delete{Key: k})
	}
	return r
}

func parseDelEx(p *parser) request {
	d := &op.Delete{Key: p.lookup()}
	switch {
	case !p.more():
		return one(d, replyDone)
	case p.is("IFEQ"):
		d.Cond, d.CondValue = op.IfEqual, p.value()
	case p.is("IFNE"):
		d.Cond, d.CondValue = op.IfOther, p.value()
	default:
		p.fail(errSyntax)
	}
	p.end()
	return one(d, replyDone)
}

func parseDelIfEq(p *parser) request {
	return one(&op.Delete{Key: p.lookup(), Cond: op.IfEqual, CondValue: p.value()}, replyDone)
}

// parseExists reads the keys. op.Version would be cheaper, but it does not see a transaction's own
// writes.
func parseExists(p *parser) request {
	r := request{reply: replyFoundCount}
	for _, k := range p.lookups() {
		r.ops = append(r.ops, &op.GetRaw{Key: k})
	}
	return r
}

func parseType(p *parser) request {
	return one(&op.GetRaw{Key: p.lookup()}, func(w *resp.Writer, a replyInput) {
		if r := a.first(); r.Found {
			w.SimpleString(typeName(mvcc.Type(r.Int)))
			return
		}
		w.SimpleString("none")
	})
}

func parseRename(replace bool) func(p *parser) request {
	return func(p *parser) request {
		m := transfer{from: p.lookup(), to: p.name(), replace: replace, remove: true, verb: "rename"}
		return request{run: func(ctx context.Context, c *call) error {
			moved, found, err := m.run(ctx, c)
			switch {
			case err != nil:
				return err
			case !found:
				return resp.Error(errNoSuchKey)
			case replace:
				c.w.SimpleString("OK")
			default:
				writeFlag(c.w, moved)
			}
			return nil
		}}
	}
}

func parseCopy(p *parser) request {
	m := transfer{from: p.lookup(), to: p.name(), verb: "copy"}
	for p.more() {
		switch {
		case p.is("REPLACE"):
			m.replace = true
		case p.is("DB"):
			m.to = p.database().Qualify(op.ClientName(m.to))
		default:
			p.fail(errSyntax)
		}
	}
	if string(m.from) == string(m.to) {
		p.fail(errSameObject)
	}
	return request{run: func(ctx context.Context, c *call) error {
		moved, _, err := m.run(ctx, c)
		return c.replyFlagUnless(moved, err)
	}}
}

// transfer copies or moves a key with its expiry. The history stays with the source key.
type transfer struct {
	from, to        []byte
	replace, remove bool
	verb            string // the keyspace events are verb_from and verb_to
}

func (m *transfer) run(ctx context.Context, c *call) (moved, found bool, err error) {
	err = c.transact(ctx, func(tx *call) (err error) {
		moved, found, err = m.step(ctx, tx)
		return err
	})
	return moved, found, err
}

func (m *transfer) step(ctx context.Context, tx *call) (moved, found bool, err error) {
	keys, err := tx.all(ctx, []op.Op{&op.GetRaw{Key: m.from}, &op.GetRaw{Key: m.to}})
	switch {
	case err != nil || !keys[0].Found:
		return false, false, err
	case string(m.from) == string(m.to):
		return m.replace, true, nil
	case keys[1].Found && !m.replace:
		return false, true, nil
	}
	err = m.apply(ctx, tx)
	return err == nil, true, err
}

// apply writes the source's value and expiry to the destination. It removes the source first, which
// is the order of Redis's events.
func (m *transfer) apply(ctx context.Context, tx *call) error {
	src, err := tx.one(ctx, &op.Dump{Key: m.from, MaxBytes: uint64(tx.s.h.limits.TransactionBytes)})
	if err != nil {
		return err
	}
	put := &op.Restore{PutRaw: op.PutRaw{Key: m.to, Type: byte(src.Int), Value: src.Value}}
	if src.ExpireAt != 0 {
		put.Expiry = op.Expiry{Mode: op.ExpiryAt, Milli: src.ExpireAt.UnixMilli()}
	}
	if m.remove {
		if _, err = tx.one(coord.WithEvent(ctx, op.Event{Name: m.verb + "_from", Class: 'g'}), &op.Delete{Key: m.from}); err != nil {
			return err
		}
	}
	_, err = tx.one(coord.WithEvent(ctx, op.Event{Name: m.verb + "_to", Class: 'g'}), put)
	return err
}

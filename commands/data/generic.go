package data

import (
	"context"
	"slices"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/txn/coord"
)

func genericRows() []command.Row {
	rows := slices.Concat(
		command.Keyed(1, -1, 1, "RM delete",
			command.Row{Name: "del", Arity: -2, Flags: "write", Syntax: "key [key ...]", Since: "1.0.0",
				Complexity: command.Linear("keys"), Parse: parseDel,
				Summary: "Delete keys atomically. Returns the number of keys deleted."},
			command.Row{Name: "unlink", Arity: -2, Flags: "write fast", Syntax: "key [key ...]", Since: "4.0.0",
				Complexity: command.Linear("keys"), Parse: parseDel, Summary: "Same as DEL."},
		),
		command.Keyed(1, 1, 1, "RW access delete",
			command.Row{Name: "delex", Arity: -2, Flags: "write fast", Syntax: "key [IFEQ comparison-value | IFNE comparison-value]",
				Since: "8.4.0", Parse: parseDelEx,
				Summary: "Delete a key, optionally only if its value equals (IFEQ) or differs from (IFNE) the given one. " +
					"Returns 1 or 0."},
			command.Row{Name: "delifeq", Arity: 3, Flags: "write fast", Syntax: "key value", Since: "9.0.0", Parse: parseDelIfEq,
				Summary: "Delete a key if its value equals the given one, as in Valkey. Returns 1 or 0."}),
		command.Keyed(1, -1, 1, "RO",
			command.Row{Name: "exists", Arity: -2, Flags: "readonly fast", Syntax: "key [key ...]", Since: "1.0.0",
				Complexity: command.Linear("keys"), Parse: parseExists,
				Summary: "Count how many of the keys exist. A key given twice counts twice."},
			command.Row{Name: "touch", Arity: -2, Flags: "readonly fast", Syntax: "key [key ...]", Since: "3.2.1",
				Complexity: command.Linear("keys"), Parse: parseExists, Summary: "Same as EXISTS."},
		),
		command.Keyed(1, 1, 1, "RO",
			command.Row{Name: "type", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.0.0", Parse: parseType,
				Summary: "Return a key's type: string, hash, list, set, zset or stream, or none if the key does not exist."}),
		command.Keyed(1, 2, 1, "RW access delete; OW update",
			command.Row{Name: "rename", Arity: 3, Flags: "write", Syntax: "key newkey", Since: "1.0.0", Parse: parseRename(true),
				Summary: "Rename a key, overwriting newkey if it exists."},
		),
		command.Keyed(1, 2, 1, "RW access delete; OW insert",
			command.Row{Name: "renamenx", Arity: 3, Flags: "write fast", Syntax: "key newkey", Since: "1.0.0", Parse: parseRename(false),
				Summary: "Rename a key if newkey does not exist. Returns 1 or 0."},
		),
		command.Keyed(1, 2, 1, "RO access; OW update",
			command.Row{Name: "copy", Arity: -3, Flags: "write denyoom", Syntax: "source destination [DB destination-db] [REPLACE]",
				Since: "6.2.0", Parse: parseCopy,
				Summary: "Copy a key with its expiry. Returns 1, or 0 if the source is missing or the destination exists and " +
					"REPLACE is not given."}),
	)
	return command.Grouped("generic", "keyspace", rows)
}

func parseDel(p *command.Parser) command.Request {
	r := command.Request{Reply: command.ReplyDoneCount}
	for _, k := range p.Lookups() {
		r.Ops = append(r.Ops, &op.Delete{Key: k})
	}
	return r
}

func parseDelEx(p *command.Parser) command.Request {
	d := &op.Delete{Key: p.Lookup()}
	switch {
	case !p.More():
		return command.One(d, command.ReplyDone)
	case p.Is("IFEQ"):
		d.Cond, d.CondValue = op.IfEqual, p.Value()
	case p.Is("IFNE"):
		d.Cond, d.CondValue = op.IfOther, p.Value()
	default:
		p.Fail(command.ErrSyntax)
	}
	p.End()
	return command.One(d, command.ReplyDone)
}

func parseDelIfEq(p *command.Parser) command.Request {
	return command.One(&op.Delete{Key: p.Lookup(), Cond: op.IfEqual, CondValue: p.Value()}, command.ReplyDone)
}

// parseExists reads the keys. op.Version would be cheaper, but it does not see a transaction's own
// writes.
func parseExists(p *command.Parser) command.Request {
	r := command.Request{Reply: command.ReplyFoundCount}
	for _, k := range p.Lookups() {
		r.Ops = append(r.Ops, &op.GetRaw{Key: k})
	}
	return r
}

func parseType(p *command.Parser) command.Request {
	return command.One(&op.GetRaw{Key: p.Lookup()}, func(w *resp.Writer, a command.ReplyInput) {
		if r := a.First(); r.Found {
			w.SimpleString(r.Key().Type.Info().Name)
			return
		}
		w.SimpleString("none")
	})
}

func parseRename(replace bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		m := transfer{from: p.Lookup(), to: p.Name(), replace: replace, remove: true, verb: "rename"}
		return command.Request{Run: m.run}
	}
}

func parseCopy(p *command.Parser) command.Request {
	m := transfer{from: p.Lookup(), to: p.Name(), verb: "copy"}
	for p.More() {
		switch {
		case p.Is("REPLACE"):
			m.replace = true
		case p.Is("DB"):
			m.to = p.Database().Qualify(op.ClientName(m.to))
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	if string(m.from) == string(m.to) {
		p.Fail(errSameObject)
	}
	return command.Request{Run: m.run}
}

// transfer copies or moves a key with its expiry. The history stays with the source key.
type transfer struct {
	from, to        []byte
	replace, remove bool
	verb            string // the keyspace events are verb_from and verb_to
}

func (m *transfer) run(ctx context.Context, c *command.Call) error {
	var moved, found bool
	err := c.Transact(ctx, func(tx *command.Call) (err error) {
		moved, found, err = m.attempt(ctx, tx)
		return err
	})
	switch {
	case err == nil && m.verb == "rename" && !found:
		return resp.Error(command.ErrNoSuchKey)
	case m.verb == "rename" && m.replace:
		return c.ReplyOKUnless(err)
	}
	return c.ReplyUnless(moved, err)
}

func (m *transfer) attempt(ctx context.Context, tx *command.Call) (moved, found bool, err error) {
	keys, err := tx.All(ctx, []op.Op{&op.GetRaw{Key: m.from}, &op.GetRaw{Key: m.to}})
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
func (m *transfer) apply(ctx context.Context, tx *command.Call) error {
	src, err := tx.One(ctx, &op.Dump{Key: m.from, MaxBytes: uint64(tx.Limits.TransactionBytes)})
	if err != nil {
		return err
	}
	put := &op.Restore{Key: m.to, Type: src.Key().Type, Value: src.Value}
	if src.ExpireAt != 0 {
		put.Expiry = op.Expiry{Mode: op.ExpiryAt, Milli: src.ExpireAt.UnixMilli()}
	}
	if m.remove {
		if _, err = tx.One(coord.WithEvent(ctx, op.Event{Name: m.verb + "_from", Class: 'g'}), &op.Delete{Key: m.from}); err != nil {
			return err
		}
	}
	_, err = tx.One(coord.WithEvent(ctx, op.Event{Name: m.verb + "_to", Class: 'g'}), put)
	return err
}

package data

import (
	"bytes"
	"context"
	"slices"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func setRows() []command.Row {
	const members, keys = "key member [member ...]", "key [key ...]"
	return collectionRows("set", "set", slices.Concat(
		command.Keyed(1, 1, 1, "RW insert",
			command.Row{Name: "sadd", Arity: -3, Flags: "write denyoom fast", Syntax: members, Since: "1.0.0", Parse: parseSAdd,
				Summary: "Add members to a set. Returns the number of new members."}),
		command.Keyed(1, 1, 1, "RW delete",
			command.Row{Name: "srem", Arity: -3, Flags: "write fast", Syntax: members, Since: "1.0.0", Parse: parseSRem,
				Summary: "Remove members from a set. Returns the number removed."}),
		command.Keyed(1, 1, 1, "RW access delete",
			command.Row{Name: "spop", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "1.0.0", Parse: parseSPop,
				Summary: "Remove and return a random member, or count of them."}),
		command.Keyed(1, 2, 1, "RW access delete;RW insert",
			command.Row{Name: "smove", Arity: 4, Flags: "write fast", Syntax: "source destination member", Since: "1.0.0", Parse: parseSMove,
				Summary: "Move a member from one set to another. Returns 1, or 0 if the source does not have it."}),
		command.Keyed(1, 1, 1, "RO",
			command.Row{Name: "scard", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.0.0", Complexity: "O(1)",
				Parse: parseLength(op.TypeSet), Summary: "Return the number of members of a set."},
			command.Row{Name: "sismember", Arity: 3, Flags: "readonly fast", Syntax: "key member", Since: "1.0.0", Parse: parseSIsMember(false),
				Summary: "Return 1 if a set has the member, otherwise 0."}),
		command.Keyed(1, 1, 1, "RO access",
			command.Row{Name: "smismember", Arity: -3, Flags: "readonly fast", Syntax: members, Since: "6.2.0", Parse: parseSIsMember(true),
				Summary: "Like SISMEMBER, for several members."},
			command.Row{Name: "smembers", Arity: 2, Flags: "readonly", Syntax: "key", Since: "1.0.0", Complexity: wholeKey, Parse: parseSMembers,
				Summary: "Return all members of a set, in byte order."},
			command.Row{Name: "srandmember", Arity: -2, Flags: "readonly", Syntax: "key [count]", Since: "1.0.0", Parse: parseSample(op.TypeSet, ""),
				Summary: "Return a random member, or count distinct members. A negative count allows repeats."},
			command.Row{Name: "sscan", Arity: -3, Flags: "readonly", Syntax: "key cursor [MATCH pattern] [COUNT count]", Since: "2.8.0",
				Parse: parseElementScan(op.TypeSet), Summary: "Iterate over the members of a set."}),
		command.Keyed(1, -1, 1, "RO access",
			command.Row{Name: "sunion", Arity: -2, Flags: "readonly", Syntax: keys, Since: "1.0.0", Complexity: wholeKeys,
				Parse: parseSetAlgebra(union, false), Summary: "Return the members of any of the sets."},
			command.Row{Name: "sinter", Arity: -2, Flags: "readonly", Syntax: keys, Since: "1.0.0", Complexity: wholeKeys,
				Parse: parseSetAlgebra(intersection, false), Summary: "Return the members that all the sets have."},
			command.Row{Name: "sdiff", Arity: -2, Flags: "readonly", Syntax: keys, Since: "1.0.0", Complexity: wholeKeys,
				Parse: parseSetAlgebra(difference, false), Summary: "Return the members of the first set that no other has."}),
		command.Keyed(1, -1, 1, "OW update;RO access",
			command.Row{Name: "sunionstore", Arity: -3, Flags: "write denyoom", Syntax: "destination " + keys, Since: "1.0.0", Complexity: wholeKeys,
				Parse: parseSetAlgebra(union, true), Summary: "Store the result of SUNION. Returns its size."},
			command.Row{Name: "sdiffstore", Arity: -3, Flags: "write denyoom", Syntax: "destination " + keys, Since: "1.0.0", Complexity: wholeKeys,
				Parse: parseSetAlgebra(difference, true), Summary: "Store the result of SDIFF. Returns its size."}),
		command.Keyed(1, -1, 1, "RW update;RO access",
			command.Row{Name: "sinterstore", Arity: -3, Flags: "write denyoom", Syntax: "destination " + keys, Since: "1.0.0", Complexity: wholeKeys,
				Parse: parseSetAlgebra(intersection, true), Summary: "Store the result of SINTER. Returns its size."}),
		[]command.Row{{Name: "sintercard", Arity: -3, Flags: "readonly movablekeys", NumKeysAt: 1, Access: "RO access", Since: "7.0.0",
			Syntax: "numkeys " + keys + " [LIMIT limit]", Complexity: wholeKeys, Parse: parseSInterCard,
			Summary: "Return the size of the result of SINTER, or limit if that is smaller."}}))
}

func parseSAdd(p *command.Parser) command.Request {
	return command.One(&op.SetAdd{Key: p.Name(), Members: p.Elements()}, command.ReplyInt)
}

func parseSRem(p *command.Parser) command.Request {
	return command.One(&op.SetRemove{Key: p.Lookup(), Members: p.Words()}, command.ReplyInt)
}

func parseSMembers(p *command.Parser) command.Request {
	return command.One(&op.SetMembers{Key: p.Lookup()}, replyMembers)
}

func parseSPop(p *command.Parser) command.Request {
	o := &op.SetPop{Key: p.Lookup(), Count: 1, Seed: p.Rand()}
	if len(p.Args) > 1 {
		p.Fail(command.ErrSyntax)
	}
	if !p.More() {
		return command.One(o, replyElement)
	}
	o.Count = p.AtLeast(0, command.ErrNotPositive)
	return command.One(o, replyMembers)
}

func parseSIsMember(several bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		return command.One(&op.SetHas{Key: p.Lookup(), Members: p.Words()}, func(w *resp.Writer, a command.ReplyInput) {
			if several {
				w.Array(len(a.First().Items))
			}
			for _, it := range a.First().Items {
				command.WriteFlag(w, !it.Deleted)
			}
		})
	}
}

func parseSMove(p *command.Parser) command.Request {
	source, to, member := p.Lookup(), p.Name(), p.Elements()
	return command.Transaction(func(ctx context.Context, tx *command.Call) (any, error) {
		return moveMember(ctx, tx, source, to, member)
	})
}

func moveMember(ctx context.Context, tx *command.Call, source, to []byte, member [][]byte) (moved bool, err error) {
	has, err := tx.One(ctx, &op.SetHas{Key: source, Members: member})
	if err != nil || !has.Found {
		return false, err
	}
	if _, err = tx.One(ctx, &op.Length{Key: to, Type: op.TypeSet}); err != nil {
		return false, err
	}
	if has.Items[0].Deleted || bytes.Equal(source, to) {
		return !has.Items[0].Deleted, nil
	}
	if _, err = tx.One(ctx, &op.SetRemove{Key: source, Members: member}); err != nil {
		return false, err
	}
	if _, err = tx.One(ctx, &op.SetAdd{Key: to, Members: member}); err != nil {
		_, _ = tx.One(ctx, &op.SetAdd{Key: source, Members: member}) // MULTI continues after an error
	}
	return err == nil, err
}

func parseSetAlgebra(operator setOperator, store bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		var to []byte
		if store {
			to = p.Name()
		}
		a := &algebra{operator: operator, keys: p.Lookups()}
		if store {
			return storeRequest(p, to, op.TypeSet, a.compute)
		}
		return computeRequest(a.compute, func(w *resp.Writer, members []op.Scored) {
			w.Set(len(members))
			for _, m := range members {
				w.Bulk(m.Member)
			}
		})
	}
}

func parseSInterCard(p *command.Parser) command.Request {
	n := p.AtLeast(1, errNoNumKeys)
	if n > int64(len(p.Args)) {
		p.Fail("ERR Number of keys can't be greater than number of args")
	}
	if p.Err != "" {
		return command.Request{}
	}
	return interCardRequest(p, &algebra{operator: intersection, keys: p.SomeLookups(n)})
}

package commands

import (
	"bytes"
	"context"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/mvcc"
)

func setRows() []Command {
	const members, keys = "key member [member ...]", "key [key ...]"
	return collectionRows("set", "set", slices.Concat(
		keyed(1, 1, 1, "RW insert",
			Command{Name: "sadd", Arity: -3, Flags: "write denyoom fast", Syntax: members, Since: "1.0.0", parse: parseSAdd,
				Summary: "Add members to a set. Returns the number of new members."}),
		keyed(1, 1, 1, "RW delete",
			Command{Name: "srem", Arity: -3, Flags: "write fast", Syntax: members, Since: "1.0.0", parse: parseSRem,
				Summary: "Remove members from a set. Returns the number removed."}),
		keyed(1, 1, 1, "RW access delete",
			Command{Name: "spop", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "1.0.0", parse: parseSPop,
				Summary: "Remove and return a random member, or count of them."}),
		keyed(1, 2, 1, "RW access delete;RW insert",
			Command{Name: "smove", Arity: 4, Flags: "write fast", Syntax: "source destination member", Since: "1.0.0", parse: parseSMove,
				Summary: "Move a member from one set to another. Returns 1, or 0 if the source does not have it."}),
		keyed(1, 1, 1, "RO",
			Command{Name: "scard", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.0.0", Complexity: "O(1)",
				parse: parseLength(mvcc.TypeSet), Summary: "Return the number of members of a set."},
			Command{Name: "sismember", Arity: 3, Flags: "readonly fast", Syntax: "key member", Since: "1.0.0", parse: parseSIsMember(false),
				Summary: "Return 1 if a set has the member, otherwise 0."}),
		keyed(1, 1, 1, "RO access",
			Command{Name: "smismember", Arity: -3, Flags: "readonly fast", Syntax: members, Since: "6.2.0", parse: parseSIsMember(true),
				Summary: "Like SISMEMBER, for several members."},
			Command{Name: "smembers", Arity: 2, Flags: "readonly", Syntax: "key", Since: "1.0.0", Complexity: wholeKey, parse: parseSMembers,
				Summary: "Return all members of a set, in byte order."},
			Command{Name: "srandmember", Arity: -2, Flags: "readonly", Syntax: "key [count]", Since: "1.0.0", parse: parseSample(mvcc.TypeSet, ""),
				Summary: "Return a random member, or count distinct members. A negative count allows repeats."},
			Command{Name: "sscan", Arity: -3, Flags: "readonly", Syntax: "key cursor [MATCH pattern] [COUNT count]", Since: "2.8.0",
				parse: parseElementScan(mvcc.TypeSet), Summary: "Iterate over the members of a set."}),
		keyed(1, -1, 1, "RO access",
			Command{Name: "sunion", Arity: -2, Flags: "readonly", Syntax: keys, Since: "1.0.0", Complexity: wholeKeys,
				parse: parseSetAlgebra(union, false), Summary: "Return the members of any of the sets."},
			Command{Name: "sinter", Arity: -2, Flags: "readonly", Syntax: keys, Since: "1.0.0", Complexity: wholeKeys,
				parse: parseSetAlgebra(intersection, false), Summary: "Return the members that all the sets have."},
			Command{Name: "sdiff", Arity: -2, Flags: "readonly", Syntax: keys, Since: "1.0.0", Complexity: wholeKeys,
				parse: parseSetAlgebra(difference, false), Summary: "Return the members of the first set that no other has."}),
		keyed(1, -1, 1, "OW update;RO access",
			Command{Name: "sunionstore", Arity: -3, Flags: "write denyoom", Syntax: "destination " + keys, Since: "1.0.0", Complexity: wholeKeys,
				parse: parseSetAlgebra(union, true), Summary: "Store the result of SUNION. Returns its size."},
			Command{Name: "sdiffstore", Arity: -3, Flags: "write denyoom", Syntax: "destination " + keys, Since: "1.0.0", Complexity: wholeKeys,
				parse: parseSetAlgebra(difference, true), Summary: "Store the result of SDIFF. Returns its size."}),
		keyed(1, -1, 1, "RW update;RO access",
			Command{Name: "sinterstore", Arity: -3, Flags: "write denyoom", Syntax: "destination " + keys, Since: "1.0.0", Complexity: wholeKeys,
				parse: parseSetAlgebra(intersection, true), Summary: "Store the result of SINTER. Returns its size."}),
		[]Command{{Name: "sintercard", Arity: -3, Flags: "readonly movablekeys", NumKeysAt: 1, Access: "RO access", Since: "7.0.0",
			Syntax: "numkeys " + keys + " [LIMIT limit]", Complexity: wholeKeys, parse: parseSInterCard,
			Summary: "Return the size of the result of SINTER, or limit if that is smaller."}}))
}

func parseSAdd(p *parser) request {
	return one(&op.SetAdd{Key: p.name(), Members: p.elements()}, replyInt)
}

func parseSRem(p *parser) request {
	return one(&op.SetRemove{Key: p.lookup(), Members: p.words()}, replyInt)
}

func parseSMembers(p *parser) request { return one(&op.SetMembers{Key: p.lookup()}, replyMembers) }

func parseSPop(p *parser) request {
	o := &op.SetPop{Key: p.lookup(), Count: 1, Seed: p.h.rand()}
	if len(p.args) > 1 {
		p.fail(errSyntax)
	}
	if !p.more() {
		return one(o, replyElement)
	}
	o.Count = p.atLeast(0, errNotPositive)
	return one(o, replyMembers)
}

func parseSIsMember(several bool) func(p *parser) request {
	return func(p *parser) request {
		return one(&op.SetHas{Key: p.lookup(), Members: p.words()}, func(w *resp.Writer, a replyInput) {
			if several {
				w.Array(len(a.first().Items))
			}
			for _, it := range a.first().Items {
				writeFlag(w, !it.Deleted)
			}
		})
	}
}

func parseSMove(p *parser) request {
	source, to, member := p.lookup(), p.name(), p.elements()
	return request{run: func(ctx context.Context, c *call) error {
		var moved bool
		err := c.transact(ctx, func(tx *call) (err error) {
			moved, err = moveMember(ctx, tx, source, to, member)
			return err
		})
		return c.replyFlagUnless(moved, err)
	}}
}

func moveMember(ctx context.Context, tx *call, source, to []byte, member [][]byte) (moved bool, err error) {
	has, err := tx.one(ctx, &op.SetHas{Key: source, Members: member})
	if err != nil || !has.Found {
		return false, err
	}
	if _, err = tx.one(ctx, &op.Length{Key: to, Type: byte(mvcc.TypeSet)}); err != nil {
		return false, err
	}
	if has.Items[0].Deleted || bytes.Equal(source, to) {
		return !has.Items[0].Deleted, nil
	}
	if _, err = tx.one(ctx, &op.SetRemove{Key: source, Members: member}); err != nil {
		return false, err
	}
	if _, err = tx.one(ctx, &op.SetAdd{Key: to, Members: member}); err != nil {
		_, _ = tx.one(ctx, &op.SetAdd{Key: source, Members: member}) // MULTI continues after an error
	}
	return err == nil, err
}

func parseSetAlgebra(operator setOperator, store bool) func(p *parser) request {
	return func(p *parser) request {
		var to []byte
		if store {
			to = p.name()
		}
		a := &algebra{operator: operator, keys: p.lookups()}
		if store {
			return storeRequest(p, to, mvcc.TypeSet, a.compute)
		}
		return computeRequest(a.compute, func(w *resp.Writer, members []op.Scored) {
			w.Set(len(members))
			for _, m := range members {
				w.Bulk(m.Member)
			}
		})
	}
}

func parseSInterCard(p *parser) request {
	n := p.atLeast(1, errNoNumKeys)
	if n > int64(len(p.args)) {
		p.fail("ERR Number of keys can't be greater than number of args")
	}
	if p.err != "" {
		return request{}
	}
	return interCardRequest(p, &algebra{operator: intersection, keys: p.someLookups(n)})
}

package commands

import (
	"context"
	"math"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/keys"
)

func counterRows() []Command {
	const flags = "write denyoom fast"
	return grouped("strings", "string", keyed(1, 1, 1, "RW access update",
		Command{Name: "incr", Arity: 2, Flags: flags, Syntax: "key", Since: "1.0.0", Summary: "Adds 1 to the integer that a key holds.", parse: parseIncr(1)},
		Command{Name: "decr", Arity: 2, Flags: flags, Syntax: "key", Since: "1.0.0", Summary: "Takes 1 from the integer that a key holds.", parse: parseIncr(-1)},
		Command{Name: "incrby", Arity: 3, Flags: flags, Syntax: "key increment", Since: "1.0.0", Summary: "Adds to the integer that a key holds.", parse: parseIncrBy},
		Command{Name: "decrby", Arity: 3, Flags: flags, Syntax: "key decrement", Since: "1.0.0", Summary: "Takes from the integer that a key holds.", parse: parseDecrBy},
		Command{Name: "incrbyfloat", Arity: 3, Flags: flags, Syntax: "key increment", Since: "2.6.0", Summary: "Adds to the number that a key holds.", parse: parseIncrByFloat},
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

func replyText(w *resp.Writer, a answer) { w.Bulk(a.first().Value) }

// addDecimal does what o would, with a number of more digits than that can hold: it reads, adds and writes in a transaction.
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
			_, err = tx.one(ctx, write(sum))
			return err
		})
		if err == nil {
			c.w.Bulk(sum)
		}
		return err
	}}
}

package commands

import (
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func expiryRows() []Command {
	const cond = " [NX | XX | GT | LT]"
	set := keyed(1, 1, 1, "RW update",
		Command{Name: "expire", Arity: -3, Flags: "write fast", Syntax: "key seconds" + cond, Since: "1.0.0",
			parse: parseExpire(op.ExpiryIn, second), Summary: "Set a key's time to live in seconds."},
		Command{Name: "pexpire", Arity: -3, Flags: "write fast", Syntax: "key milliseconds" + cond, Since: "2.6.0",
			parse: parseExpire(op.ExpiryIn, milli), Summary: "Set a key's time to live in milliseconds."},
		Command{Name: "expireat", Arity: -3, Flags: "write fast", Syntax: "key unix-time-seconds" + cond, Since: "1.2.0",
			parse: parseExpire(op.ExpiryAt, second), Summary: "Set a key's expiry as a Unix time in seconds."},
		Command{Name: "pexpireat", Arity: -3, Flags: "write fast", Syntax: "key unix-time-milliseconds" + cond, Since: "2.6.0",
			parse: parseExpire(op.ExpiryAt, milli), Summary: "Set a key's expiry as a Unix time in milliseconds."},
		Command{Name: "persist", Arity: 2, Flags: "write fast", Syntax: "key", Since: "2.2.0", parse: parsePersist,
			Summary: "Remove a key's expiry."},
	)
	get := keyed(1, 1, 1, "RO access",
		Command{Name: "ttl", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.0.0", parse: parseTTL(second),
			Summary: "Return a key's time to live in seconds, -1 if it has no expiry, or -2 if it does not exist."},
		Command{Name: "pttl", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "2.6.0", parse: parseTTL(milli),
			Summary: "Return a key's time to live in milliseconds, -1 if it has no expiry, or -2 if it does not exist."},
		Command{Name: "expiretime", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "7.0.0", parse: parseExpireTime(second),
			Summary: "Return a key's expiry as a Unix time in seconds."},
		Command{Name: "pexpiretime", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "7.0.0", parse: parseExpireTime(milli),
			Summary: "Return a key's expiry as a Unix time in milliseconds."},
	)
	return grouped("generic", "keyspace", append(set, get...))
}

func parseExpire(mode op.ExpiryMode, unit int64) func(p *parser) request {
	return func(p *parser) request {
		key, raw := p.lookup(), p.next()
		conds := takeExpireConds(p)
		v := p.toInt(raw)
		return one(&op.Expire{Key: key, Expiry: p.expiryAny(mode, unit, v), Conds: conds}, replyDone)
	}
}

// takeExpireConds consumes the conditions of EXPIRE and rejects contradictory ones with Redis's
// errors.
func takeExpireConds(p *parser) (conds op.ExpireCond) {
	for p.more() {
		switch {
		case p.is("NX"):
			conds |= op.ExpireNone
		case p.is("XX"):
			conds |= op.ExpireAny
		case p.is("GT"):
			conds |= op.ExpireLater
		case p.is("LT"):
			conds |= op.ExpireSooner
		default:
			p.fail("ERR Unsupported option " + quoteArg(p.next(), 128))
		}
	}
	const both = op.ExpireLater | op.ExpireSooner
	switch {
	case conds&op.ExpireNone != 0 && conds != op.ExpireNone:
		p.fail(errExpireNX)
	case conds&both == both:
		p.fail(errExpireGTLT)
	}
	return conds
}

func parsePersist(p *parser) request {
	return one(&op.Expire{Key: p.lookup(), Expiry: op.Expiry{Mode: op.ExpiryClear}}, replyDone)
}

func parseTTL(unit int64) func(p *parser) request {
	return func(p *parser) request {
		r := one(&op.GetRaw{Key: p.lookup()}, func(w *resp.Writer, a replyInput) {
			writeTTL(w, &a.first().Result, remaining(a.first().ExpireAt, a.now), unit)
		})
		r.needsNow = true
		return r
	}
}

func parseExpireTime(unit int64) func(p *parser) request {
	return func(p *parser) request {
		return one(&op.GetRaw{Key: p.lookup()}, func(w *resp.Writer, a replyInput) {
			writeTTL(w, &a.first().Result, a.first().ExpireAt.UnixMilli(), unit)
		})
	}
}

// writeTTL rounds to the nearest unit, as Redis does.
func writeTTL(w *resp.Writer, r *op.Result, ms, unit int64) {
	switch {
	case !r.Found:
		w.Int(-2)
	case r.ExpireAt == 0:
		w.Int(-1)
	default:
		w.Int(ms/unit + (ms%unit+unit/2)/unit)
	}
}

package data

import (
	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func expiryRows() []command.Row {
	const cond = " [NX | XX | GT | LT]"
	set := command.Keyed(1, 1, 1, "RW update",
		command.Row{Name: "expire", Arity: -3, Flags: "write fast", Syntax: "key seconds" + cond, Since: "1.0.0",
			Parse: ParseExpire(op.ExpiryIn, command.Second), Summary: "Set a key's time to live in seconds."},
		command.Row{Name: "pexpire", Arity: -3, Flags: "write fast", Syntax: "key milliseconds" + cond, Since: "2.6.0",
			Parse: ParseExpire(op.ExpiryIn, command.Milli), Summary: "Set a key's time to live in milliseconds."},
		command.Row{Name: "expireat", Arity: -3, Flags: "write fast", Syntax: "key unix-time-seconds" + cond, Since: "1.2.0",
			Parse: ParseExpire(op.ExpiryAt, command.Second), Summary: "Set a key's expiry as a Unix time in seconds."},
		command.Row{Name: "pexpireat", Arity: -3, Flags: "write fast", Syntax: "key unix-time-milliseconds" + cond, Since: "2.6.0",
			Parse: ParseExpire(op.ExpiryAt, command.Milli), Summary: "Set a key's expiry as a Unix time in milliseconds."},
		command.Row{Name: "persist", Arity: 2, Flags: "write fast", Syntax: "key", Since: "2.2.0", Parse: ParsePersist,
			Summary: "Remove a key's expiry."},
	)
	get := command.Keyed(1, 1, 1, "RO access",
		command.Row{Name: "ttl", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.0.0", Parse: ParseTTL(command.Second),
			Summary: "Return a key's time to live in seconds, -1 if it has no expiry, or -2 if it does not exist."},
		command.Row{Name: "pttl", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "2.6.0", Parse: ParseTTL(command.Milli),
			Summary: "Return a key's time to live in milliseconds, -1 if it has no expiry, or -2 if it does not exist."},
		command.Row{Name: "expiretime", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "7.0.0", Parse: parseExpireTime(command.Second),
			Summary: "Return a key's expiry as a Unix time in seconds."},
		command.Row{Name: "pexpiretime", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "7.0.0", Parse: parseExpireTime(command.Milli),
			Summary: "Return a key's expiry as a Unix time in milliseconds."},
	)
	return command.Grouped("generic", "keyspace", append(set, get...))
}

func ParseExpire(mode op.ExpiryMode, unit int64) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		key, raw := p.Lookup(), p.Next()
		conds := takeExpireConds(p)
		v := p.ToInt(raw)
		return command.One(&op.Expire{Key: key, Expiry: p.ExpiryAny(mode, unit, v), Conds: conds}, command.ReplyDone)
	}
}

// takeExpireConds consumes the conditions of EXPIRE and rejects contradictory ones with Redis's
// errors.
func takeExpireConds(p *command.Parser) (conds op.ExpireCond) {
	for p.More() {
		switch {
		case p.Is("NX"):
			conds |= op.ExpireNone
		case p.Is("XX"):
			conds |= op.ExpireAny
		case p.Is("GT"):
			conds |= op.ExpireLater
		case p.Is("LT"):
			conds |= op.ExpireSooner
		default:
			p.Fail("ERR Unsupported option " + command.QuoteArg(p.Next(), 128))
		}
	}
	const both = op.ExpireLater | op.ExpireSooner
	switch {
	case conds&op.ExpireNone != 0 && conds != op.ExpireNone:
		p.Fail(errExpireNX)
	case conds&both == both:
		p.Fail(errExpireGTLT)
	}
	return conds
}

func ParsePersist(p *command.Parser) command.Request {
	return command.One(&op.Expire{Key: p.Lookup(), Expiry: op.Expiry{Mode: op.ExpiryClear}}, command.ReplyDone)
}

func ParseTTL(unit int64) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		r := command.One(&op.GetRaw{Key: p.Lookup()}, func(w *resp.Writer, a command.ReplyInput) {
			writeTTL(w, &a.First().Result, command.Remaining(a.First().ExpireAt, a.Now), unit)
		})
		r.NeedsNow = true
		return r
	}
}

func parseExpireTime(unit int64) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		return command.One(&op.GetRaw{Key: p.Lookup()}, func(w *resp.Writer, a command.ReplyInput) {
			writeTTL(w, &a.First().Result, a.First().ExpireAt.UnixMilli(), unit)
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

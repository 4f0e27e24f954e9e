package coordination

import (
	"context"
	"math"
	"slices"
	"time"

	"kahuna/commands/command"
	"kahuna/commands/data"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/locks"
)

func lockRows() []command.Row {
	rows := slices.Concat(
		command.Keyed(1, 1, 1, "RW access update",
			command.Row{Name: "lock", Arity: -4, Flags: "write denyoom blocking fast",
				Syntax: "name owner ttl-milliseconds [WAIT wait-milliseconds [WAITED milliseconds] [KEEP]] [SHARED | PERMITS count] [LEASE id [HOLDER holder]] [REPLACE token]",
				Parse:  parseLock,
				Summary: "Acquire a lock with a TTL. Returns the fencing token, or nil if another owner holds the lock. An " +
					"owner that already holds it gets the same token. WAIT queues in arrival order. WAITED and KEEP let several calls " +
					"share one place in the queue. SHARED allows many shared " +
					"holders and excludes an exclusive one. PERMITS allows up to count holders, which must all give the same " +
					"count. With LEASE, ttl-milliseconds must be 0 and the hold lasts as long as that lease. With HOLDER it " +
					"fails if the lease has another holder. With REPLACE, a hold that the owner has must have that token (0 allows none), and is exchanged for one with a new token."},
			command.Row{Name: "unlock", Arity: -3, Flags: "write fast", Syntax: "name owner [TOKEN token] [LEASE id HOLDER holder]", Parse: parseUnlock,
				Summary: "Release a lock. Returns 1, or 0 if owner does not hold it. With TOKEN, only the hold with that " +
					"fencing token is released, so a request that arrives late cannot end a later hold. With LEASE and HOLDER it " +
					"fails if that lease has another holder, and returns 0 if the lease has ended."},
			command.Row{Name: "lockextend", Arity: -4, Flags: "write fast", Syntax: "name owner ttl-milliseconds [TOKEN token]",
				Parse: parseLockExtend,
				Summary: "Reset a lock's TTL to ttl-milliseconds from now. Returns the fencing token, or nil if owner does not hold the " +
					"lock. With TOKEN, only the hold with that fencing token is extended."},
			command.Row{Name: "lockbreak", Arity: -2, Audit: command.AuditArgs, Flags: "write admin", Syntax: "name [owner [TOKEN token]]",
				Parse: parseLockBreak,
				Summary: "Force-release a lock for one owner or all. Returns the number of holders removed. The next token is larger. " +
					"With TOKEN, only the hold with that fencing token is removed."},
		),
		command.Keyed(1, 1, 1, "RO access",
			command.Row{Name: "lockassert", Arity: 3, Flags: "readonly fast", Syntax: "name token", Parse: parseLockAssert,
				Complexity: command.Linear("older holders of the lock"),
				Summary: "Return OK if the fencing token holds the lock, and otherwise a NOTHELD error. In MULTI, BEGIN or a " +
					"script, the whole transaction then commits only while the token holds the lock. After any error of this " +
					"command, the transaction has no effect."},
			command.Row{Name: "lockinfo", Arity: -2, Flags: "readonly fast", Syntax: "name [OWNER owner | ASOF time]", Parse: parseLockInfo,
				Summary: "Return a lock's name, mode, permits, holders and number of waiters as a map, or nil if it is free. " +
					"OWNER lists only that holder, at a cost that does not depend on the others, and returns nil if owner " +
					"does not hold the lock. ASOF shows an earlier state, in which the number of waiters is nil and each ttl-ms is a lower bound."}),
		lockViewRows(),
		[]command.Row{{Name: "lockscan", Arity: -2, Flags: "readonly", Syntax: "cursor [MATCH pattern] [COUNT count]",
			Complexity: data.ScanComplexity, Parse: data.ParseScan(op.SpaceLock), Summary: "Iterate over the names of held locks, like SCAN."}},
	)
	for i := range rows {
		rows[i].KeySpace = op.SpaceLock
	}
	return command.Grouped("locks", "lock", rows)
}

func parseLock(p *command.Parser) command.Request {
	o := &op.LockAcquire{Name: p.Name(), Owner: p.Name()}
	o.Since = p.Backend.LockSince(o.Name)
	untimed := slices.ContainsFunc(p.Args, func(a []byte) bool { return command.EqualFold(a, "LEASE") })
	if !untimed {
		o.TTLMilli = p.TTL()
	} else if p.Int() != 0 {
		p.Fail(errLeaseTTL)
	}
	waitMilli, mode, pre := int64(-1), false, command.Preconditions{}
	waiting := wait.Lock{Acquire: o}
	for p.More() {
		switch {
		case waitMilli < 0 && p.Is("WAIT"):
			waitMilli = p.WaitMilli()
			parseSlice(p, &waiting)
		case !mode && p.Is("SHARED"):
			mode, o.Shared = true, true
		case !mode && p.Is("PERMITS"):
			mode, o.Permits = true, uint32(p.Positive(permitsMax))
		case pre.TakeLease(p, op.Holder(o.Name, o.Owner)):
			o.Lease = pre.Attach.ID
			if binding, given := parseHolder(p); given {
				pre.Holder = &op.LeaseHeld{ID: o.Lease, Caller: pre.Attach.Caller, Binding: binding}
			}
		case !o.Replace && p.Is("REPLACE"):
			o.Replace = true
			o.Token = op.Timestamp(p.AtLeast(0, command.ErrNotPositive))
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	if o.Lease != 0 && p.Conn.Gone != nil && p.Conn.Gone() {
		// The command may have waited in the socket of a stalled node, so its client's UNLOCK may be older than it.
		o.Since = o.Since.Add(-locks.SinceAgeMax.Milliseconds() / 2)
	}
	r := command.One(o, command.ReplyIntOrNil)
	if pre.Any() {
		r = command.Request{Run: pre.Request(o, command.ReplyIntOrNil).Run}
	}
	if waitMilli > 0 {
		r.Block = func(ctx context.Context, c *command.Call, _ time.Time) (*command.Wait, error) {
			return awaitLock(ctx, c, waiting, pre, time.Duration(waitMilli)*time.Millisecond)
		}
	}
	return r
}

// waitedMax bounds WAITED, so that sums of times cannot overflow.
const waitedMax = 100 * 365 * 24 * time.Hour

// parseSlice parses the options that may follow WAIT.
func parseSlice(p *command.Parser, l *wait.Lock) {
	if p.Is("WAITED") {
		waited := p.Between(0, waitedMax.Milliseconds(), "ERR WAITED must be the milliseconds since the wait began")
		l.Waited = time.Duration(waited) * time.Millisecond
	}
	l.Keep = p.Is("KEEP")
}

// permitsMax is the maximum size of a semaphore.
const permitsMax = 1 << 20

func parseUnlock(p *command.Parser) command.Request {
	o := &op.LockRelease{Name: p.Lookup(), Owner: p.Name()}
	var held *op.LeaseHeld
	for p.More() {
		switch {
		case o.Token == 0 && p.Is("TOKEN"):
			o.Token = op.Timestamp(p.Positive(math.MaxInt64))
		case held == nil && p.Is("LEASE"):
			held = &op.LeaseHeld{ID: command.TakeLeaseID(p), Caller: p.Host.Caller(), Binding: takeHolder(p)}
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	if held == nil || p.EmptyName {
		return command.One(o, command.ReplyDone)
	}
	return releaseAsHolder(p, held, o)
}

func parseLockExtend(p *command.Parser) command.Request {
	o := &op.LockExtend{Name: p.Lookup(), Owner: p.Name(), TTLMilli: p.TTL(), Token: parseToken(p)}
	return command.One(o, command.ReplyIntOrNil)
}

// parseToken parses the option TOKEN, which ends the command. It returns 0 without it.
func parseToken(p *command.Parser) (token op.Timestamp) {
	if p.Is("TOKEN") {
		token = op.Timestamp(p.Positive(math.MaxInt64))
	}
	p.End()
	return token
}

func parseLockBreak(p *command.Parser) command.Request {
	o := &op.LockBreak{Name: p.Lookup(), AnyOwner: true}
	if p.More() {
		o.Owner, o.AnyOwner = p.Name(), false
		o.Token = parseToken(p)
	}
	return command.One(o, command.ReplyInt)
}

func parseLockAssert(p *command.Parser) command.Request {
	return command.One(&op.LockHeld{Name: p.Name(), Token: op.Timestamp(p.Positive(math.MaxInt64)), Asserted: true}, command.ReplyOK)
}

func parseLockInfo(p *command.Parser) command.Request {
	name, at := p.Lookup(), p.OptionalAsOf()
	o := &op.LockInfo{Name: name}
	if !at.Given && p.Is("OWNER") {
		o.Owner = p.Name()
	}
	p.End()
	if at.Given {
		return historicalRequest(p, at, command.One(&op.LockInfoAt{Name: name}, replyHistoricalLock(name)))
	}
	present := !p.Host.ReadsPast() // The leader reports the waiters and the remaining times of the present.
	return command.One(o, func(w *resp.Writer, a command.ReplyInput) {
		if !a.First().Found || a.First().Lock == nil {
			w.Null()
			return
		}
		writeLock(w, name, a.First().Lock, command.OrNil(a.First().Waiters(), present), func(h op.Hold) any {
			return command.OrNil(h.TTLMilli, present)
		})
	})
}

// replyHistoricalLock writes a lock's state at an earlier time. The number of waiters is nil, because queues are not
// stored. The remaining times are lower bounds, because a TTL runs on the leader's clock and never ends early.
func replyHistoricalLock(name []byte) command.ReplyFunc {
	return command.IfFound(func(w *resp.Writer, a command.ReplyInput) {
		writeLock(w, name, a.First().Lock, nil, func(h op.Hold) any {
			return max(0, h.TTLMilli-(a.Now.UnixMilli()-h.Granted.UnixMilli()))
		})
	})
}

// lockMode returns the mode and the number of permits as replies show them.
func lockMode(l *op.LockState) (mode string, permits uint32) {
	switch {
	case l.Shared:
		return "shared", 0
	case l.Permits > 1:
		return "permits", l.Permits
	}
	return "exclusive", 1
}

func writeLock(w *resp.Writer, name []byte, l *op.LockState, waiting any, ttl func(op.Hold) any) {
	mode, permits := lockMode(l)
	holders := command.WriterFunc(func(w *resp.Writer) {
		w.Array(len(l.Holds))
		for _, h := range l.Holds {
			fields := command.Map{{"owner", h.Owner}, {"token", h.Token}, {"ttl-ms", ttl(h)}}
			if h.Lease != 0 {
				fields = command.Map{{"owner", h.Owner}, {"token", h.Token}, {"ttl-ms", -1}, {"lease", h.Lease}}
			}
			command.Write(w, fields)
		}
	})
	command.Write(w, command.Map{{"name", op.ClientName(name)}, {"mode", mode}, {"permits", permits},
		{"holders", holders}, {"waiting", waiting}})
}

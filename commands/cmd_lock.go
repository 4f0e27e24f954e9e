package commands

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/base/yield"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func lockRows() []Command {
	rows := slices.Concat(
		keyed(1, 1, 1, "RW access update",
			Command{Name: "lock", Arity: -4, Flags: "write denyoom blocking fast",
				Syntax: "name owner ttl-milliseconds [WAIT wait-milliseconds] [SHARED | PERMITS count] [LEASE id]", parse: parseLock,
				Summary: "Acquire a lock with a lease. Returns the fencing token, or nil if another owner holds the lock. An " +
					"owner that already holds it gets the same token. WAIT queues in arrival order. SHARED allows many shared " +
					"holders and excludes an exclusive one. PERMITS allows up to count holders, which must all give the same " +
					"count. With LEASE, ttl-milliseconds must be 0 and the hold lasts as long as that lease."},
			Command{Name: "unlock", Arity: 3, Flags: "write fast", Syntax: "name owner", parse: parseUnlock,
				Summary: "Release a lock. Returns 1, or 0 if owner does not hold it."},
			Command{Name: "lockextend", Arity: 4, Flags: "write fast", Syntax: "name owner ttl-milliseconds", parse: parseLockExtend,
				Summary: "Reset a lease to ttl-milliseconds from now. Returns the fencing token, or nil if owner does not hold the lock."},
			Command{Name: "lockbreak", Arity: -2, Audit: auditArgs, Flags: "write admin", Syntax: "name [owner]", parse: parseLockBreak,
				Summary: "Force-release a lock for one owner or all. Returns the number of holders removed. The next token is larger."},
		),
		keyed(1, 1, 1, "RO access",
			Command{Name: "lockinfo", Arity: -2, Flags: "readonly fast", Syntax: "name [ASOF time]", parse: parseLockInfo,
				Summary: "Return a lock's name, mode, permits, holders and number of waiters as a map, or nil if it is free. " +
					"ASOF shows an earlier state."}),
		lockViewRows(),
		[]Command{{Name: "lockscan", Arity: -2, Flags: "readonly", Syntax: "cursor [MATCH pattern] [COUNT count]",
			Complexity: scanComplexity, parse: parseScan(op.SpaceLock), Summary: "Iterate over the names of held locks, like SCAN."}},
	)
	for i := range rows {
		rows[i].KeySpace = op.SpaceLock
	}
	return grouped("locks", "lock", rows)
}

func parseLock(p *parser) request {
	o := &op.LockAcquire{Name: p.name(), Owner: p.name()}
	untimed := slices.ContainsFunc(p.args, func(a []byte) bool { return equalFold(a, "LEASE") })
	if !untimed {
		o.TTLMilli = p.ttl()
	} else if p.int() != 0 {
		p.fail(errLeaseTTL)
	}
	wait, mode, g := int64(-1), false, guards{}
	for p.more() {
		switch {
		case wait < 0 && p.is("WAIT"):
			wait = p.waitMilli()
		case !mode && p.is("SHARED"):
			mode, o.Shared = true, true
		case !mode && p.is("PERMITS"):
			mode, o.Permits = true, uint32(p.positive(permitsMax))
		case g.takeLease(p, op.Holder(o.Name, o.Owner)):
			o.Lease = g.attach.ID
		default:
			p.fail(errSyntax)
		}
	}
	r := one(o, replyIntOrNil)
	if g.any() {
		r.run = g.request(o, replyIntOrNil).run // ops and reply serve only awaitLock
	}
	r.wait = time.Duration(max(wait, 0)) * time.Millisecond
	return r
}

// permitsMax is the maximum size of a semaphore.
const permitsMax = 1 << 20

func parseUnlock(p *parser) request {
	return one(&op.LockRelease{Name: p.lookup(), Owner: p.name()}, replyDone)
}

func parseLockExtend(p *parser) request {
	return one(&op.LockExtend{Name: p.lookup(), Owner: p.name(), TTLMilli: p.ttl()}, replyIntOrNil)
}

func parseLockBreak(p *parser) request {
	o := &op.LockBreak{Name: p.lookup(), AnyOwner: true}
	if p.more() {
		o.Owner, o.AnyOwner = p.name(), false
	}
	p.end()
	return one(o, replyInt)
}

func parseLockInfo(p *parser) request {
	name, at := p.lookup(), asOfTime{}
	if p.is("ASOF") {
		at = p.asOf()
	}
	p.end()
	if at.set {
		return historicalRequest(p, at, one(&op.LockInfoAt{Name: name}, replyHistoricalLock(name)))
	}
	return one(&op.LockInfo{Name: name}, func(w *resp.Writer, a replyInput) {
		if !a.first().Found || a.first().Lock == nil {
			w.Null()
			return
		}
		writeLock(w, name, a.first().Lock, a.first().Int)
	})
}

// replyHistoricalLock writes a lock's state at an earlier time. The remaining leases are estimates
// from timestamps; real leases run on the leader's monotonic clock.
func replyHistoricalLock(name []byte) replyFunc {
	return func(w *resp.Writer, a replyInput) {
		if !a.first().Found {
			w.Null()
			return
		}
		l := a.first().Lock
		for i := range l.Holds {
			h := &l.Holds[i]
			h.TTLMilli = max(0, h.TTLMilli-(a.now.UnixMilli()-h.Granted.UnixMilli()))
		}
		writeLock(w, name, l, 0)
	}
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

func writeLock(w *resp.Writer, name []byte, l *op.LockState, waiting int64) {
	mode, permits := lockMode(l)
	w.Map(5)
	w.BulkString("name")
	w.Bulk(op.ClientName(name))
	w.BulkString("mode")
	w.BulkString(mode)
	w.BulkString("permits")
	w.Int(int64(permits))
	w.BulkString("holders")
	w.Array(len(l.Holds))
	for i := range l.Holds {
		writeHold(w, &l.Holds[i])
	}
	w.BulkString("waiting")
	w.Int(waiting)
}

func writeHold(w *resp.Writer, h *op.Hold) {
	if h.Lease != 0 {
		w.Map(4)
	} else {
		w.Map(3)
	}
	w.BulkString("owner")
	w.Bulk(h.Owner)
	w.BulkString("token")
	w.Uint(uint64(h.Token))
	w.BulkString("ttl-ms")
	if h.Lease == 0 {
		w.Int(h.TTLMilli)
		return
	}
	w.Int(-1)
	w.BulkString("lease")
	w.Uint(uint64(h.Lease))
}

// awaitLock executes LOCK ... WAIT.
func (s *Session) awaitLock(x *execution, r *request) {
	query, req := r.ops[0].(*op.LockAcquire), *r
	begin := func(ctx context.Context, done func(op.Outcome)) { s.h.backend.Wait(ctx, query, done) }
	var leased *leasedWait
	if query.Lease != 0 {
		s.flush(x)
		var err error
		if leased, err = (&call{s: s, d: s.h.backend}).beginLeasedWait(x.ctx, query); err != nil {
			s.add(x, request{err: errorText(err), row: r.row})
			return
		}
		begin = func(ctx context.Context, done func(op.Outcome)) { leased.wait(ctx, s.h.backend, done) }
	}
	yield.Times(1) // let a client that is about to release the lock run first
	s.suspend(x, r.wait, begin, &blockedCommand{grants: true, write: func(x *execution, out op.Outcome) {
		mark, c := x.w.Len(), &call{s: s, w: x.w, d: s.h.backend}
		if out.Err == nil && out.Done {
			if denied := s.auth.authorize(req.row, x.args); denied != "" { // revoked during the wait
				s.releaseGrant(x.ctx, query, &out.Result)
				out = op.Outcome{Err: resp.Error(denied)}
			}
		}
		if leased != nil {
			out = leased.finish(x.ctx, c, out)
		}
		req.write(x.ctx, c, []op.Outcome{out}, 0)
		req.failed = isError(x.w, mark)
		x.began = s.h.now() // exclude the wait from the command's latency
		s.recordCalls(x, x.args, req)
	}})
}

// releaseGrant releases a grant that the client will not get, but not a hold that the owner already
// had. If that fails, the hold's time runs out.
func (s *Session) releaseGrant(ctx context.Context, o *op.LockAcquire, grant *op.Result) {
	if !grant.Found {
		s.h.backend.Do(ctx, []op.Op{&op.LockExpire{Name: o.Name, Owner: o.Owner, Granted: op.Timestamp(grant.Int)}})
	}
}

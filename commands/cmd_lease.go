package commands

import (
	"context"
	"encoding/hex"
	"math"
	"slices"

	"kahuna/internal/cluster/lessor"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/txn/coord"
)

func leaseRows() []Command {
	sub := []Command{
		{Name: "grant", Arity: -3, Flags: "write denyoom fast", Syntax: "ttl-milliseconds [CONNECTION]", parse: parseLeaseGrant,
			Summary: "Create a lease and return its ID. With CONNECTION the server renews it until this connection closes."},
		{Name: "renew", Arity: -3, Flags: "write fast", Syntax: "id [ttl-milliseconds]", parse: parseLeaseRenew,
			Summary: "Restart a lease, optionally with a new length. Returns 1, or 0 if it has ended."},
		{Name: "revoke", Arity: 3, Flags: "write", Syntax: "id", Complexity: linear("attached names"), parse: parseLeaseRevoke,
			Summary: "End a lease, and delete its keys and release its locks at one timestamp. Returns their number, or nil if it has ended."},
		{Name: "info", Arity: 3, Flags: "readonly", Syntax: "id", Complexity: linear("attached names"), parse: parseLeaseInfo,
			Summary: "Return a lease's id, remaining ttl-ms and numbers of keys and locks as a map, or nil if it has ended."},
		{Name: "names", Arity: -3, Flags: "readonly", Syntax: "id [AFTER cursor] [LIMIT count]", Complexity: scanComplexity,
			parse: parseLeaseNames,
			Summary: "Return the cursor for the next AFTER (nil on the last page) and one page of a lease's keys and locks, each " +
				"as a map of type, name, db and, for a lock, owner. Returns nil if the lease has ended."},
		{Name: "scan", Arity: -3, Flags: "readonly", Syntax: "cursor [MATCH pattern] [COUNT count]", Complexity: scanComplexity,
			parse: parseScan(op.SpaceLease), Summary: "Iterate over the IDs of the user's leases, like SCAN."},
	}
	sub = append(sub, Command{Name: "help", Arity: 2, Summary: helpSummary, parse: parseHelp})
	return grouped("leases", "lock", []Command{{Name: "lease", Arity: -2,
		Summary: "Keep many keys and locks alive with one renewal, and remove them together.", Sub: sub}})
}

const (
	errLeaseTTL        = "ERR ttl-milliseconds must be 0 with LEASE"
	errConnectionInTxn = "ERR LEASE GRANT with CONNECTION is not allowed in a transaction or script"
)

// leaseCaller identifies the session's user. As for snapshot holds, a user that may make backups
// administers all leases.
func (s *Session) leaseCaller() op.Caller {
	return op.Caller{User: []byte(s.auth.userName()), Admin: s.auth.mayRun("backup|to")}
}

func takeLeaseID(p *parser) op.LeaseID { return op.LeaseID(p.positive(math.MaxInt64)) }

// leaseHooks let a command share a batch with others, although it needs more than one operation.
type leaseHooks struct {
	// guarded is set, together with request.run, for a write of a key with LEASE or IFHELD.
	guarded *guardedWrite
	// applied runs between the operation and the reply. Its error replaces the reply.
	applied func(ctx context.Context, c *call, res *op.Result) error
	// refusedInTxn, if set, is the reply in a transaction.
	refusedInTxn string
}

func parseLeaseGrant(p *parser) request {
	o := &op.LeaseGrant{User: []byte(p.s.auth.userName()), TTLMilli: p.ttl()}
	r := one(o, replyInt)
	if p.is("CONNECTION") {
		if p.s.txn.multi != nil {
			p.fail(errConnectionInTxn)
		}
		o.SlackMilli = lessor.SlackMilli(o.TTLMilli)
		r.lease = &leaseHooks{refusedInTxn: errConnectionInTxn, applied: func(_ context.Context, c *call, _ *op.Result) error {
			if c.s.leases == nil {
				c.s.leases = new(lessor.Connection)
			}
			return c.s.h.lessor.Bind(c.s.leases, o.ID, o.TTLMilli)
		}}
	}
	if p.end(); p.err != "" {
		return r
	}
	if o.ID = p.h.lessor.CachedID(); o.ID != 0 {
		return r
	}
	return request{run: func(ctx context.Context, c *call) (err error) {
		if o.ID, err = c.s.h.lessor.NewID(ctx); err != nil {
			return err
		}
		return c.perform(ctx, &r)
	}}
}

func parseLeaseRenew(p *parser) request {
	o := &op.LeaseRenew{ID: takeLeaseID(p), Caller: p.s.leaseCaller()}
	if p.more() {
		o.TTLMilli = p.ttl()
	}
	p.end()
	r := one(o, replyDone)
	r.lease = &leaseHooks{applied: func(ctx context.Context, c *call, res *op.Result) error { return c.awaitLeaseEnd(ctx, o.ID, res) }}
	return r
}

// awaitLeaseEnd waits until the names of a lease are released if res shows that it is sealed. A
// transaction would still see them on its snapshot, so it conflicts.
func (c *call) awaitLeaseEnd(ctx context.Context, id op.LeaseID, res *op.Result) error {
	switch {
	case !res.Found || res.Done:
		return nil
	case c.inTxn:
		return coord.ErrConflict
	}
	return c.s.h.lessor.Finish(ctx, id)
}

func parseLeaseRevoke(p *parser) request {
	get := &op.LeaseGet{ID: takeLeaseID(p), Caller: p.s.leaseCaller()}
	return request{run: func(ctx context.Context, c *call) error {
		res, err := c.revokeLease(ctx, get)
		if err == nil {
			replyIntOrNil(c.w, replyInput{results: []op.Outcome{{Result: *res}}})
		}
		return err
	}}
}

// revokeLease returns Done and the number of released names if it has ended the lease.
func (c *call) revokeLease(ctx context.Context, get *op.LeaseGet) (*op.Result, error) {
	if !c.inTxn {
		out := []op.Outcome{c.s.h.lessor.Revoke(ctx, get.ID, get.Caller)}
		return &out[0].Result, c.s.h.limits.firstError([]op.Op{get}, out)
	}
	res, err := c.one(ctx, get)
	if err == nil && res.Found {
		res.Int, err = lessor.RevokeIn(ctx, c.d, get.ID)
	}
	return res, err
}

// leaseRead returns the request for a read of a lease's names on one snapshot. write runs only if the
// lease exists.
func leaseRead(get *op.LeaseGet, write func(ctx context.Context, at *call, lease *op.Result) error) request {
	return request{run: func(ctx context.Context, c *call) error {
		at, err := c.snapshot(ctx)
		if err != nil {
			return err
		}
		lease, err := at.one(ctx, get)
		if err != nil {
			return err
		}
		if !lease.Found {
			c.w.Null()
			return nil
		}
		return write(ctx, at, lease)
	}}
}

func parseLeaseInfo(p *parser) request {
	get := &op.LeaseGet{ID: takeLeaseID(p), Caller: p.s.leaseCaller()}
	return leaseRead(get, func(ctx context.Context, at *call, lease *op.Result) error {
		keys, holds, err := lessor.Count(ctx, at.d, get.ID)
		if err != nil {
			return err
		}
		if at.inTxn { // Only the leader knows the remaining time.
			if now := at.s.h.backend.Do(ctx, []op.Op{get})[0]; now.Done && now.TS == lease.TS {
				lease.Int = now.Int
			}
		}
		at.writeMap([]mapEntry{{"id", uint64(get.ID)}, {"ttl-ms", lease.Int}, {"keys", keys}, {"locks", holds}})
		return nil
	})
}

func parseLeaseNames(p *parser) request {
	get := &op.LeaseGet{ID: takeLeaseID(p), Caller: p.s.leaseCaller()}
	limit, after := int64(pageItems), []byte(nil)
	for p.more() {
		switch {
		case p.is("LIMIT"):
			limit = p.positive(pageItemsMax)
		case p.is("AFTER"):
			var err error
			if after, err = hex.AppendDecode(nil, p.next()); err != nil || len(after) > 3*p.h.limits.NameBytes {
				p.fail(errCursor)
			}
		default:
			p.fail(errSyntax)
		}
	}
	return leaseRead(get, func(ctx context.Context, at *call, _ *op.Result) error {
		page, err := lessor.ReadPage(ctx, at.d, get.ID, after, int(limit))
		if err == nil {
			writeLeaseNames(at.w, &page)
		}
		return err
	})
}

func writeLeaseNames(w *resp.Writer, page *lessor.Page) {
	if w.Array(2); page.Next == nil {
		w.Null()
	} else {
		w.BulkString(hex.EncodeToString(page.Next))
	}
	w.Array(len(page.Attached))
	for _, n := range page.Attached {
		kind, fields := "key", 3
		if n.Space == op.SpaceHold {
			kind, fields = "lock", 4
		}
		w.Map(fields)
		w.BulkString("type")
		w.BulkString(kind)
		w.BulkString("name")
		w.Bulk(op.ClientName(n.Key))
		w.BulkString("db")
		w.Int(int64(op.DatabaseOf(n.Key)))
		if n.Space == op.SpaceHold {
			w.BulkString("owner")
			w.Bulk(n.Sub)
		}
	}
}

// ownLeases removes the leases of other users from a page of lease records.
func (s *Session) ownLeases(items []op.Item) []op.Item {
	caller := s.leaseCaller()
	return slices.DeleteFunc(items, func(it op.Item) bool {
		l, err := op.DecodeLease(it.Value)
		return !caller.Admin && (err != nil || string(l.User) != string(caller.User))
	})
}

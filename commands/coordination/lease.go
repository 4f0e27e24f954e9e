package coordination

import (
	"context"
	"encoding/hex"
	"slices"
	"time"

	"kahuna/commands/command"
	"kahuna/commands/data"
	"kahuna/internal/cluster/lessor"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func leaseRows() []command.Row {
	sub := []command.Row{
		{Name: "grant", Arity: -3, Flags: "write denyoom fast", Syntax: "ttl-milliseconds [CONNECTION] [NEAR name]", Parse: parseLeaseGrant,
			Summary: "Create a lease and return its ID. With CONNECTION the server renews it until this connection closes. " +
				"With NEAR the lease is stored in the partition of that key or lock, where attaching is faster."},
		{Name: "renew", Arity: -3, Flags: "write fast", Syntax: "id [ttl-milliseconds] [CONNECTION | HOLDER holder]", Parse: parseLeaseRenew,
			Summary: "Restart a lease, optionally with a new length. Returns 1, or 0 if it has ended. With CONNECTION the " +
				"server renews it from now on for this connection, and no longer for an earlier one. With HOLDER it fails if " +
				"the lease has another holder."},
		{Name: "adopt", Arity: 3, Flags: "write fast", Syntax: "id", Parse: parseLeaseAdopt,
			Summary: "Renew a lease, free it from any connection and give it a new holder. Returns a map of holder and the " +
				"lease's length, ttl-ms, or nil if it has ended. The first holder of a lease is 0."},
		{Name: "revoke", Arity: -3, Flags: "write", Syntax: "id [HOLDER holder]", Complexity: command.Linear("attached names"), Parse: parseLeaseRevoke,
			Summary: "End a lease, and delete its keys and release its locks at one timestamp. Returns their number, or nil " +
				"if it has ended. With HOLDER it fails if the lease has another holder."},
		{Name: "info", Arity: -3, Flags: "readonly", Syntax: "id [NOCOUNTS]", Complexity: command.Linear("attached names"), Parse: parseLeaseInfo,
			Summary: "Return a lease's id, remaining ttl-ms and numbers of keys and locks as a map, or nil if it has ended. " +
				"Counting reads every name. NOCOUNTS omits both numbers, and reads one record."},
		{Name: "names", Arity: -3, Flags: "readonly", Syntax: "id [AFTER cursor] [LIMIT count]", Complexity: data.ScanComplexity,
			Parse: parseLeaseNames,
			Summary: "Return the cursor for the next AFTER (nil on the last page) and one page of a lease's keys and locks, each " +
				"as a map of type, name, db and, for a lock, owner. Returns nil if the lease has ended."},
		{Name: "scan", Arity: -3, Flags: "readonly", Syntax: "cursor [MATCH pattern] [COUNT count]", Complexity: data.ScanComplexity,
			Parse: data.ParseScan(op.SpaceLease), Summary: "Iterate over the IDs of the user's leases, like SCAN."},
	}
	sub = append(sub, command.Row{Name: "help", Arity: 2, Summary: command.HelpSummary, Parse: command.ParseHelp})
	return command.Grouped("leases", "lock", []command.Row{{Name: "lease", Arity: -2,
		Summary: "Keep many keys and locks alive with one renewal, and remove them together.", Sub: sub}})
}

const (
	errLeaseTTL        = "ERR ttl-milliseconds must be 0 with LEASE"
	errConnectionInTxn = "ERR LEASE GRANT with CONNECTION is not allowed in a transaction or script"
	errRebindInTxn     = "ERR LEASE RENEW with CONNECTION is not allowed in a transaction or script"
	errAdoptInTxn      = "ERR LEASE ADOPT is not allowed in a transaction or script"
	errHolderInTxn     = "ERR LEASE REVOKE with HOLDER is not allowed in a transaction or script"
)

func parseLeaseGrant(p *command.Parser) command.Request {
	o := &op.LeaseGrant{User: p.Host.Caller().User, TTLMilli: p.TTL()}
	r := command.One(o, command.ReplyInt)
	near := parseNear(p)
	if p.Is("CONNECTION") {
		if p.Host.Queuing() {
			p.Fail(errConnectionInTxn)
		}
		o.SlackMilli = lessor.SlackMilli(o.TTLMilli)
		r.Lease = &command.LeaseHooks{RefusedInTxn: errConnectionInTxn, Applied: func(_ context.Context, c *command.Call, _ *op.Result) error {
			detectLoss(c, o.TTLMilli)
			return c.Lessor.Bind(boundLeases(c), o.ID, o.TTLMilli)
		}}
	}
	if near == nil {
		near = parseNear(p)
	}
	p.End()
	if p.Err != "" {
		return r
	}
	if near == nil {
		o.ID = p.Lessor.CachedID()
	}
	if o.ID != 0 {
		return r
	}
	return command.Request{Run: func(ctx context.Context, c *command.Call) (err error) {
		if near == nil {
			o.ID, err = c.Lessor.NewID(ctx)
		} else {
			o.ID, err = c.Lessor.NewIDNear(ctx, op.Lock(near))
		}
		if err != nil {
			return err
		}
		return c.Perform(ctx, &r)
	}}
}

// parseNear parses the option NEAR. It returns nil without it.
func parseNear(p *command.Parser) []byte {
	if !p.Is("NEAR") {
		return nil
	}
	return p.Qualify(p.Name())
}

func parseLeaseRenew(p *command.Parser) command.Request {
	o := &op.LeaseRenew{ID: command.TakeLeaseID(p), Caller: p.Host.Caller()}
	bind := p.Is("CONNECTION")
	if !bind {
		o.Binding, o.SetSlack = parseHolder(p)
	}
	if !bind && !o.SetSlack && p.More() {
		o.TTLMilli = p.TTL()
		bind = p.Is("CONNECTION")
		if !bind {
			o.Binding, o.SetSlack = parseHolder(p)
		}
	}
	p.End()
	if bind {
		if p.Host.Queuing() {
			p.Fail(errRebindInTxn)
		}
		return command.Request{Run: func(ctx context.Context, c *command.Call) error { return rebindLease(ctx, c, o) }}
	}
	o.KeepSlack = o.SetSlack // Otherwise a shorter lease could end before its connection renews it.
	r := command.One(o, command.ReplyDone)
	r.Lease = &command.LeaseHooks{Applied: func(ctx context.Context, c *command.Call, res *op.Result) error {
		return c.AwaitLeaseEnd(ctx, o.ID, res)
	}}
	return r
}

// parseHolder parses the option HOLDER. The holder of a lease is its binding.
func parseHolder(p *command.Parser) (binding op.Timestamp, given bool) {
	if !p.Is("HOLDER") {
		return 0, false
	}
	return op.Timestamp(p.AtLeast(0, command.ErrNotPositive)), true
}

// clientGone returns a function that reports whether the client of a call has disconnected.
func clientGone(c *command.Call) func() bool {
	return func() bool { return c.Conn.Gone != nil && c.Conn.Gone() }
}

func parseLeaseAdopt(p *command.Parser) command.Request {
	o := &op.LeaseRenew{ID: command.TakeLeaseID(p), Caller: p.Host.Caller()}
	if p.Host.Queuing() {
		p.Fail(errAdoptInTxn)
	}
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		if c.InTxn {
			return resp.Error(errAdoptInTxn)
		}
		out := c.Lessor.Adopt(ctx, *o, clientGone(c))
		if err := c.Limits.FirstError([]op.Op{o}, []op.Outcome{out}); err != nil {
			return err
		}
		if err := c.AwaitLeaseEnd(ctx, o.ID, &out.Result); err != nil {
			return err
		}
		c.Reply(command.OrNil(command.Map{{"holder", out.TS}, {"ttl-ms", out.TTLMilli()}}, out.Done))
		return nil
	}}
}

// rebindLease executes LEASE RENEW ... CONNECTION.
func rebindLease(ctx context.Context, c *command.Call, o *op.LeaseRenew) error {
	if c.InTxn {
		return resp.Error(errRebindInTxn)
	}
	out := []op.Outcome{c.Lessor.Rebind(ctx, boundLeases(c), *o, clientGone(c))}
	if err := c.Limits.FirstError([]op.Op{o}, out); err != nil {
		return err
	}
	if out[0].Done {
		detectLoss(c, out[0].TTLMilli())
	}
	if err := c.AwaitLeaseEnd(ctx, o.ID, &out[0].Result); err != nil {
		return err
	}
	c.ReplyTo(ctx, &out[0].Result, command.ReplyDone)
	return nil
}

// A connection with a bound lease survives a network outage of the lease's length, within these limits.
// The lower one lets it outlast a few lost packets.
const (
	silenceMinMilli = 10_000
	silenceMaxMilli = 600_000
)

// detectLoss keeps the node from renewing a lease for a machine that has vanished.
func detectLoss(c *command.Call, ttlMilli int64) {
	if c.Conn.DetectLoss != nil {
		c.Conn.DetectLoss(time.Duration(min(max(ttlMilli, silenceMinMilli), silenceMaxMilli)) * time.Millisecond)
	}
}

// boundLeases returns the set of leases that are bound to the connection of a call.
func boundLeases(c *command.Call) *lessor.Connection {
	if c.Leases == nil {
		c.Leases = new(lessor.Connection)
	}
	return c.Leases
}

func parseLeaseRevoke(p *command.Parser) command.Request {
	get := &op.LeaseGet{ID: command.TakeLeaseID(p), Caller: p.Host.Caller()}
	var holder *op.Timestamp
	if binding, given := parseHolder(p); given {
		holder = &binding
	}
	p.End()
	if holder != nil && p.Host.Queuing() {
		p.Fail(errHolderInTxn)
	}
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		res, err := revokeLease(ctx, c, get, holder)
		if err == nil && res.Done && res.Count() > 0 {
			c.Written.NoteAll() // The result does not name the lease's keys.
		}
		if err == nil {
			c.ReplyTo(ctx, res, command.ReplyIntOrNil)
		}
		return err
	}}
}

// revokeLease returns Done and the number of released names if it has ended the lease. holder is nil
// without the option HOLDER.
func revokeLease(ctx context.Context, c *command.Call, get *op.LeaseGet, holder *op.Timestamp) (*op.Result, error) {
	if !c.InTxn {
		seal := &op.LeaseSeal{ID: get.ID, Caller: get.Caller, Binding: holder}
		out := []op.Outcome{c.Lessor.Revoke(ctx, seal)}
		return &out[0].Result, c.Limits.FirstError([]op.Op{seal}, out)
	}
	if holder != nil {
		return nil, resp.Error(errHolderInTxn)
	}
	res, err := c.One(ctx, get)
	if err != nil || !res.Found {
		return res, err
	}
	cause := op.EndRevoke
	if !res.Done {
		cause = res.EndCause()
	}
	released, err := lessor.RevokeIn(ctx, c.Doer, get.ID, cause)
	res.SetCount(released)
	return res, err
}

// leaseRead returns the request for a read of a lease's names on one snapshot. write runs only if the
// lease exists.
func leaseRead(get *op.LeaseGet, write func(ctx context.Context, at *command.Call, lease *op.Result) error) command.Request {
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		at, err := c.Snapshot(ctx)
		if err != nil {
			return err
		}
		lease, err := at.One(ctx, get)
		if err != nil {
			return err
		}
		if !lease.Found {
			c.W.Null()
			return nil
		}
		return write(ctx, at, lease)
	}}
}

func parseLeaseInfo(p *command.Parser) command.Request {
	get := &op.LeaseGet{ID: command.TakeLeaseID(p), Caller: p.Host.Caller()}
	counts := !p.Is("NOCOUNTS")
	p.End()
	return leaseRead(get, func(ctx context.Context, at *command.Call, lease *op.Result) error {
		if at.InTxn { // Only the leader knows the remaining time.
			if now := at.Backend.Do(ctx, []op.Op{get})[0]; now.Done && now.TS == lease.TS {
				lease.SetTTLMilli(now.TTLMilli())
			}
		}
		info := command.Map{{"id", uint64(get.ID)}, {"ttl-ms", command.OrNil(lease.TTLMilli(), !at.Host.ReadsPast())}}
		if !counts {
			return at.ReplyUnless(info, nil)
		}
		keys, holds, err := lessor.Count(ctx, at.Doer, get.ID)
		return at.ReplyUnless(append(info, command.Map{{"keys", keys}, {"locks", holds}}...), err)
	})
}

func parseLeaseNames(p *command.Parser) command.Request {
	get := &op.LeaseGet{ID: command.TakeLeaseID(p), Caller: p.Host.Caller()}
	limit, after := int64(pageItems), []byte(nil)
	for p.More() {
		switch {
		case p.Is("LIMIT"):
			limit = p.Positive(command.PageItemsMax)
		case p.Is("AFTER"):
			var err error
			if after, err = hex.AppendDecode(nil, p.Next()); err != nil || len(after) > 3*p.Limits.NameBytes {
				p.Fail(command.ErrCursor)
			}
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	return leaseRead(get, func(ctx context.Context, at *command.Call, _ *op.Result) error {
		page, err := readableNames(ctx, at, get.ID, after, int(limit))
		next := command.OrNil(hex.EncodeToString(page.Next), page.Next != nil)
		return at.ReplyUnless(command.Array{next, command.ArrayOf(page.Attached, describeAttached)}, err)
	})
}

// readableNames reads a page without the names that the user may not read. The cursor contains a name, so it must
// be a readable one.
func readableNames(ctx context.Context, c *command.Call, id op.LeaseID, after []byte, limit int) (lessor.Page, error) {
	user := c.Host.User()
	hidden := func(n op.Name) bool { return !user.MayRead(op.ClientName(n.Key)) }
	for {
		page, err := lessor.ReadPage(ctx, c.Doer, id, after, limit)
		page.Attached = slices.DeleteFunc(page.Attached, hidden)
		switch {
		case err != nil || page.Next == nil || !hidden(op.AttachedName(page.Next)):
			return page, err
		case len(page.Attached) > 0:
			page.Next = id.Attachment(page.Attached[len(page.Attached)-1]).Sub
			return page, nil
		}
		after = page.Next
	}
}

func describeAttached(n op.Name) any {
	name, db := op.ClientName(n.Key), op.DatabaseOf(n.Key)
	if n.Space == op.SpaceHold {
		return command.Map{{"type", "lock"}, {"name", name}, {"db", db}, {"owner", n.Sub}}
	}
	return command.Map{{"type", "key"}, {"name", name}, {"db", db}}
}

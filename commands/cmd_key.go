package commands

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/mvcc"
)

func keyRows() []Command {
	rows := slices.Concat(
		keyed(1, 1, 1, "RW access update",
			Command{Name: "kset", Arity: -3, Flags: "write denyoom fast", parse: parseKSet,
				Syntax: "key value [NX | XX | IFEQ comparison-value | IFREV revision | IFTS timestamp] [EX seconds | " +
					"PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] [NOREV] [LEASE id] [IFHELD lock token]",
				Summary: "Set a key's value. Returns the new revision, or nil if the condition failed. IFTS compares " +
					"the timestamp of KGET META. A NOREV version is dropped from the history once it is replaced. " +
					"LEASE deletes the key when that lease ends. IFHELD writes only while the token holds the lock."}),
		keyed(1, 1, 1, "RO access",
			Command{Name: "kget", Arity: -2, Flags: "readonly fast", Syntax: "key [REV revision | ASOF time] [META]", parse: parseKGet,
				Summary: "Return a key's value, now or at an earlier revision or time. A collection is returned whole. META " +
					"returns a map of value, revision, timestamp, ttl-ms and, for an attached key, lease."},
			Command{Name: "khistory", Arity: -2, Flags: "readonly", Syntax: "key [COUNT count] [BEFORE revision]",
				Complexity: linear("versions"), parse: parseKHistory,
				Summary: "List a key's versions, newest first, each as revision, timestamp and value. The value is nil for a " +
					"deletion and omitted for a replaced NOREV version. BEFORE lists only lower revisions: pass the last " +
					"revision of one page to get the next."},
			Command{Name: "kttl", Arity: 2, Flags: "readonly fast", Syntax: "key", parse: parseTTL(milli), Summary: "Same as PTTL."},
			Command{Name: "kexists", Arity: -2, Flags: "readonly fast", Syntax: "key [ASOF time]", parse: parseKExists,
				Summary: "Return 1 if a key exists, otherwise 0."},
		),
		keyed(1, 1, 1, "RW access delete",
			Command{Name: "kdel", Arity: -2, Flags: "write fast",
				Syntax: "key [IFEQ comparison-value | IFREV revision | IFTS timestamp] [IFHELD lock token]",
				parse:  parseKDel, Summary: "Delete a key. Returns 1 or 0. The deletion gets a revision of its own. " +
					"IFHELD deletes only while the token holds the lock."}),
		keyed(1, 1, 1, "RW update",
			Command{Name: "kexpire", Arity: -3, Flags: "write fast", Syntax: "key milliseconds [NX | XX | GT | LT]",
				parse: parseExpire(op.ExpiryIn, milli), Summary: "Same as PEXPIRE."},
			Command{Name: "kpersist", Arity: 2, Flags: "write fast", Syntax: "key", parse: parsePersist, Summary: "Same as PERSIST."},
		),
		[]Command{
			{Name: "kprefix", Arity: -2, Flags: "readonly", Syntax: "prefix [AFTER key] [LIMIT count] [ASOF time] [KEYSONLY]",
				Complexity: pageComplexity, parse: parseKPrefix,
				Summary: "Return one page of the keys with a prefix, in order. The reply holds the key for the next AFTER (nil " +
					"on the last page) and, for each entry, the key, value and revision."},
			{Name: "krange", Arity: -3, Flags: "readonly", Syntax: "start end [LIMIT count] [ASOF time] [KEYSONLY]",
				Complexity: pageComplexity, parse: parseKRange,
				Summary: "Return one page of the keys from start (inclusive) to end (exclusive, unbounded if empty), in order. " +
					"The reply is as for KPREFIX. To continue, append a zero byte to the returned key and use it as start."},
		},
	)
	return grouped("keys", "keyspace", rows)
}

const pageComplexity = "O(N log(N)) where N is the number of keys in the range"

func parseKGet(p *parser) request {
	o, meta, at := &op.GetRaw{Key: p.lookup(), Values: true}, false, asOfTime{}
	for p.more() {
		switch {
		case !meta && p.is("META"):
			meta = true
		case o.AtRev == 0 && !at.set && p.is("REV"):
			o.AtRev = uint64(p.positive(math.MaxInt64))
		case o.AtRev == 0 && !at.set && p.is("ASOF"):
			at = p.asOf()
		default:
			p.fail(errSyntax)
		}
	}
	r := one(o, replyTyped)
	if meta {
		r.reply, r.needsNow, r.needsTS = replyMeta, true, true
	}
	return historicalRequest(p, at, r)
}

// historicalRequest makes the read request r execute at the time at, if that is set.
func historicalRequest(p *parser, at asOfTime, r request) request {
	if !at.set || p.err != "" {
		return r
	}
	return request{run: func(ctx context.Context, c *call) error {
		past, ts, err := c.historical(ctx, at)
		if err != nil {
			return at.explain(err)
		}
		out, err := past.all(ctx, r.ops)
		if err == nil {
			r.succeed(ctx, c, out, ts)
		}
		return at.explain(err)
	}}
}

// historical returns a call that reads at an earlier time. It bypasses any surrounding transaction,
// because history is immutable.
func (c *call) historical(ctx context.Context, at asOfTime) (*call, op.Timestamp, error) {
	ts, err := c.s.h.resolveAsOf(ctx, at)
	if err != nil {
		return nil, 0, err
	}
	d, ts, err := c.s.h.backend.Snapshot(ctx, ts)
	if err != nil {
		return nil, 0, err
	}
	return &call{s: c.s, w: c.w, d: d}, ts, nil
}

// replyTyped writes a value of any type.
func replyTyped(w *resp.Writer, a replyInput) {
	r := a.first()
	if !r.Found {
		w.Null()
		return
	}
	if omitted(mvcc.Type(r.Int), r.Value) {
		w.Error(omittedText(&r.Result))
		return
	}
	orError(w, func() error { return writeTyped(w, mvcc.Type(r.Int), r.Value) })
}

func replyMeta(w *resp.Writer, a replyInput) {
	if !a.first().Found {
		w.Null()
		return
	}
	orError(w, func() error { return writeMeta(w, a) })
}

func writeMeta(w *resp.Writer, a replyInput) error {
	r := a.first()
	if r.Last != 0 {
		w.Map(5)
	} else {
		w.Map(4)
	}
	w.BulkString("value")
	if err := writeTyped(w, mvcc.Type(r.Int), r.Value); err != nil {
		return err
	}
	w.BulkString("revision")
	w.Uint(r.Rev)
	w.BulkString("timestamp")
	w.Uint(uint64(r.TS))
	w.BulkString("ttl-ms")
	w.Int(remaining(r.ExpireAt, a.now))
	if r.Last != 0 {
		w.BulkString("lease")
		w.Int(r.Last)
	}
	return nil
}

func parseKExists(p *parser) request {
	o := &op.GetRaw{Key: p.lookup()}
	at := asOfTime{}
	if p.is("ASOF") {
		at = p.asOf()
	}
	p.end()
	return historicalRequest(p, at, one(o, replyFoundCount))
}

func parseKDel(p *parser) request {
	o, g := &op.Delete{Key: p.lookup()}, guards{}
	for p.more() {
		switch {
		case g.takeIfHeld(p):
		case o.Cond != op.Always:
			p.fail(errSyntax)
		case p.is("IFEQ"):
			o.Cond, o.CondValue = op.IfEqual, p.value()
		case p.is("IFREV"):
			o.Cond, o.CondRev = op.IfRev, toUnsigned(p, p.next())
		case p.is("IFTS"):
			o.Cond, o.CondRev = op.IfTimestamp, toUnsigned(p, p.next())
		default:
			p.fail(errSyntax)
		}
	}
	if g.any() && len(o.Key) > 0 {
		return g.request(o, replyDone)
	}
	return one(o, replyDone)
}

// toUnsigned converts the argument of IFREV or IFTS.
func toUnsigned(p *parser, a []byte) uint64 {
	v := p.toInt(a)
	if v < 0 {
		p.fail(errNotInteger)
	}
	return uint64(v)
}

// parseKHistory requests one version more than the limit unless COUNT is given, so that a longer
// history is an error and is not silently truncated.
func parseKHistory(p *parser) request {
	key, limit := p.lookup(), int64(p.h.limits.HistoryItems)
	var count, before int64
	if p.is("COUNT") {
		count = p.positive(limit)
	}
	if p.is("BEFORE") {
		before = p.positive(math.MaxInt64)
	}
	if count == 0 && p.is("COUNT") {
		count = p.positive(limit)
	}
	p.end()
	page := op.History{Key: key, Limit: uint32(cmp.Or(count, limit+1))}
	var o op.Op = &page
	if before > 0 {
		o = &op.HistoryBefore{History: page, Before: uint64(before)}
	}
	return one(o, func(w *resp.Writer, a replyInput) {
		items := a.first().Items
		if count == 0 && int64(len(items)) > limit {
			w.Error(fmt.Sprintf("ERR the key has more than %d versions (use COUNT)", limit))
			return
		}
		orError(w, func() error { return writeVersions(w, items) })
	})
}

func writeVersions(w *resp.Writer, items []op.Item) error {
	w.Array(len(items))
	for i := range items {
		if err := writeVersion(w, &items[i]); err != nil {
			return err
		}
	}
	return nil
}

func writeVersion(w *resp.Writer, it *op.Item) error {
	parts := 3
	if it.Lost {
		parts = 2
	}
	w.Array(parts)
	w.Uint(it.Rev)
	w.Uint(uint64(it.TS))
	switch {
	case it.Lost:
	case it.Deleted:
		w.Null()
	default:
		return writeTyped(w, mvcc.Type(it.Type), it.Value)
	}
	return nil
}

// pageItems is the default page size of KPREFIX, KRANGE and KCHANGES.
const pageItems = 1000

func parseKPrefix(p *parser) request {
	o := &op.Scan{Space: op.SpaceKey, ByName: true, Prefix: p.prefix()}
	o.Start = o.Prefix
	return pageRequest(p, o, true)
}

func parseKRange(p *parser) request {
	o := &op.Scan{Space: op.SpaceKey, ByName: true, Prefix: p.db.Prefix(), Start: p.prefix(), End: p.qualify(p.lookup())}
	return pageRequest(p, o, false)
}

func pageRequest(p *parser, o *op.Scan, prefix bool) request {
	at, limit, after := asOfTime{}, false, []byte(nil)
	o.Values, o.Limit, o.MaxBytes = true, pageItems, pageBytesMax
	for p.more() {
		switch {
		case prefix && after == nil && p.is("AFTER"):
			after = p.prefix()
		case !limit && p.is("LIMIT"):
			limit, o.Limit = true, uint32(p.positive(pageItemsMax))
		case !at.set && p.is("ASOF"):
			at = p.asOf()
		case o.Values && p.is("KEYSONLY"):
			o.Values = false
		default:
			p.fail(errSyntax)
		}
	}
	if after != nil && bytes.Compare(after, o.Start) >= 0 {
		o.Start, o.After = after, true
	}
	return request{run: func(ctx context.Context, c *call) error { return at.explain(c.page(ctx, *o, at)) }}
}

// page writes one page in key order, from one snapshot of all partitions.
func (c *call) page(ctx context.Context, o op.Scan, at asOfTime) (err error) {
	from := c
	if at.set {
		from, _, err = c.historical(ctx, at)
	} else {
		from, err = c.snapshot(ctx)
	}
	if err != nil {
		return err
	}
	items, more, err := from.orderedPage(ctx, o)
	if err != nil {
		return err
	}
	c.w.Array(2)
	if more {
		c.w.Bulk(op.ClientName(items[len(items)-1].Key))
	} else {
		c.w.Null()
	}
	c.w.Array(len(items))
	for i := range items {
		if err := writeItem(c.w, &items[i], o.Values); err != nil {
			return err
		}
	}
	return nil
}

// orderedPage reads the next non-empty page, or the last one, and reports whether more follow.
func (c *call) orderedPage(ctx context.Context, o op.Scan) ([]op.Item, bool, error) {
	for {
		step := o
		r, err := c.one(ctx, &step)
		if err != nil {
			return nil, false, err
		}
		if len(r.Items) > 0 || r.Next == nil {
			return r.Items, r.Next != nil, nil
		}
		// If the scan has not advanced, skip the start key to avoid an endless loop.
		o.After = o.After || bytes.Equal(o.Start, r.Next.Name)
		o.Start = r.Next.Name
	}
}

func writeItem(w *resp.Writer, it *op.Item, value bool) error {
	if !value {
		w.Bulk(op.ClientName(it.Key))
		return nil
	}
	w.Array(3)
	w.Bulk(op.ClientName(it.Key))
	err := writeTyped(w, mvcc.Type(it.Type), it.Value)
	w.Uint(it.Rev)
	return err
}

package data

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"

	"kahuna/commands/command"
	"kahuna/internal/base/glob"
	"kahuna/internal/op"
	"kahuna/internal/redis/cursor"
	"kahuna/internal/redis/resp"
)

const ScanComplexity = "O(N) where N is the number of names examined for the page"

// scanItems is the default COUNT of SCAN. scanExtra is how many more keys it reads to reach the end
// of a slot, where a cursor needs no stored position. unmatchedItems is the least size of a page that is
// matched only after it has been read.
const (
	scanItems      = 10
	scanExtra      = 100
	unmatchedItems = 1000
)

func scanRows() []command.Row {
	return command.Grouped("generic", "keyspace", []command.Row{
		{Name: "scan", Arity: -2, Flags: "readonly", Syntax: "cursor [MATCH pattern] [COUNT count] [TYPE type]", Since: "2.8.0",
			Complexity: ScanComplexity, Parse: ParseScan(op.SpaceKey),
			Summary: "Iterate over key names. Returns the next cursor (0 at the end) and one page of keys. A key can " +
				"appear twice; a key that exists during the whole scan is never missed. A cursor is valid on every node " +
				"and after a restart."},
	})
}

// ParseScan returns the parser for SCAN, LOCKSCAN, SEQSCAN or LEASE SCAN.
func ParseScan(space op.Space) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		cursor := toCursor(p, p.Next())
		o, kind := op.Scan{Space: space, Prefix: p.DB.Prefix(), Limit: scanItems, MaxBytes: command.PageBytesMax, Values: space == op.SpaceLease}, ""
		if space == op.SpaceLease {
			o.Prefix = nil // A lease belongs to no database.
		}
		for p.More() {
			switch {
			case p.Is("MATCH"):
				o.Match = p.NamePattern()
			case p.Is("COUNT"):
				o.Limit = takeScanCount(p)
			case space == op.SpaceKey && p.Is("TYPE"):
				kind = cmp.Or(command.Lower(p.Next()), "none")
			default:
				p.Fail(command.ErrSyntax)
			}
		}
		return command.Request{Run: func(ctx context.Context, c *command.Call) error {
			if kind != "" && !slices.ContainsFunc(op.Types(), func(t op.Type) bool { return t.Info().Name == kind }) {
				writeScan(c, 0, nil)
				return nil
			}
			return scan(ctx, c, o, cursor, kind)
		}}
	}
}

func toCursor(p *command.Parser, arg []byte) uint64 {
	const digitsMax = 20
	cursor, err := strconv.ParseUint(string(arg[:min(len(arg), digitsMax)]), 10, 63)
	if err != nil || len(arg) > digitsMax {
		p.Fail(command.ErrCursor)
	}
	return cursor
}

func takeScanCount(p *command.Parser) uint32 {
	n := p.Between(1, math.MaxInt64, command.ErrSyntax)
	return uint32(min(n, command.PageItemsMax))
}

// scan writes the page that starts at the cursor from. A non-empty kind filters by value type.
func scan(ctx context.Context, c *command.Call, o op.Scan, from uint64, kind string) error {
	var pattern []byte
	if o.Space != op.SpaceLease && mayMatchUnreadable(c, o.Match) {
		// A page ends after COUNT matches, so its cursor would reveal whether an omitted name matches.
		pattern, o.Match, o.Limit = o.Match, nil, max(o.Limit, unmatchedItems)
	}
	narrow(&o)
	at := c.Cursors.Lookup(ctx, o.Space, from)
	if skipNewNames(ctx, c, &at, nextInSlot(ctx, o.Space, o.Prefix)) {
		writeScan(c, uint64(slotAfter(at.Slot).Slot), nil)
		return nil
	}
	o.From = at.Position
	first := o
	r, err := c.One(ctx, &first)
	if err != nil {
		return err
	}
	items, next := r.Items, r.Next
	var to uint64
	// If the page ends within a slot, read the rest of the slot if it is short, so that most cursors
	// are plain slot numbers. The loop repeats only after a collision of two cursors.
	for issued := false; !issued; to, issued = issueCursor(c, o.Space, at, next) {
		if next == nil || len(next.Name) == 0 {
			continue
		}
		rest := o
		rest.From, rest.To, rest.Limit = *next, slotAfter(next.Slot), scanExtra
		if r, err = c.One(ctx, &rest); err != nil {
			return err
		}
		items = append(items, r.Items...)
		next = r.Next
		if next == nil && rest.To.Slot != 0 {
			next = &rest.To
		}
	}
	if kind != "" {
		items = slices.DeleteFunc(items, func(it op.Item) bool { return it.Type.Info().Name != kind })
	}
	if o.Space == op.SpaceLease {
		items = ownLeases(c.Host.Caller(), items)
	} else {
		items = c.Readable(items)
	}
	if pattern != nil {
		items = slices.DeleteFunc(items, func(it op.Item) bool { return !glob.Match(pattern, op.ClientName(it.Key)) })
	}
	writeScan(c, to, items)
	return nil
}

// narrow restricts a scan of a database's keys to the prefix of its pattern.
func narrow(o *op.Scan) {
	if o.Space == op.SpaceKey {
		o.Prefix = op.DatabaseOf(o.Prefix).Qualify(glob.Prefix(o.Match))
	}
}

// mayMatchUnreadable reports whether there is a pattern, and it may match a name that the user may not read.
func mayMatchUnreadable(c *command.Call, pattern []byte) bool {
	return len(pattern) > 0 && !c.Host.User().MayReadAll(glob.Prefix(pattern))
}

// issueCursor returns the cursor of the page that begins at next and follows the page at last. If next is nil, that
// is 0, which ends the scan. See cursor.Table.Issue for ok.
func issueCursor(c *command.Call, space op.Space, last cursor.Position, next *op.Position) (to uint64, ok bool) {
	if next == nil {
		return 0, true
	}
	at := cursor.Position{Position: *next}
	if next.Slot == last.Slot {
		at.Pages, at.Seen = last.Pages+1, last.Seen
	}
	return c.Cursors.Issue(space, at, c.Backend.ClusterVersion())
}

// slotAfter returns the end of a slot. For the last slot that is the zero Position, which as a
// bound means the end of the key space.
func slotAfter(slot uint16) op.Position {
	if slot >= op.Slots-1 {
		return op.Position{}
	}
	return op.Position{Slot: slot + 1}
}

func writeScan(c *command.Call, cursor uint64, items []op.Item) {
	c.W.Array(2)
	c.W.BulkString(strconv.FormatUint(cursor, 10))
	c.W.Array(len(items))
	for i := range items {
		c.W.Bulk(op.ClientName(items[i].Key))
	}
}

// eachPage calls fn for every page of the scan o, in slot order.
func eachPage(ctx context.Context, c *command.Call, o op.Scan, fn func(items []op.Item) error) error {
	for {
		page, held := o, c.Memory.Held()
		r, err := c.One(ctx, &page)
		if err != nil {
			return err
		}
		c.Memory.ReleaseTo(held) // fn reserves memory for what it keeps
		if err := fn(r.Items); err != nil || r.Next == nil {
			return err
		}
		if r.Next.Slot < o.From.Slot || r.Next.Slot == o.From.Slot && bytes.Compare(r.Next.Name, o.From.Name) <= 0 && len(r.Items) == 0 {
			return resp.Error("ERR internal error: the scan made no progress")
		}
		o.From = *r.Next
	}
}

// ownLeases removes the leases of other users from a page of lease records.
func ownLeases(caller op.Caller, items []op.Item) []op.Item {
	return slices.DeleteFunc(items, func(it op.Item) bool {
		l, err := op.DecodeLease(it.Value)
		return !caller.Admin && (err != nil || string(l.User) != string(caller.User))
	})
}

package commands

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"

	"kahuna/internal/op"
	"kahuna/internal/redis/cursor"
	"kahuna/internal/redis/resp"
	"kahuna/mvcc"
)

const scanComplexity = "O(N) where N is the number of names examined for the page"

// scanItems is the default COUNT of SCAN. scanExtra is how many more keys it reads to reach the end
// of a slot, where a cursor needs no stored position.
const (
	scanItems = 10
	scanExtra = 100
)

func scanRows() []Command {
	return grouped("generic", "keyspace", []Command{
		{Name: "scan", Arity: -2, Flags: "readonly", Syntax: "cursor [MATCH pattern] [COUNT count] [TYPE type]", Since: "2.8.0",
			Complexity: scanComplexity, parse: parseScan(op.SpaceKey),
			Summary: "Iterate over key names. Returns the next cursor (0 at the end) and one page of keys. A key can " +
				"appear twice; a key that exists during the whole scan is never missed. A cursor is valid on every node " +
				"and after a restart."},
	})
}

// parseScan returns the parser for SCAN, LOCKSCAN, SEQSCAN or LEASE SCAN.
func parseScan(space op.Space) func(p *parser) request {
	return func(p *parser) request {
		cursor, ok := parseCursor(p.next())
		if !ok {
			p.fail(errCursor)
		}
		o, kind := op.Scan{Space: space, Prefix: p.db.Prefix(), Limit: scanItems, MaxBytes: pageBytesMax, Values: space == op.SpaceLease}, ""
		if space == op.SpaceLease {
			o.Prefix = nil // A lease belongs to no database.
		}
		for p.more() {
			switch {
			case p.is("MATCH"):
				o.Match = p.namePattern()
			case p.is("COUNT"):
				o.Limit = takeScanCount(p)
			case space == op.SpaceKey && p.is("TYPE"):
				kind = cmp.Or(lower(p.next()), "none")
			default:
				p.fail(errSyntax)
			}
		}
		return request{run: func(ctx context.Context, c *call) error {
			if kind != "" && !slices.Contains(typeNames[:], kind) {
				c.writeScan(0, nil)
				return nil
			}
			return c.scan(ctx, o, cursor, kind)
		}}
	}
}

func takeScanCount(p *parser) uint32 {
	n := p.int()
	if n < 1 {
		p.fail(errSyntax)
	}
	return uint32(min(n, pageItemsMax))
}

// scan writes the page that starts at the cursor from. A non-empty kind filters by value type.
func (c *call) scan(ctx context.Context, o op.Scan, from uint64, kind string) (err error) {
	if o.From, err = c.s.positionOf(ctx, o.Space, o.Prefix, from); err != nil {
		return err
	}
	first := o
	r, err := c.one(ctx, &first)
	if err != nil {
		return err
	}
	items, next := r.Items, r.Next
	var to uint64
	// If the page ends within a slot, read the rest of the slot if it is short, so that most cursors
	// are plain slot numbers. The loop repeats only after a collision of two cursors.
	for issued := false; !issued; to, issued = c.s.h.cursors.Issue(o.Space, next) {
		if next == nil || len(next.Name) == 0 {
			continue
		}
		rest := o
		rest.From, rest.To, rest.Limit = *next, slotAfter(next.Slot), scanExtra
		if r, err = c.one(ctx, &rest); err != nil {
			return err
		}
		items = append(items, r.Items...)
		if next = r.Next; next == nil && rest.To.Slot != 0 {
			next = &rest.To
		}
	}
	if kind != "" {
		items = slices.DeleteFunc(items, func(it op.Item) bool { return typeName(mvcc.Type(it.Type)) != kind })
	}
	if o.Space == op.SpaceLease {
		items = c.s.ownLeases(items)
	}
	c.writeScan(to, items)
	return nil
}

var errPositionFound = errors.New("the position of the cursor was found")

// positionOf returns the position of a cursor. If no node stores it, positionOf searches the
// cursor's slot for the name, and returns the start of the slot if the name no longer exists. The
// search is no part of a transaction, so it causes no conflicts.
func (s *Session) positionOf(ctx context.Context, space op.Space, prefix []byte, from uint64) (op.Position, error) {
	at, found := s.h.cursors.Lookup(ctx, space, from)
	if found {
		return at, nil
	}
	search := &call{s: s, d: s.h.backend}
	slot := op.Scan{Space: space, Prefix: prefix, From: at, To: slotAfter(at.Slot), Limit: pageItemsMax, MaxBytes: pageBytesMax}
	err := search.eachPage(ctx, slot, func(items []op.Item) error {
		for i := range items {
			if candidate := (op.Position{Slot: at.Slot, Name: items[i].Key}); cursor.Of(space, candidate) == from {
				at = candidate
				return errPositionFound
			}
		}
		return nil
	})
	if !errors.Is(err, errPositionFound) {
		return at, err
	}
	s.h.cursors.Issue(space, &at)
	return at, nil
}

// slotAfter returns the end of a slot. For the last slot that is the zero Position, which as a
// bound means the end of the key space.
func slotAfter(slot uint16) op.Position {
	if slot >= op.Slots-1 {
		return op.Position{}
	}
	return op.Position{Slot: slot + 1}
}

func (c *call) writeScan(cursor uint64, items []op.Item) {
	c.w.Array(2)
	c.w.BulkString(strconv.FormatUint(cursor, 10))
	c.w.Array(len(items))
	for i := range items {
		c.w.Bulk(op.ClientName(items[i].Key))
	}
}

// eachPage calls fn for every page of the scan o, in slot order.
func (c *call) eachPage(ctx context.Context, o op.Scan, fn func(items []op.Item) error) error {
	for {
		page, held := o, c.s.memory.held()
		r, err := c.one(ctx, &page)
		if err != nil {
			return err
		}
		c.s.memory.releaseTo(held) // fn reserves memory for what it keeps
		if err := fn(r.Items); err != nil || r.Next == nil {
			return err
		}
		if r.Next.Slot < o.From.Slot || r.Next.Slot == o.From.Slot && bytes.Compare(r.Next.Name, o.From.Name) <= 0 && len(r.Items) == 0 {
			return resp.Error("ERR internal error: the scan made no progress")
		}
		o.From = *r.Next
	}
}

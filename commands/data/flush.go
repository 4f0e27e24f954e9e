package data

import (
	"context"
	"errors"
	"fmt"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// flushPageItems limits the deletions in one log entry of a flush.
const flushPageItems = 512

// flush is one FLUSHDB or FLUSHALL outside a transaction.
type flush struct {
	call      *command.Call
	databases op.DatabaseSet
	async     bool // the keys after the first page are only hidden
	deleted   int
}

func parseFlush(all bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		async := p.Is("ASYNC")
		if !async {
			p.Is("SYNC")
		}
		p.End()
		databases := op.DatabaseSet(1) << p.DB
		if all {
			databases = op.AllDatabases
		}
		return command.Request{Run: func(ctx context.Context, c *command.Call) error {
			c.Written.NoteAll()
			if c.InTxn {
				return c.ReplyOKUnless(flushInTxn(ctx, c, databases))
			}
			f := flush{call: c, databases: databases, async: async}
			err := f.run(ctx)
			if err != nil && f.deleted > 0 { // err may wrongly claim that nothing was changed
				err = fmt.Errorf("%w: the flush was interrupted after deleting at least %d keys; run it again to delete the rest: %s",
					router.ErrUncertain, f.deleted, router.Cause(err))
			}
			return c.ReplyOKUnless(err)
		}}
	}
}

// run deletes the keys page by page. It does not spare a key that has changed since the start, because
// that may still hold its older contents. If a partition has too many pending flushes to hide the keys,
// an asynchronous flush deletes them too.
func (f *flush) run(ctx context.Context) (err error) {
	c := f.call
	held := c.Memory.Held()
	for db := range op.DB(op.Databases) {
		for from := (&op.Position{}); from != nil && f.databases.Has(db); c.Memory.ReleaseTo(held) {
			if f.async && f.deleted >= flushPageItems {
				r, err := c.One(ctx, &op.BeginFlush{Databases: f.databases})
				if err != nil || r.Done {
					return err
				}
				f.async = false
			}
			from, err = f.deletePage(ctx, db, *from)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// deletePage deletes the first keys of a database from a position on, and returns the position of the
// next page, or nil. It finds the keys with a read, so that applying the log does not have to pass over
// tombstones and other databases.
func (f *flush) deletePage(ctx context.Context, db op.DB, from op.Position) (next *op.Position, err error) {
	c := f.call
	r, err := c.One(ctx, &op.Scan{Space: op.SpaceKey, Prefix: db.Prefix(), From: from, Limit: flushPageItems, MaxBytes: command.PageBytesMax})
	if err != nil {
		return nil, err
	}
	var deletes []op.Op
	for _, it := range r.Items {
		deletes = append(deletes, &op.Delete{Key: it.Key})
	}
	if len(deletes) == 0 {
		return r.Next, nil
	}
	out := c.Doer.Do(ctx, deletes)
	for i := range out {
		if out[i].Done || errors.Is(out[i].Err, router.ErrUncertain) {
			f.deleted++
		}
	}
	return r.Next, c.Limits.FirstError(deletes, out)
}

// flushInTxn deletes keys individually, so the flush is atomic and subject to the transaction's
// limits. It deletes each page before it reads the next, so an oversized flush fails before all
// keys are in memory.
func flushInTxn(ctx context.Context, c *command.Call, databases op.DatabaseSet) error {
	for db := range op.DB(op.Databases) {
		if !databases.Has(db) {
			continue
		}
		err := eachPage(ctx, c, op.Scan{Space: op.SpaceKey, Prefix: db.Prefix(), Limit: flushPageItems}, func(items []op.Item) error {
			deletes := make([]op.Op, len(items))
			for i := range items {
				deletes[i] = &op.Delete{Key: items[i].Key}
			}
			_, err := c.All(ctx, deletes)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

package lessor

import (
	"context"
	"fmt"
	"slices"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

const (
	// listPage is the number of attachments that one operation lists.
	listPage = 4096
	// readBatch is the number of names that one request reads.
	readBatch = 2048
)

// do runs operations and returns their results, or the first failure.
func do(ctx context.Context, d coord.Doer, ops ...op.Op) ([]op.Result, error) {
	results := make([]op.Result, len(ops))
	for i, out := range d.Do(ctx, ops) {
		if out.Err != nil {
			return nil, out.Err
		}
		results[i] = out.Result
		if out.Status != op.OK {
			return nil, fmt.Errorf("%w: an operation on a lease ended with status %d", router.ErrTryAgain, out.Status)
		}
	}
	return results, nil
}

// Page is a part of the list of a lease. Its names are op.Key and op.Holder.
type Page struct {
	Attached []op.Name
	Stale    []op.Name // listed, but no longer attached
	Next     []byte    // the argument for the next page; nil on the last
}

func (p *Page) staleHolds() []op.Name {
	return slices.DeleteFunc(slices.Clone(p.Stale), func(n op.Name) bool { return n.Space != op.SpaceHold })
}

// existing returns the names that have a record.
func existing(ctx context.Context, d coord.Doer, names []op.Name) (found []op.Name, err error) {
	for batch := range slices.Chunk(names, readBatch) {
		ops := make([]op.Op, len(batch))
		for i, n := range batch {
			ops[i] = &op.Version{Name: n}
		}
		results, err := do(ctx, d, ops...)
		if err != nil {
			return nil, err
		}
		for i, n := range batch {
			if results[i].Found {
				found = append(found, n)
			}
		}
	}
	return found, nil
}

// ReadPage reads up to limit names of a lease, starting after the Next of an earlier page.
func ReadPage(ctx context.Context, d coord.Doer, id op.LeaseID, after []byte, limit int) (p Page, err error) {
	list, err := do(ctx, d, &op.LeaseNames{ID: id, After: after, Limit: uint32(limit)})
	if err != nil {
		return p, err
	}
	items := list[0].Items
	if !list[0].Done {
		p.Next = items[len(items)-1].Key
	}
	for batch := range slices.Chunk(items, readBatch) {
		ops := make([]op.Op, len(batch))
		for i := range batch {
			ops[i] = &op.LeaseAttached{ID: id, Name: op.AttachedName(batch[i].Key)}
		}
		results, err := do(ctx, d, ops...)
		if err != nil {
			return p, err
		}
		for i := range results {
			if n := op.AttachedName(batch[i].Key); results[i].Found {
				p.Attached = append(p.Attached, n)
			} else {
				p.Stale = append(p.Stale, n)
			}
		}
	}
	return p, nil
}

// eachPage calls fn for every page of the list of a lease.
func eachPage(ctx context.Context, d coord.Doer, id op.LeaseID, fn func(*Page) error) error {
	for after := []byte(nil); ; {
		p, err := ReadPage(ctx, d, id, after, listPage)
		if err == nil {
			err = fn(&p)
		}
		if err != nil || p.Next == nil {
			return err
		}
		after = p.Next
	}
}

// readAll reads the whole list of a lease.
func readAll(ctx context.Context, d coord.Doer, id op.LeaseID) (all Page, err error) {
	err = eachPage(ctx, d, id, func(p *Page) error {
		all.Attached, all.Stale = append(all.Attached, p.Attached...), append(all.Stale, p.Stale...)
		return nil
	})
	return all, err
}

// Count returns the numbers of keys and holds that are attached to a lease.
func Count(ctx context.Context, d coord.Doer, id op.LeaseID) (keys, holds int64, err error) {
	err = eachPage(ctx, d, id, func(p *Page) error {
		for _, n := range p.Attached {
			if n.Space == op.SpaceKey {
				keys++
			} else {
				holds++
			}
		}
		return nil
	})
	return keys, holds, err
}

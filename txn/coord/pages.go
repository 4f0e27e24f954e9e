package coord

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
	"kahuna/txn/commit"
)

// Every change of a collection writes its key, and a transaction reads the key before any page. The
// key therefore stands for the pages: the transaction reads them from its snapshot without locking
// or validating them, and writes them without reading them first. Only written pages are in the
// working set, and they do not count as keys. They get there from the collection.Buffer: at the end of
// a step or of the transaction, and when the buffer is full.

func (n *name) isPage() bool { return n.id.Space == op.SpacePage }

// prefetchAfter is the number of pages that a transaction reads one by one.
const prefetchAfter = 16

// pageCache holds pages of the transaction's snapshot.
type pageCache struct {
	values      map[string][]byte // nil for a missing page
	bytes       int
	reads       int    // requests for pages
	generations uint64 // generations that the transaction has started
	buffer      collection.Buffer
	result      pendingResult // of the running operation
	stagedAt    op.Timestamp  // timestamp of the last pages that the transaction has staged, or 0
}

func (c *pageCache) clear() { c.values, c.bytes = nil, 0 }

func (c *pageCache) put(id op.Name, value []byte) {
	if c.values == nil {
		c.values = map[string][]byte{}
	}
	key := keyOf(id)
	c.values[key] = value
	c.bytes += len(key) + len(value)
}

// readPages adds pages of one generation to the cache.
func (t *tx) readPages(ctx context.Context, ids []op.Name) error {
	if t.leader != nil {
		return t.leader.readPages(ctx, ids)
	}
	if err := t.takeSnapshot(ctx); err != nil {
		return err
	}
	c := &t.set.pages
	c.reads++
	if err := c.dropPassed(ctx); err != nil {
		return err
	}
	if c.bytes > t.c.o.WorkingBytesMax/2 {
		c.clear()
	}
	at := t.snap
	if collection.StagedAt(ids[0].Sub) > at { // Only the transaction's own copy can be that new.
		at = c.stagedAt
	}
	out, err := t.readVersions(ctx, at, ids)
	for i := range out {
		if out[i].Status != op.OK {
			return fmt.Errorf("%w: reading a page of key %q failed with status %d", router.ErrFault, ids[i].Key, out[i].Status)
		}
		c.put(ids[i], out[i].Value)
	}
	return c.result.explain(err)
}

// getPage is Get for a page.
func (v view) getPage(id op.Name) (mvcc.Record, bool, error) {
	key := keyOf(id)
	if n := v.t.set.names[key]; n != nil && n.written {
		return n.next, !n.next.Deleted, nil
	}
	if _, cached := v.t.set.pages.values[key]; !cached {
		if err := v.t.readPages(v.ctx, []op.Name{id}); err != nil {
			return mvcc.Record{}, false, err
		}
	}
	value := v.t.set.pages.values[key]
	return mvcc.Record{Type: op.TypeString, Value: value}, len(value) > 0, nil
}

// writePage is Put or Delete for a page.
func (v view) writePage(id op.Name, r mvcc.Record) error {
	key := keyOf(id)
	s := &v.t.set
	n, before := s.names[key], s.bytes
	if n == nil {
		s.add(id, &op.Outcome{})
		n = s.names[key]
	}
	s.pageBytes += s.bytes - before + len(r.Value) - len(n.next.Value)
	if err := v.t.reservePages(v.ctx); err != nil {
		return err
	}
	r.TS, r.Rev = v.t.start, 1
	return s.write(n, r)
}

// Prefetch implements collection.Remote.
func (v view) Prefetch(pages iter.Seq[op.Name]) error {
	if v.t.set.pages.reads < prefetchAfter || v.t.leader != nil {
		return nil
	}
	var missing []op.Name
	for id := range pages {
		key := keyOf(id)
		if _, cached := v.t.set.pages.values[key]; !cached && v.t.set.names[key] == nil {
			missing = append(missing, id)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return v.t.readPages(v.ctx, missing)
}

// NewGeneration implements collection.Remote.
func (v view) NewGeneration() uint64 {
	v.t.set.pages.generations++
	return uint64(v.t.start) + v.t.set.pages.generations - 1
}

// Buffer implements collection.Remote.
func (v view) Buffer() *collection.Buffer { return &v.t.set.pages.buffer }

// bufferBytesMax is the size at which the buffer is flushed, unless the transaction's limit is small.
const bufferBytesMax = 8 << 20

// bufferFull reports whether the buffer must be flushed.
func (t *tx) bufferFull() bool {
	limit := min(bufferBytesMax, t.c.o.WorkingBytesMax/8)
	if t.leader != nil {
		limit = min(limit, t.c.o.BytesMax)
	}
	return t.set.pages.buffer.Bytes() > limit
}

// flush moves the changed pages from the buffer to the working set. It returns the transaction's error.
func (t *tx) flush(ctx context.Context) error {
	if t.err != nil || t.set.pages.buffer.Bytes() == 0 {
		return t.err
	}
	t.err = t.set.pages.buffer.Flush(view{t: t, ctx: ctx, now: t.start})
	if t.leader != nil && (t.err != nil || !collection.WithinBudget(0, t.set.pageWrites)) {
		t.err = errDeclined
	}
	return t.err
}

// BeginStagedCopy implements collection.Remote.
func (v view) BeginStagedCopy() (op.Timestamp, error) {
	if err := v.t.needOwnSnapshot(); err != nil {
		return 0, err
	}
	now, err := v.t.c.router.Now(v.ctx, 1)
	if err != nil {
		return 0, err
	}
	v.t.set.expireAt(now.Add(collection.StagedLifetimeMilli))
	return now, nil
}

// Stage implements collection.Remote. After an error the generation is never used, so it does not
// matter whether the pages were written.
func (v view) Stage(o *op.StagePages) error {
	out := []op.Outcome{v.t.c.do(v.ctx, o)}
	if err := commit.PhaseError(out); err != nil {
		return err
	}
	v.t.set.pages.stagedAt = out[0].TS
	return nil
}

// flattenOwnWrites replaces the heads that the transaction has added to a page of a scan.
func (t *tx) flattenOwnWrites(ctx context.Context, items []op.Item) (err error) {
	for i := range items {
		it := &items[i]
		if kind := it.Type; collection.IsHead(kind, it.Value) {
			it.Value, err = collection.Flatten(view{t: t, ctx: ctx, now: t.start}, it.Key, kind, it.Value)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// requestCopies bounds the pages that hold the elements of an operation, as a multiple of its size. A
// sorted set stores a member twice, and a page has an overhead. RunOversized allows that much beyond
// Options.WorkingBytesMax, so that the size of a request is limited only by request-bytes-max.
const requestCopies = 4

// RunOversized runs one operation that its partition has rejected as op.Oversized. A read runs on
// the snapshot at the timestamp, or on a fresh one for mvcc.Latest. A write runs as a transaction.
func (c *Coordinator) RunOversized(ctx context.Context, at op.Timestamp, o op.Op) (out op.Outcome) {
	if !o.ReadOnly() {
		_, err := c.Run(ctx, &Job{Keys: [][]byte{o.Target().Key}, Run: func(d Doer) error {
			d.(*tx).set.allowed = requestCopies * op.Size(o)
			out = d.Do(ctx, []op.Op{o})[0]
			return out.Err
		}})
		if err != nil {
			return op.Outcome{Err: err}
		}
		return out
	}
	latest := at == mvcc.Latest
	if latest {
		at, out.Err = c.router.Now(ctx, 1)
		if out.Err != nil {
			return out
		}
	}
	t := &tx{c: c, start: at, snap: at, began: time.Now(), rules: op.Newest, set: newWorkingSet(&c.o)}
	out.Result, out.Err = t.one(ctx, o)
	switch {
	case !errors.Is(out.Err, ErrConflict): // A read conflicts only if its snapshot is no longer kept.
		return out
	case latest:
		return op.Outcome{Err: fmt.Errorf("%w: the read took longer than history-retention-ms; read the key in parts", router.ErrTryAgain)}
	}
	return op.Outcome{Status: op.Collected}
}

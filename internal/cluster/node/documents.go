package node

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// Entry is a small value that the meta group stores under a key. Versions are never reused.
type Document struct {
	Key     string
	Value   []byte
	Version uint64
}

// ErrVersion means that the entry does not have the expected version. Nothing was changed.
var ErrVersion = errors.New("the metadata entry was changed concurrently")

// valueBytesMax is the maximum size of an entry's value.
const DocumentBytesMax = 1 << 20

// listPage is the number of entries that one list operation reads.
const documentPage = 1000

// Store reads and writes metadata entries. Get, List, Put, Delete and Change go through the meta
// leader and are linearizable. The Local methods read this node's replica, which may be stale.
type Documents struct {
	router *router.Router
	view   func() (*storage.Snapshot, error)

	mu      sync.Mutex
	changed chan struct{} // closed and replaced at each change
}

func (n *Node) Documents() *Documents { return n.documents }

func newDocuments(n *Node) *Documents {
	return &Documents{router: n.router, view: n.viewMeta, changed: make(chan struct{})}
}

// errRestoring means that the local meta replica is applying a snapshot. Notify is called when it
// has finished.
var errFilling = errors.New("the local meta replica is applying a snapshot")

// snapshot returns a consistent view of the local meta replica. The caller must close it.
func (n *Node) viewMeta() (*storage.Snapshot, error) {
	r := n.Replica(fsm.Meta)
	if r == nil {
		return n.store.Snapshot(), nil // The replica is not open, so nothing writes to it.
	}
	before, _ := r.Machine().Whole()
	snap := n.store.Snapshot()
	if after, whole := r.Machine().Whole(); !whole || after != before {
		snap.Close()
		return nil, errFilling
	}
	return snap, nil
}

func (d *Documents) do(ctx context.Context, o op.Op) (op.Result, error) {
	out := d.router.Do(ctx, []op.Op{o})[0]
	return out.Result, out.Err
}

// Get reads an entry.
func (d *Documents) Get(ctx context.Context, key string) (doc Document, found bool, err error) {
	res, err := d.do(ctx, &op.MetaGet{Key: []byte(key)})
	return Document{key, res.Value, res.Rev}, res.Found, err
}

// Put writes an entry if its version is ifVersion (0 for an entry that must not exist) and returns
// the new version. It returns ErrVersion if the version differs, and otherwise the errors of
// package router.
func (d *Documents) Put(ctx context.Context, key string, value []byte, ifVersion uint64) (version uint64, err error) {
	if len(value) > DocumentBytesMax {
		return 0, fmt.Errorf("%w: metadata entry %q has %d bytes (limit %d bytes)", router.ErrTooLarge, key, len(value), DocumentBytesMax)
	}
	return d.put(ctx, &op.MetaPut{Key: []byte(key), Value: value, IfVersion: ifVersion})
}

// Delete deletes an entry if its version is ifVersion. Its errors are those of Put.
func (d *Documents) Delete(ctx context.Context, key string, ifVersion uint64) error {
	_, err := d.put(ctx, &op.MetaPut{Key: []byte(key), Delete: true, IfVersion: ifVersion})
	return err
}

func (d *Documents) put(ctx context.Context, o *op.MetaPut) (uint64, error) {
	res, err := d.do(ctx, o)
	if err == nil && !res.Done {
		err = ErrVersion
	}
	return res.Rev, err
}

// Change replaces an entry's value with the result of fn, and retries on a version conflict. fn
// receives nil if the entry does not exist. If fn fails, Change writes nothing and returns that
// error.
func (d *Documents) Change(ctx context.Context, key string, fn func(value []byte) ([]byte, error)) error {
	for {
		doc, found, err := d.Get(ctx, key)
		if err != nil {
			return err
		}
		if !found {
			doc.Value = nil
		}
		value, err := fn(doc.Value)
		if err != nil {
			return err
		}
		if _, err = d.Put(ctx, key, value, doc.Version); !errors.Is(err, ErrVersion) {
			return err
		}
	}
}

// List returns the entries whose keys start with prefix, in key order. It is not atomic: it may or
// may not see a concurrent write.
func (d *Documents) List(ctx context.Context, prefix string) ([]Document, error) {
	return list(prefix, func(o op.Op) (op.Result, error) { return d.do(ctx, o) })
}

// Local is List on one snapshot of the local replica. It does not block.
func (d *Documents) Local(prefix string) ([]Document, error) {
	snap, err := d.view()
	if err != nil {
		return nil, err
	}
	defer snap.Close()
	return list(prefix, func(o op.Op) (op.Result, error) { return fsm.Read(snap, mvcc.Latest, o) })
}

func list(prefix string, read func(op.Op) (op.Result, error)) (all []Document, err error) {
	o := &op.MetaList{Prefix: []byte(prefix), Limit: documentPage}
	for {
		res, err := read(o)
		if err != nil {
			return nil, err
		}
		for _, it := range res.Items {
			all = append(all, Document{string(it.Key), it.Value, it.Rev})
			o.After = it.Key
		}
		if res.Done {
			return all, nil
		}
	}
}

// LocalGet is Get on the local replica. It does not block.
func (d *Documents) LocalGet(key string) (doc Document, found bool, err error) {
	snap, err := d.view()
	if err != nil {
		return doc, false, err
	}
	defer snap.Close()
	res, err := fsm.Read(snap, mvcc.Latest, &op.MetaGet{Key: []byte(key)})
	return Document{key, res.Value, res.Rev}, res.Found, err
}

// Changed returns a channel that is closed at the next change of the local replica. To miss no
// change, call it before each local read.
func (d *Documents) Changed() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.changed
}

// Notify closes the channel that Changed returned. The meta state machine calls it.
func (d *Documents) tell() {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.changed)
	d.changed = make(chan struct{})
}

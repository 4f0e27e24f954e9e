// Package meta stores the metadata that all nodes share: versioned entries in the meta group. The
// cluster state, users, scripts, history holds and the backup catalog are such entries.
package meta

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// Entry is a small value that the meta group stores under a key. Versions are never reused.
type Entry struct {
	Key     string
	Value   []byte
	Version uint64
}

// ErrVersion means that the entry does not have the expected version. Nothing was changed.
var ErrVersion = errors.New("the metadata entry was changed concurrently")

// valueBytesMax is the maximum size of an entry's value.
const valueBytesMax = 1 << 20

// listPage is the number of entries that one list operation reads.
const listPage = 1000

// Store reads and writes metadata entries. Get, List, Put, Delete and Change go through the meta
// leader and are linearizable. The Local methods read this node's replica, which may be stale.
type Store struct {
	deps    Deps
	decoded atomic.Pointer[decodedState]
	durable sync.Map // for each prefix, a []Entry that a checkpoint has covered

	mu      sync.Mutex
	changed notify.Broadcast
}

// Deps is what a Store needs from the rest of the node.
type Deps struct {
	Router interface {
		Do(context.Context, []op.Op) []op.Outcome
	}
	Store *storage.Store
	// Replica returns the local meta replica, or nil while it is not open.
	Replica func() *partition.Replica
}

// New returns the meta store of a node whose replicas are not open yet.
func New(deps Deps) *Store {
	s := &Store{deps: deps}
	s.noteOpened()
	return s
}

// errRestoring means that the local meta replica is applying a snapshot. Notify is called when it
// has finished.
var errRestoring = errors.New("the local meta replica is applying a snapshot")

// snapshot returns a consistent view of the local meta replica. The caller must close it.
func (s *Store) snapshot() (*storage.Snapshot, error) {
	r := s.deps.Replica()
	if r == nil {
		return s.deps.Store.Snapshot(), nil // The replica is not open, so nothing writes to it.
	}
	before, _ := r.Machine().Stable()
	snap := s.deps.Store.Snapshot()
	if after, whole := r.Machine().Stable(); !whole || after != before {
		snap.Close()
		return nil, errRestoring
	}
	return snap, nil
}

func (s *Store) do(ctx context.Context, o op.Op) (op.Result, error) {
	out := s.deps.Router.Do(ctx, []op.Op{o})[0]
	return out.Result, out.Err
}

// Get reads an entry.
func (s *Store) Get(ctx context.Context, key string) (entry Entry, found bool, err error) {
	res, err := s.do(ctx, &op.MetaGet{Key: []byte(key)})
	return Entry{key, res.Value, res.Rev}, res.Found, err
}

// Put writes an entry if its version is ifVersion (0 for an entry that must not exist) and returns
// the new version. It returns ErrVersion if the version differs, and otherwise the errors of
// package router.
func (s *Store) Put(ctx context.Context, key string, value []byte, ifVersion uint64) (version uint64, err error) {
	if len(value) > valueBytesMax {
		return 0, fmt.Errorf("%w: metadata entry %q has %d bytes (limit %d bytes)", router.ErrTooLarge, key, len(value), valueBytesMax)
	}
	return s.put(ctx, &op.MetaPut{Key: []byte(key), Value: value, IfVersion: ifVersion})
}

// Delete deletes an entry if its version is ifVersion. Its errors are those of Put.
func (s *Store) Delete(ctx context.Context, key string, ifVersion uint64) error {
	_, err := s.put(ctx, &op.MetaPut{Key: []byte(key), Delete: true, IfVersion: ifVersion})
	return err
}

func (s *Store) put(ctx context.Context, o *op.MetaPut) (uint64, error) {
	res, err := s.do(ctx, o)
	if err == nil && !res.Done {
		err = ErrVersion
	}
	return res.Rev, err
}

// Change replaces an entry's value with the result of fn, and retries on a version conflict. fn
// receives nil if the entry does not exist. If fn fails, Change writes nothing and returns that
// error.
func (s *Store) Change(ctx context.Context, key string, fn func(value []byte) ([]byte, error)) error {
	for {
		entry, found, err := s.Get(ctx, key)
		if err != nil {
			return err
		}
		if !found {
			entry.Value = nil
		}
		value, err := fn(entry.Value)
		if err != nil {
			return err
		}
		if _, err = s.Put(ctx, key, value, entry.Version); !errors.Is(err, ErrVersion) {
			return err
		}
	}
}

// List returns the entries whose keys start with prefix, in key order. It is not atomic: it may or
// may not see a concurrent write.
func (s *Store) List(ctx context.Context, prefix string) ([]Entry, error) {
	return list(prefix, func(o op.Op) (op.Result, error) { return s.do(ctx, o) })
}

// Local is List on one snapshot of the local replica. It does not block.
func (s *Store) Local(prefix string) ([]Entry, error) {
	snap, err := s.snapshot()
	if err != nil {
		return nil, err
	}
	defer snap.Close()
	return list(prefix, func(o op.Op) (op.Result, error) { return fsm.Read(snap, mvcc.Latest, o) })
}

func list(prefix string, read func(op.Op) (op.Result, error)) (all []Entry, err error) {
	o := &op.MetaList{Prefix: []byte(prefix), Limit: listPage}
	for {
		res, err := read(o)
		if err != nil {
			return nil, err
		}
		for _, it := range res.Items {
			all = append(all, Entry{string(it.Key), it.Value, it.Rev})
			o.After = it.Key
		}
		if res.Done {
			return all, nil
		}
	}
}

// LocalGet is Get on the local replica. It does not block.
func (s *Store) LocalGet(key string) (entry Entry, found bool, err error) {
	snap, err := s.snapshot()
	if err != nil {
		return entry, false, err
	}
	defer snap.Close()
	res, err := fsm.Read(snap, mvcc.Latest, &op.MetaGet{Key: []byte(key)})
	return Entry{key, res.Value, res.Rev}, res.Found, err
}

// CatchUp waits until the local replica has every change of the entries with a prefix that was
// committed before the call.
func (s *Store) CatchUp(ctx context.Context, prefix string) error {
	for {
		changed := s.Changed()
		current, err := s.List(ctx, prefix)
		if err != nil || s.hasApplied(prefix, current) {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
		if s.hasApplied(prefix, current) { // A newer list could stay ahead of the replica indefinitely.
			return nil
		}
	}
}

// hasApplied reports whether the local replica has exactly the listed keys under a prefix, with the
// listed versions or later ones.
func (s *Store) hasApplied(prefix string, listed []Entry) bool {
	local, err := s.Local(prefix)
	return err == nil && slices.EqualFunc(local, listed, func(a, b Entry) bool { return a.Key == b.Key && a.Version >= b.Version })
}

// Changed returns a channel that is closed at the next change of the local replica. To miss no
// change, call it before each local read.
func (s *Store) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed.Next()
}

// Notify closes the channel that Changed returned. The meta state machine calls it.
func (s *Store) Notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed.Notify()
}

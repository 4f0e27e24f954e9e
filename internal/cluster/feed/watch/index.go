package watch

import (
	"slices"
	"sync"
	"sync/atomic"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// prefixIndex maps key prefixes to callbacks. A change is looked up once per distinct prefix
// length, so its cost does not grow with the number of prefixes. An empty index costs one atomic
// load per batch of changes.
type prefixIndex struct {
	n      atomic.Int64
	mu     sync.Mutex
	spaces map[op.Space]*prefixes
}

type prefixes struct {
	all     map[string]map[*indexEntry]struct{}
	lengths []length // ascending
}

type length struct{ bytes, prefixes int }

// indexEntry is one watched prefix of a space.
type indexEntry struct {
	space  op.Space
	prefix string
	wake   func(at op.Timestamp)
}

func newPrefixIndex() *prefixIndex { return &prefixIndex{spaces: map[op.Space]*prefixes{}} }

// add registers a prefix. wake runs on the apply goroutine after a change of a matching key is in
// the store, with the timestamp of the change. It must not block or call the index.
func (t *prefixIndex) add(space op.Space, prefix string, wake func(at op.Timestamp)) *indexEntry {
	w := &indexEntry{space, prefix, wake}
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.spaces[space]
	if s == nil {
		s = &prefixes{all: map[string]map[*indexEntry]struct{}{}}
		t.spaces[space] = s
	}
	if s.all[prefix] == nil {
		s.all[prefix] = map[*indexEntry]struct{}{}
		s.count(len(prefix), 1)
	}
	s.all[prefix][w] = struct{}{}
	t.n.Add(1)
	return w
}

// remove unregisters an entry. Its wake is not called after remove returns.
func (t *prefixIndex) remove(w *indexEntry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.spaces[w.space]
	delete(s.all[w.prefix], w)
	if len(s.all[w.prefix]) == 0 {
		delete(s.all, w.prefix)
		s.count(len(w.prefix), -1)
	}
	t.n.Add(-1)
}

// count adds delta to the number of prefixes that have a length.
func (s *prefixes) count(bytes, delta int) {
	i, found := slices.BinarySearchFunc(s.lengths, bytes, func(l length, n int) int { return l.bytes - n })
	if !found {
		s.lengths = slices.Insert(s.lengths, i, length{bytes: bytes})
	}
	if s.lengths[i].prefixes += delta; s.lengths[i].prefixes == 0 {
		s.lengths = slices.Delete(s.lengths, i, i+1)
	}
}

// observe wakes the entries that match any of the changes.
func (t *prefixIndex) observe(changes []mvcc.Change) {
	if t.n.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range changes {
		n := &changes[i].Name
		s := t.spaces[n.Space]
		if s == nil {
			continue
		}
		for _, l := range s.lengths {
			if l.bytes > len(n.Key) {
				break
			}
			for w := range s.all[string(n.Key[:l.bytes])] {
				w.wake(changes[i].Record.TS)
			}
		}
	}
}

// wakeAll wakes all entries with the timestamp 0.
func (t *prefixIndex) wakeAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.spaces {
		for _, watches := range s.all {
			for w := range watches {
				w.wake(0)
			}
		}
	}
}

package fsm

import (
	"errors"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

var errNotCached = errors.New("record is not cached")

// cacheReader reads current records from the cache alone. Everything else is errNotCached.
type cacheReader struct {
	noFallback
	c *recordCache
}

func (r cacheReader) Get(key []byte) ([]byte, bool, error) {
	if isCurrent(key) {
		if e, ok := r.c.peek(key); ok {
			return e.value, e.exists, nil
		}
	}
	return nil, false, errNotCached
}

// ReadCached answers reads of what is current, if the cache alone can answer all of them. The caller has made sure that everything
// committed before is applied. Several reads see one state: that between two batches. A single one may see what a batch has
// written that is not in the store yet; it is committed.
func (m *Machine) ReadCached(ops []op.Op) (results []op.Result, ok bool) {
	generation := m.cache.currentGeneration()
	if len(ops) > 1 && generation%2 != 0 {
		return nil, false
	}
	results = make([]op.Result, len(ops))
	for i, o := range ops {
		if o.Target().Key == nil || !owns(m.id, m.state.Load(), o) {
			return nil, false
		}
		res, err := Read(cacheReader{c: m.cache}, mvcc.Latest, o)
		if err != nil {
			return nil, false
		}
		results[i] = res
	}
	return results, len(ops) == 1 || m.cache.currentGeneration() == generation
}

// What the cache is worth to a read at a timestamp S, for which everything at or below S is applied save what intents may become, and
// nothing else is written there any more: the current record of a name is what the read lands on if it is not above S and bears no
// intent, whenever it is looked at. For the versions of a name rise, so one between the two could only come later, by a write at or
// below S, which there is none of, or from an intent, which would have been there. Whatever else the cache says is no answer: a
// newer version, an intent, and that there is no record, for the store's snapshot may be of before a deletion was collected. So reads
// at a timestamp need no look at the generation, and may take some names from the cache and others from a snapshot.

// timestampReader reads current records from the cache, where they are what a read at a timestamp lands on, and the rest from another reader.
type timestampReader struct {
	mvcc.Reader
	c  *recordCache
	at op.Timestamp
}

func (r timestampReader) Get(key []byte) ([]byte, bool, error) {
	if isCurrent(key) {
		if e, ok := r.c.peek(key); ok && e.exists && mvcc.Settled(e.value, r.at) {
			return e.value, true, nil
		}
	}
	return r.Reader.Get(key)
}

// noFallback is what is behind the cache when the cache alone is to answer: nothing.
type noFallback struct{}

func (noFallback) Get([]byte) ([]byte, bool, error) { return nil, false, errNotCached }
func (noFallback) Scan(_, _ []byte, _, _ bool, _ func(key, value []byte) (bool, error)) error {
	return errNotCached
}
func (noFallback) Walk(_, _ []byte, _ func(key, value []byte) ([]byte, bool, error)) error {
	return errNotCached
}

// ReadSettled answers reads at a timestamp, if the cache alone can answer all of them. The caller has made sure that everything at or
// below the timestamp is applied, and that nothing will be written there any more.
func (m *Machine) ReadSettled(at op.Timestamp, ops []op.Op) (results []op.Result, ok bool) {
	results = make([]op.Result, len(ops))
	r := timestampReader{noFallback{}, m.cache, at}
	for i, o := range ops {
		if o.Target().Key == nil || !owns(m.id, m.state.Load(), o) || m.collected(at, o) {
			return nil, false
		}
		res, err := Read(r, at, o)
		if err != nil {
			return nil, false
		}
		results[i] = res
	}
	return results, true
}

package fsm

import (
	"errors"
	"sync"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// cachedReadBytesMax limits the results of one read from the cache. Larger reads go to the store,
// where the caller limits their memory.
const cachedReadBytesMax = 256 << 10

var errNotCached = errors.New("record is not cached")

// cacheReader reads current records and chunks from the cache alone. Everything else is errNotCached.
type cacheReader struct {
	noFallback
	c          *recordCache
	generation uint64 // of the cache when the read began
	validated  bool   // the caller validates all that it reads, so pages may come from any batch
}

func (r cacheReader) Get(key []byte) ([]byte, bool, error) {
	e, ok := r.c.peek(key)
	if !ok || isCurrent(key) && isPage(key) && !r.validated && !r.unchanged() {
		return nil, false, errNotCached
	}
	return e.Value, e.Exists, nil
}

// unchanged reports whether no batch has run since the read began. Only then does a page belong to
// the head that was read before it.
func (r cacheReader) unchanged() bool {
	return r.generation%2 == 0 && r.c.generation.Load() == r.generation
}

// cachedReader holds the readers of one ReadCached. No result refers to them, so they are reused.
type cachedReader struct {
	mvcc.AssumeLive
	cache cacheReader
}

var cachedReaders = sync.Pool{New: func() any { return new(cachedReader) }}

func (r *cachedReader) release() {
	*r = cachedReader{}
	cachedReaders.Put(r)
}

// ReadCached serves reads of the current state if the cache alone can answer all of them. The
// caller must have waited until all previously committed entries are applied. Reads of several
// records see one state, between two batches. A read of a single record may see a write that is
// committed but not yet in the store.
//
// The results are valid only before expiry, unless that is 0. See mvcc.AssumeLive. observer may be nil.
func (m *Machine) ReadCached(ops []op.Op, observer RecordObserver) (results []op.Result, expiry op.Timestamp, ok bool) {
	generation := m.cache.generation.Load()
	if len(ops) > 1 && generation%2 != 0 {
		return nil, 0, false
	}
	r := cachedReaders.Get().(*cachedReader)
	defer r.release()
	r.cache = cacheReader{c: m.cache, generation: generation}
	r.AssumeLive = mvcc.AssumeLive{Reader: m.state.Load().Flushes.Pending.Reader(Observed(&r.cache, observer))}
	results, ok = m.readAll(&r.AssumeLive, mvcc.Latest, ops)
	if !ok {
		return nil, 0, false
	}
	if len(ops) == 1 && !mayListHolders(&results[0]) {
		return results, r.Expiry, true
	}
	return results, r.Expiry, generation%2 == 0 && m.cache.generation.Load() == generation
}

// ExpiryHint predicts whether reads will meet an expiry time.
type ExpiryHint int

// The values of ExpiryHint.
const (
	NoneExpire ExpiryHint = iota
	SomeExpire
	NotCached // none of the cached records has an expiry time, but some records are not cached
)

// ExpiryHint looks up the keys of the point reads among ops in the cache. It copies no record.
func (m *Machine) ExpiryHint(ops []op.Op) ExpiryHint {
	hint := NoneExpire
	var buf [128]byte
	for _, o := range ops {
		name := o.Target()
		if name.Space != op.SpaceKey || !op.Is(o, op.PointRead) {
			continue
		}
		expires, ok := m.cache.records.Matches(storage.AppendCurrent(buf[:0], name), mvcc.HasExpiry)
		if expires {
			return SomeExpire
		}
		if !ok {
			hint = NotCached
		}
	}
	return hint
}

// Newest returns a timestamp at or above that of every write that a finished read can have seen,
// including those of the batch that is being applied.
func (m *Machine) Newest() op.Timestamp {
	return max(op.Timestamp(m.applier.newest.Load()), m.state.Load().Last)
}

// mayListHolders reports whether a result may combine several holder records of a lock.
func mayListHolders(r *op.Result) bool { return r.Lock != nil && len(r.Lock.Holds) > 1 }

// The cache can also serve a read at a timestamp S, provided that all writes at or below S are
// applied, except for unresolved intents, and no more can follow. If the current record of a key is
// not newer than S and has no intent, it is the version visible at S, no matter when it is looked
// up. Versions of a key only increase, so a version between the record and S could come only from a
// later write at or below S, which is excluded, or from an intent, which would be present.
// A resolution must therefore write the current record only once, even if it creates several versions.
//
// Such records need no generation check, and a read may mix them with those of a storage snapshot. That
// is not true of a cached "no record", because the snapshot may predate the GC of a deletion.

// timestampReader reads a current record from the cache if it is the version visible at a
// timestamp, and everything else from another reader.
type timestampReader struct {
	mvcc.Reader
	c  *recordCache
	at op.Timestamp
}

func (r timestampReader) Get(key []byte) ([]byte, bool, error) {
	if isCurrent(key) && !bypassesCache(r.Reader, key) {
		if record := r.c.recordAt(key, r.at); record != nil {
			return record, true, nil
		}
	}
	return r.Reader.Get(key)
}

// absenceReader reads only the absence of a current record, from the cache. It fails once a batch has
// run, which may have raised the safe point above the read and collected the record.
type absenceReader struct{ cacheReader }

func (r absenceReader) Get(key []byte) ([]byte, bool, error) {
	e, ok := r.c.peek(key)
	if !ok || e.Exists || !isCurrent(key) || !r.unchanged() {
		return nil, false, errNotCached
	}
	return nil, false, nil
}

// noFallback is a reader that always fails with errNotCached.
type noFallback struct{}

func (noFallback) Get([]byte) ([]byte, bool, error) { return nil, false, errNotCached }
func (noFallback) FiledAt([]byte) ([]byte, error)   { return nil, errNotCached }
func (noFallback) Scan(_, _ []byte, _, _ bool, _ func(key, value []byte) (bool, error)) error {
	return errNotCached
}
func (noFallback) WalkLive(_, _ []byte, _ op.Timestamp, _ func(key, value []byte) (storage.Visit, error)) error {
	return errNotCached
}

// ReadCachedAt serves reads at a timestamp if the cache alone can answer all of them. The caller
// must ensure that all writes at or below the timestamp are applied and that no more can follow.
// observer may be nil.
func (m *Machine) ReadCachedAt(at op.Timestamp, ops []op.Op, observer RecordObserver) (results []op.Result, ok bool) {
	absent := absenceReader{cacheReader{c: m.cache, generation: m.cache.generation.Load()}}
	r := m.state.Load().Flushes.Pending.Reader(Observed(timestampReader{absent, m.cache, at}, observer))
	return m.readAll(r, at, ops)
}

// readAll runs point reads on a reader of the cache. ok is false if any of them needs the store.
func (m *Machine) readAll(r mvcc.Reader, at op.Timestamp, ops []op.Op) (results []op.Result, ok bool) {
	results = make([]op.Result, len(ops))
	size := 0
	for i, o := range ops {
		if o.Target().Key == nil || !owns(m.id, m.state.Load(), o) || m.collected(at, o) {
			return nil, false
		}
		res, err := read(r, at, m.Safe(), m.Version(), o)
		if err != nil || size > cachedReadBytesMax {
			return nil, false
		}
		size += res.DataBytes()
		results[i] = res
	}
	return results, true
}

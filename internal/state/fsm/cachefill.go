package fsm

import (
	"sync/atomic"

	"kahuna/internal/op"
	"kahuna/internal/state/recordcache"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// Ticket lets a reader of a snapshot use a replica's caches. The zero value uses none.
type Ticket struct {
	cache           *recordCache
	records, chunks recordcache.Ticket
}

// CacheTicket returns a ticket for Caching. Call it before taking the snapshot.
func (m *Machine) CacheTicket() Ticket {
	t := Ticket{m.cache, m.cache.records.Ticket(), m.cache.pages.Ticket()}
	if m.restores.Load() != m.restored.Load() { // The store holds part of a Raft snapshot.
		return Ticket{}
	}
	return t
}

// Caching returns a reader that adds the current records and chunks that it reads from r to the cache, except
// those of pages. It prefers a cached chunk to that of r.
func Caching(r mvcc.Reader, t Ticket) mvcc.Reader { return &cachingReader{r, t} }

type cachingReader struct {
	mvcc.Reader
	ticket Ticket
}

// cachedCopiesMax is how many records from the copies a listing adds to the cache. A repeated listing thus becomes cached
// bit by bit, and a long one does not evict the records of point reads.
const cachedCopiesMax = 8

// bypassesCache reports whether a reader takes a record from its listing's copies without regard to the cache. The listing
// passes that copy in any case.
func bypassesCache(r mvcc.Reader, key []byte) bool {
	caching, ok := r.(*cachingReader)
	if !ok {
		return false
	}
	listing, ok := caching.Reader.(*storage.Listing)
	return ok && listing.CopyReads() >= cachedCopiesMax && !isPage(key)
}

func (r *cachingReader) Get(key []byte) ([]byte, bool, error) {
	if isFirstChunk(key) && !isPage(key) && r.ticket.cache != nil {
		return r.getChunk(key)
	}
	fills := isCurrent(key) && !isPage(key) && !bypassesCache(r, key)
	value, exists, err := r.Reader.Get(key)
	if err == nil && fills {
		r.ticket.records.Fill(key, cached{Value: value, Exists: exists})
	}
	return value, exists, err
}

func (r *cachingReader) getChunk(key []byte) ([]byte, bool, error) {
	if e, ok := r.ticket.cache.peek(key); ok {
		return e.Value, true, nil
	}
	chunk, exists, err := r.Reader.Get(key)
	if err == nil && exists && len(chunk) <= cachedChunkBytesMax {
		r.ticket.chunks.Fill(chunkEntry(key, chunk))
	}
	return chunk, exists, err
}

// coldEntries is for how many entries after a cache miss the replica prefetches. Prefetching decodes
// an entry a second time, which is wasted while all records are cached.
const coldEntries = 16

// WantsPrefetch reports whether the next entry is likely to need records that are not cached. Call
// it once for each entry that is appended to the log.
func (m *Machine) WantsPrefetch() bool {
	return m.cache.cold.Load() > 0 && m.cache.cold.Add(-1) >= 0
}

// Prefetch reads the records that a log entry needs into the cache before the entry is applied. It
// never changes a result.
type Prefetch struct {
	m        *Machine
	index    uint64
	restores uint64 // Machine.Restores from before the ticket
	ticket   recordcache.Ticket
	keys     [][]byte
	taken    atomic.Int64
}

// NewPrefetch lists the missing records of the entry at an index, which need not be committed. Any
// goroutine may call it.
func (m *Machine) NewPrefetch(index uint64, data []byte) *Prefetch {
	// The ticket precedes the state, so a range that a merge adds is complete in the store.
	p := &Prefetch{m: m, index: index, restores: m.Restores(), ticket: m.CacheTicket().records}
	s := m.state.Load()
	if s.Index >= index {
		return p
	}
	e, err := DecodeEntry(data)
	if err != nil {
		return p // Apply reports the error.
	}
	for _, batch := range e.Batches {
		p.add(s, batch)
	}
	if len(p.keys) > 0 {
		m.cache.cold.Store(coldEntries)
	}
	return p
}

func (p *Prefetch) add(s *State, ops []op.Op) {
	for _, o := range ops {
		if multi := op.MultiOf(o); multi != nil {
			p.add(s, multi.Ops)
		} else if n := o.Target(); n.Key != nil && n.Space != op.SpacePage && !op.Is(o, op.Meta|op.Cleanup) && s.Owns(n.Key) {
			if key := storage.AppendCurrent(nil, n); !p.m.cache.records.Has(key) {
				p.keys = append(p.keys, key)
			}
		}
	}
}

// Len returns the number of missing records.
func (p *Prefetch) Len() int { return len(p.keys) }

// Run reads missing records until none is left. Concurrent calls share the work. They start at the
// end of the entry, so that they do not repeat the reads of an Apply that has already begun.
func (p *Prefetch) Run() {
	for p.m.Applied() < p.index {
		i := len(p.keys) - int(p.taken.Add(1))
		if i < 0 {
			return
		}
		if p.m.cache.records.Has(p.keys[i]) {
			continue
		}
		value, exists, err := p.m.store.Get(p.keys[i])
		if err != nil {
			return // The store is closed, or has reported a fatal error.
		}
		if p.m.Restores() != p.restores {
			return // The value may come from part of a Raft snapshot.
		}
		p.ticket.Fill(p.keys[i], cached{Value: value, Exists: exists})
	}
}

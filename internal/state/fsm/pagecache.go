package fsm

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
)

// PageCache holds the pages of collections for the record caches of a node. A collection lies in one
// partition, so an equal share of the memory for each partition would be too small for a large one.
//
// Each record cache sees only the pages that it has put under its owner number. It takes a new
// number to drop them.
type PageCache struct {
	capacity int
	owners   atomic.Uint64

	mu    sync.RWMutex // taken after recordCache.mu
	pages agingMap
}

// NewPageCache returns a cache of about the given size in bytes.
func NewPageCache(capacity int) *PageCache {
	return &PageCache{capacity: capacity, pages: agingMap{young: map[string]*cached{}}}
}

// UsePageCache makes the machine keep pages in p, unless p is nil. It must be called before the
// machine is used.
func (m *Machine) UsePageCache(p *PageCache) {
	m.cache.pages = p
	m.cache.clear()
}

func (p *PageCache) newOwner() uint64 { return p.owners.Add(1) }

// ownedKeyBytes is the length up to which a key with its owner is built without an allocation.
const ownedKeyBytes = 128

func (p *PageCache) get(owner uint64, key []byte) (cached, bool) {
	var room [ownedKeyBytes]byte
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.pages.get(append(binary.AppendUvarint(room[:0], owner), key...))
}

func (p *PageCache) put(owner uint64, key []byte, r cached) {
	var room [ownedKeyBytes]byte
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pages.put(append(binary.AppendUvarint(room[:0], owner), key...), r, func() int { return p.capacity })
}

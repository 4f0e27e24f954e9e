package recordcache

import "sync"

const (
	blockBytes = 32 << 10
	// A place is a block's number, modulo blocksMax, followed by an offset in units of alignBytes.
	placesPerBlock = blockBytes / alignBytes
	blocksMax      = 1 << 32 / placesPerBlock
	shardBytesMax  = 1 << 30
	// recyclesMax limits the blocks that one write recycles without evicting every entry.
	recyclesMax = 4
)

// place is the position of an entry in a shard.
type place uint32

// shard is a queue of blocks. New entries go to the last block. When that is full and the shard may
// not grow, the first block is recycled: the entries that stay move to its start, and it becomes
// the last block. This is the CLOCK policy.
type shard struct {
	mu       sync.Mutex
	capacity int
	index    index
	blocks   [][]byte
	first    uint32 // the number of blocks[0]
	live     int    // the size of the entries in the index
	// dropped is the highest stamp of a write that is no longer cached.
	dropped      uint64
	hits, misses uint64
}

func (s *shard) bytes() int { return len(s.blocks)*blockBytes + len(s.index.slots)*slotBytes }

// isFull reports whether the shard may not take another block.
func (s *shard) isFull() bool { return s.bytes()+blockBytes > s.capacity }

func (s *shard) placeOf(block, offset int) place {
	return place((s.first+uint32(block))*placesPerBlock + uint32(offset/alignBytes))
}

func (s *shard) at(p place) entry {
	return s.blocks[(uint32(p)/placesPerBlock-s.first)%blocksMax][p%placesPerBlock*alignBytes:]
}

// find returns an entry and its position in the index, or nil.
func (s *shard) find(n name) (int, entry) {
	x := &s.index
	if x.count == 0 {
		return 0, nil
	}
	for i := x.home(n.hash); x.slots[i].hash != 0; i = x.next(i) {
		if x.slots[i].hash == n.hash {
			if e := s.at(x.slots[i].place); e.is(n) {
				return i, e
			}
		}
	}
	return 0, nil
}

func (s *shard) get(n name) (Record, bool) {
	_, e := s.find(n)
	if e == nil {
		s.misses++
		return Record{}, false
	}
	s.hits++
	e.set(flagUsed)
	return e.record(), true
}

func (s *shard) put(n name, r Record, stamp uint64) {
	size := entrySize(n, r)
	if size > entryBytesMax {
		s.forget(n, stamp)
		return
	}
	i, e := s.find(n)
	if e != nil && size <= e.size() && size > e.size()/2 {
		e.setRecord(r, stamp)
		e.set(flagUsed)
		return
	}
	if e != nil {
		s.remove(i, e)
	}
	s.index.reserve()
	s.makeRoom(size)
	last := len(s.blocks) - 1
	offset := len(s.blocks[last])
	s.blocks[last] = s.blocks[last][:offset+size]
	e = s.blocks[last][offset:]
	e.setName(n, size)
	e.setRecord(r, stamp)
	s.index.add(slot{n.hash, s.placeOf(last, offset)})
	s.live += size
}

func (s *shard) forget(n name, stamp uint64) {
	if i, e := s.find(n); e != nil {
		s.dropped = max(s.dropped, e.stamp())
		s.remove(i, e)
	}
	s.dropped = max(s.dropped, stamp)
}

// remove takes the entry at a position of the index out of it.
func (s *shard) remove(i int, e entry) {
	s.index.remove(i)
	e.unset(flagLive)
	s.live -= e.size()
}

// makeRoom ensures that the last block can take size more bytes.
func (s *shard) makeRoom(size int) {
	for s.bytes() > s.capacity && len(s.blocks) > 1 { // The index has grown.
		s.recycle(keepNone)
		s.blocks[len(s.blocks)-1] = nil
		s.blocks = s.blocks[:len(s.blocks)-1]
	}
	for tries := 0; len(s.blocks) == 0 || len(s.blocks[len(s.blocks)-1])+size > blockBytes; tries++ {
		// If a third of the blocks' memory is unused, compaction frees enough.
		sparse := s.live < (len(s.blocks)-1)*blockBytes/3*2
		switch {
		case sparse && tries < recyclesMax:
			s.recycle(keepAll)
		case !s.isFull() || len(s.blocks) == 0:
			s.blocks = append(s.blocks, make([]byte, 0, blockBytes))
		case tries < recyclesMax:
			s.recycle(keepUsed)
		default:
			s.recycle(keepNone)
		}
	}
}

// keep selects the entries that survive the recycling of their block.
type keep int

const (
	keepNone keep = iota
	keepUsed
	keepAll
)

// recycle makes the first block the last.
func (s *shard) recycle(which keep) {
	block, kept := s.blocks[0], 0
	for offset, size := 0, 0; offset < len(block); offset += size {
		e := entry(block[offset:])
		if size = e.size(); !e.has(flagLive) {
			continue
		}
		i := s.index.locate(slot{e.hash(), s.placeOf(0, offset)})
		if which == keepNone || which == keepUsed && !e.has(flagUsed) {
			s.dropped = max(s.dropped, e.stamp())
			s.remove(i, e)
			continue
		}
		if which == keepUsed {
			e.unset(flagUsed)
		}
		s.index.slots[i].place = s.placeOf(len(s.blocks), kept)
		kept += copy(block[kept:], e[:size])
	}
	s.blocks[0] = nil
	s.blocks = append(s.blocks[1:], block[:kept])
	s.first++
}

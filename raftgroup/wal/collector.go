package wal

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// collector frees the oldest segment by copying its live records to the end of the log. It runs on
// the writer goroutine, between batches.
type collector struct {
	log  *Log
	pass pass
}

// pass is the work that is left in one segment: what was live in it when it was surveyed. What dies meanwhile is skipped, and nothing
// becomes live in a sealed segment.
type pass struct {
	seg  *segment
	todo []liveRef
}

// liveRef is a cell that is set by a record in the segment.
type liveRef struct {
	g     *Group
	index uint64 // of an entry, or 0
	key   string
}

// collect removes what is dead at the front, and copies one pass from the oldest segment if that is worth it.
func (c *collector) collect() error {
	c.dropDead()
	seg := c.victim()
	if seg == nil || !c.canCopy(seg) {
		c.setCollects(false)
		return nil
	}
	if c.pass.seg != seg {
		c.pass = pass{seg: seg, todo: c.findLive(seg)}
	}
	b, err := c.fillPass()
	if err != nil {
		return err
	}
	if len(b.ops) == 0 {
		return fmt.Errorf("segment %d counts %d live records, but no group refers to them", seg.number, seg.live)
	}
	return c.commitPass(b)
}

// canCopy saves the survey when there is no space for a pass.
func (c *collector) canCopy(seg *segment) bool {
	need := frameHeaderBytes + min(seg.liveBytes, c.passBytes())
	return c.log.peekNext() != nil || c.log.fits(need, c.mayReserve(seg))
}

// mayReserve says whether copies from a segment may use the reserve: user calls come first, but a copy that frees a
// segment may take half of what is left.
func (c *collector) mayReserve(seg *segment) bool { return seg.liveBytes*2 <= c.log.current().room() }

func (c *collector) passBytes() int64 { return min(passMaxBytes, c.log.o.SegmentBytes/8) }

// commitPass writes the copies. Without space it gives up until there is some.
func (c *collector) commitPass(b *batch) error {
	seg, err := c.log.segmentFor(int64(len(b.buf)), c.mayReserve(c.pass.seg), false)
	if errors.Is(err, ErrNoSpace) {
		c.pass = pass{}
		c.setCollects(false)
		return nil
	}
	if err != nil {
		return err
	}
	if err := c.log.put(b, seg); err != nil {
		return err
	}
	c.log.mu.Lock()
	c.log.stats.CopiedBytes += uint64(len(b.buf) - frameHeaderBytes)
	c.log.mu.Unlock()
	c.dropDead()
	return nil
}

func (c *collector) setCollects(on bool) {
	c.log.mu.Lock()
	c.log.mayCollect = on
	c.log.mu.Unlock()
}

// dropDead hands the sealed segments at the front with nothing live over to the keeper. The current segment stays: it has
// the last batch.
func (c *collector) dropDead() {
	n := 0
	for n < len(c.log.segs)-1 && c.log.segs[n].live == 0 {
		n++
	}
	if n == 0 {
		return
	}
	c.log.mu.Lock()
	c.log.dead = append(c.log.dead, c.log.segs[:n]...)
	c.log.segs = slices.Clone(c.log.segs[n:])
	c.log.mu.Unlock()
	c.pass = pass{}
	c.log.wakeMaintainer()
}

// victim is the oldest segment, if copying its live records is worth it (see the package comment).
func (c *collector) victim() *segment {
	sealed := c.log.segs[:len(c.log.segs)-1]
	if len(sealed) == 0 {
		return nil
	}
	oldest := sealed[0]
	if oldest.liveBytes*8 <= oldest.size.Load() {
		return oldest
	}
	var live, written int64
	for _, s := range sealed {
		live += s.liveBytes
		written += s.off
	}
	if len(sealed) >= 4 && live*2 <= written {
		return oldest
	}
	return nil
}

// findLive finds what is live in a segment. It looks at groups until it has found as many records as are live.
func (c *collector) findLive(seg *segment) []liveRef {
	todo := make([]liveRef, 0, seg.live)
	for _, g := range c.log.sortedGroups() {
		if len(todo) == seg.live {
			break
		}
		todo = g.findLive(seg, todo)
	}
	return todo
}

// findLive needs no lock: only the writer changes groups.
func (g *Group) findLive(seg *segment, todo []liveRef) []liveRef {
	var keys []string
	for key, v := range g.keys {
		if v.seg == seg {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	for _, key := range keys {
		todo = append(todo, liveRef{g: g, key: key})
	}
	for i := range g.entries.slots {
		if len(todo) == seg.live {
			break
		}
		if g.entries.slots[i].seg == seg {
			todo = append(todo, liveRef{g: g, index: g.entries.first + uint64(i)})
		}
	}
	return todo
}

// fillPass takes live records from the list until the pass is full. At least one is taken if there is one.
func (c *collector) fillPass() (*batch, error) {
	limit := int(c.passBytes())
	b := newBatch(buffers{})
	for len(c.pass.todo) > 0 && len(b.buf) < limit {
		ref := c.pass.todo[0]
		c.pass.todo = c.pass.todo[1:]
		if err := c.copyLive(b, ref); err != nil {
			return nil, err
		}
	}
	return b, nil
}

func (c *collector) copyLive(b *batch, ref liveRef) error {
	if ref.index == 0 {
		if v, ok := ref.g.keys[ref.key]; ok && v.seg == c.pass.seg {
			b.addSet(ref.g, ref.key, v.val)
		}
		return nil
	}
	s := ref.g.entries.at(ref.index)
	if s == nil || s.seg != c.pass.seg {
		return nil
	}
	var e raft.Log
	if err := s.read(ref.g.id, ref.index, &e); err != nil {
		return err
	}
	b.addCopy(ref.g, &e)
	return nil
}

package wal

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/async/notify"
)

// collector frees the oldest segment by copying its live records to the end of the log. It runs on
// the writer goroutine, between batches.
type collector struct {
	log  *Log
	pass pass
}

// pass is the remaining work in one segment: the records that were live when findLive ran. Records
// that die meanwhile are skipped. Nothing becomes live in a sealed segment.
type pass struct {
	seg  *segment
	todo []liveRef
}

// liveRef identifies a cell that a record in the segment has set.
type liveRef struct {
	g     *Group
	index uint64 // 0 for a key
	key   string
}

// collect releases dead segments at the front and, if worthwhile, copies one pass from the oldest
// segment.
func (c *collector) collect() error {
	c.dropDead()
	seg := c.victim()
	if seg == nil || !c.canCopy(seg) {
		c.suspend()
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

// canCopy reports whether there is space for a pass. It avoids a needless findLive.
func (c *collector) canCopy(seg *segment) bool {
	need := frameHeaderBytes + min(seg.liveBytes, c.passBytes())
	return c.log.peekNext() != nil || c.log.fits(need, c.mayReserve(seg))
}

// mayReserve reports whether copies from seg may use the reserve. Callers have priority, but copies
// that free a segment may take half of the remaining space.
func (c *collector) mayReserve(seg *segment) bool { return seg.liveBytes*2 <= c.log.current().room() }

func (c *collector) passBytes() int64 { return min(passMaxBytes, c.log.o.SegmentBytes/8) }

// commitPass writes the copies. On a full disk it suspends collection until there is space.
func (c *collector) commitPass(b *batch) error {
	seg, err := c.log.segmentFor(int64(len(b.buf)), c.mayReserve(c.pass.seg), false)
	if errors.Is(err, ErrNoSpace) {
		c.pass = pass{}
		c.suspend()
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

func (c *collector) suspend() {
	c.log.mu.Lock()
	c.log.mayCollect = false
	c.log.mu.Unlock()
}

// dropDead hands the dead sealed segments at the front to the maintainer. The current segment
// always stays, because it holds the last batch.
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
	notify.Send(c.log.kick)
}

// victim returns the oldest segment if its live records are worth copying (see the package
// comment), and nil otherwise.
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

// findLive lists the live records of a segment. It stops when it has found seg.live of them.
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

// findLive needs no lock, because only the writer modifies groups.
func (g *Group) findLive(seg *segment, todo []liveRef) []liveRef {
	for _, key := range slices.Sorted(maps.Keys(g.keys)) {
		if g.keys[key].seg == seg {
			todo = append(todo, liveRef{g: g, key: key})
		}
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

// fillPass builds a batch of live records up to the pass size. It takes at least one if any is
// left.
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

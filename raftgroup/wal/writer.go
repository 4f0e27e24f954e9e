package wal

import (
	"errors"
	"fmt"

	"kahuna/internal/base/async/notify"
)

// write is the writer goroutine. It takes a batch, writes, syncs and applies it, and wakes its
// callers. It runs the collector between batches.
func (l *Log) write() {
	defer close(l.writerDone)
	c := collector{log: l}
	for {
		b, ok := l.take()
		if !ok {
			return
		}
		if b != nil {
			err := l.commit(b)
			if err != nil && !errors.Is(err, ErrNoSpace) {
				b.finish(l.failStop(err))
				return
			}
		}
		if err := c.collect(); err != nil {
			l.failStop(err)
			return
		}
	}
}

// take waits for work. It returns a nil batch if only collection is due, and false when the writer
// must exit.
func (l *Log) take() (*batch, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		switch {
		case l.fatal != nil:
			return nil, false
		case len(l.expected) > 0 && !l.stopping: // See Expect.
		case l.hasBatch():
			b := l.queue[0]
			l.queue[0] = nil
			l.queue = l.queue[1:]
			l.batcher.Record(len(b.ops))
			return b, true
		case l.stopping:
			return nil, false
		case l.mayCollect:
			return nil, true
		}
		l.work.Wait()
		l.yieldToCallers()
	}
}

// yieldToCallers yields so that groups that are about to write join the same batch and share its
// sync. It costs nothing if no other goroutine is runnable or if recent batches had a single call.
// It requires l.mu and releases it temporarily.
func (l *Log) yieldToCallers() {
	l.mu.Unlock()
	l.batcher.Yield(2)
	l.mu.Lock()
}

// commit writes a batch and completes it, unless it returns a fatal error.
func (l *Log) commit(b *batch) error {
	seg, err := l.segmentFor(int64(len(b.buf)), b.urgent(), true)
	if errors.Is(err, ErrNoSpace) {
		l.refuse(b, err)
		return err
	}
	if err != nil {
		return err
	}
	if err := l.put(b, seg); err != nil {
		return err
	}
	b.finish(nil)
	l.recycle(b)
	return nil
}

// put writes, syncs and applies a batch.
func (l *Log) put(b *batch, seg *segment) error {
	h := frame{seq: l.seq, prev: l.durable, body: uint32(len(b.buf) - frameHeaderBytes), records: uint32(len(b.refs))}
	h.put(b.buf, seg.seed)
	_, err := seg.f.WriteAt(b.buf, seg.off)
	if err == nil {
		l.syncs.begin()
		err = l.o.Sync(seg.f)
		l.syncs.end()
	}
	if err != nil {
		return fmt.Errorf("writing log segment %d: %w", seg.number, err)
	}
	base := seg.off
	seg.off += int64(len(b.buf))
	l.seq++
	l.wrote(b, h.seq)
	return l.apply(b, seg, base)
}

// wrote records a durable batch and wakes the maintainer if the watermark was current.
func (l *Log) wrote(b *batch, seq uint64) {
	l.mu.Lock()
	l.durable = seq
	l.currentRoom = l.current().room()
	l.stats.Syncs++
	l.stats.Bytes += uint64(len(b.buf))
	l.mayCollect = true
	wake := l.watermarkCurrent
	l.watermarkCurrent = false
	l.mu.Unlock()
	if wake {
		notify.Send(l.kick)
	}
}

// recycle keeps the buffers of a batch, unless they are unusually large.
func (l *Log) recycle(b *batch) {
	clear(b.ops) // release groups and values
	old := buffers{buf: b.buf, refs: b.refs, ops: b.ops}
	b.buf, b.refs, b.ops = nil, nil, nil
	if cap(old.buf) > l.o.MaxBatchBytes+frameHeaderBytes {
		return
	}
	l.mu.Lock()
	l.spare = old
	l.mu.Unlock()
}

// segmentFor returns the segment for a frame of need bytes, switching to the next segment if the
// current one is full. Without a next segment, only urgent frames may use the reserve. If wait is
// set, it waits for one preallocation attempt.
func (l *Log) segmentFor(need int64, urgent, wait bool) (*segment, error) {
	cur := l.current()
	next := l.peekNext()
	if l.fits(need, urgent || next != nil) {
		return cur, nil
	}
	if next == nil && wait {
		var err error
		next, err = l.awaitNext()
		if err != nil {
			return nil, err
		}
	}
	switch {
	case next == nil:
		return nil, ErrNoSpace
	case cur.room() >= need:
		return cur, nil
	}
	if next.room() < need {
		if err := next.grow(l.o, segmentHeaderBytes+need+l.reserve); err != nil {
			return nil, classify(err)
		}
	}
	l.advance(next)
	return next, nil
}

func (l *Log) current() *segment { return l.segs[len(l.segs)-1] }

// fits reports whether the current segment has room for need bytes.
func (l *Log) fits(need int64, useReserve bool) bool {
	room := l.current().room() - need
	return room >= l.reserve || useReserve && room >= 0
}

// classify wraps a full-disk error in ErrNoSpace.
func classify(err error) error {
	if isNoSpace(err) && !errors.Is(err, ErrNoSpace) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}

func (l *Log) peekNext() *segment {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.next
}

// awaitNext requests a new preallocation attempt and waits for its result.
func (l *Log) awaitNext() (*segment, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wanted = l.tries + 1
	notify.Send(l.kick)
	for target := l.wanted; l.next == nil && l.tried < target && l.fatal == nil; {
		l.ready.Wait()
	}
	switch {
	case l.next != nil:
		return l.next, nil
	case l.fatal != nil:
		return nil, l.fatal
	}
	return nil, l.nextErr
}

// advance makes next the current segment and requests another one.
func (l *Log) advance(next *segment) {
	l.mu.Lock()
	l.segs = append(l.segs, next)
	l.currentRoom = next.room()
	l.next = nil
	l.mu.Unlock()
	notify.Send(l.kick)
}

// refuse fails b and all queued batches for lack of space. All appends fail, because a later one
// may depend on an earlier one. Urgent calls depend on nothing and move to a new batch at the front
// of the queue.
func (l *Log) refuse(b *batch, cause error) {
	l.mu.Lock()
	failed := append([]*batch{b}, l.queue...)
	l.queue = nil
	if !b.urgent() {
		rest := newBatch(buffers{})
		for _, f := range failed {
			f.moveUrgent(rest)
		}
		l.queue = []*batch{rest}
	}
	l.requeue()
	l.mu.Unlock()
	for _, f := range failed {
		f.finish(cause)
	}
}

// requeue recomputes each group's queued bounds from its state and the queued calls. It requires
// l.mu.
func (l *Log) requeue() {
	for _, g := range l.groups {
		g.firstQueued, g.lastQueued = g.bounds()
	}
	for _, b := range l.queue {
		for i := range b.ops {
			b.ops[i].g.queued(&b.ops[i])
		}
	}
}

package wal

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/yield"
)

// Log is the write-ahead log of a node. It runs two goroutines. The writer writes and applies
// batches and runs the collector. The maintainer preallocates and removes segments and advances the
// watermark.
type Log struct {
	syncs syncTimer

	o       Options
	reserve int64 // bytes

	broken atomic.Pointer[error] // why the log is unusable: closed or failed

	mu       sync.Mutex
	work     sync.Cond // signals queued calls to the writer
	ready    sync.Cond // signals the end of a preallocation
	groups   map[uint32]*Group
	queue    []*batch // the last batch accepts calls
	spare    buffers
	stopping bool // set by Close; the writer exits when the queue is empty
	fatal    error
	// segs holds the segments, oldest first. The last one receives writes. Only the writer modifies
	// it.
	segs    []*segment
	next    *segment   // preallocated segment, or nil
	nextErr error      // why the last preallocation failed
	tries   uint64     // preallocations started
	tried   uint64     // preallocations finished
	wanted  uint64     // preallocation that the writer waits for
	dead    []*segment // segments for the maintainer to remove
	durable uint64     // sequence of the last synced batch
	// currentRoom is the unwritten part of the current segment, in bytes.
	currentRoom int64
	// mayCollect is set if the collector may have work.
	mayCollect bool
	// watermarkCurrent is set if the maintainer saw no batch above the watermark, so the next batch
	// must wake it.
	watermarkCurrent bool
	stats            Stats
	// expected has the groups whose calls the writer waits for, until gathering fires. See Expect.
	expected  map[uint32]bool
	gathering *time.Timer

	// Only the writer uses these fields.
	seq     uint64 // sequence of the next batch
	cache   cache
	batcher yield.Batcher

	// Only the maintainer uses the watermark while the log is open.
	watermark *watermarkFile

	kick           chan struct{} // wakes the maintainer
	maintainerStop atomic.Bool
	writerDone     chan struct{}
	maintainerDone chan struct{}
}

func newLog(o Options, m *watermarkFile) *Log {
	l := &Log{
		o:              o,
		reserve:        min(o.SegmentBytes/8, reserveMaxBytes),
		groups:         map[uint32]*Group{},
		expected:       map[uint32]bool{},
		cache:          cache{maxBytes: o.CacheBytes},
		watermark:      m,
		kick:           make(chan struct{}, 1),
		writerDone:     make(chan struct{}),
		maintainerDone: make(chan struct{}),
	}
	l.work.L, l.ready.L = &l.mu, &l.mu
	return l
}

// usable returns ErrClosed, or an error that wraps ErrFailed, or nil.
func (l *Log) usable() error {
	if err := l.broken.Load(); err != nil {
		return *err
	}
	return nil
}

// Group returns the view of a group. It always returns the same view for one id.
func (l *Log) Group(id uint32) *Group {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.group(id)
}

func (l *Log) group(id uint32) *Group {
	g := l.groups[id]
	if g == nil {
		g = &Group{log: l, id: id}
		l.groups[id] = g
	}
	return g
}

// sortedGroups returns all views, including unused ones, ordered by id.
func (l *Log) sortedGroups() []*Group {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.SortedFunc(maps.Values(l.groups), func(a, b *Group) int { return cmp.Compare(a.id, b.id) })
}

// Groups returns the ids of the groups that have an entry or a key in the log, in ascending order.
func (l *Log) Groups() []uint32 {
	var ids []uint32
	for _, g := range l.sortedGroups() {
		if g.used() {
			ids = append(ids, g.id)
		}
	}
	return ids
}

// RemoveGroup durably removes a group's entries and keys. Its id and its view may be used again.
func (l *Log) RemoveGroup(id uint32) error {
	b, err := l.begin(0)
	if err != nil {
		return err
	}
	b.addRemove(l.group(id))
	l.end(b)
	return b.wait(true)
}

// begin returns the batch for a call of size bytes. On success l.mu stays locked until end or
// abandon.
func (l *Log) begin(size int) (*batch, error) {
	if size > maxCallBytes {
		return nil, fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, size, maxCallBytes)
	}
	l.mu.Lock()
	if err := l.usable(); err != nil {
		l.mu.Unlock()
		return nil, err
	}
	if n := len(l.queue); n > 0 {
		if b := l.queue[n-1]; len(b.ops) == 0 || len(b.buf)+size <= l.o.MaxBatchBytes {
			return b, nil
		}
	}
	b := newBatch(l.spare)
	l.spare = buffers{}
	l.queue = append(l.queue, b)
	return b, nil
}

// end queues the call that was added to b last.
func (l *Log) end(b *batch) {
	o := &b.ops[len(b.ops)-1]
	o.g.queued(o)
	l.arrived(o.g.id)
	l.mu.Unlock()
}

// abandon replaces end for a call that added nothing.
func (l *Log) abandon() { l.mu.Unlock() }

// Stats returns the counters.
func (l *Log) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.stats
	s.Sequence = l.durable
	s.UnusedBytes = l.currentRoom
	if l.next != nil {
		s.UnusedBytes += l.next.size.Load() - segmentHeaderBytes
	}
	for _, seg := range l.allSegments() {
		s.Segments++
		s.DiskBytes += seg.size.Load()
	}
	return s
}

// allSegments returns the segments that have an open file.
func (l *Log) allSegments() []*segment {
	all := slices.Concat(l.segs, l.dead)
	if l.next != nil {
		all = append(all, l.next)
	}
	return all
}

// failStop stops the log permanently. It returns the error that all waiting and later calls get.
func (l *Log) failStop(cause error) error {
	l.mu.Lock()
	first := l.fatal == nil
	if first {
		l.fatal = fmt.Errorf("%w: %w", ErrFailed, cause)
		l.broken.CompareAndSwap(nil, &l.fatal)
	}
	fault, queue := l.fatal, l.queue
	l.queue = nil
	l.work.Broadcast()
	l.ready.Broadcast()
	l.mu.Unlock()
	notify.Send(l.kick)
	for _, b := range queue {
		b.finish(fault)
	}
	if first {
		l.o.Logger.Error().Err(cause).Msg("write-ahead log stopped after a fatal error")
		if l.o.OnFault != nil {
			l.o.OnFault(fault)
		}
	}
	return fault
}

// Close completes the waiting calls, stops both goroutines and records a clean shutdown. It returns
// the fatal error if the log has failed, and ErrClosed when called again.
func (l *Log) Close() error {
	l.mu.Lock()
	if l.stopping {
		l.mu.Unlock()
		return ErrClosed
	}
	l.stopping = true
	closed := ErrClosed
	l.broken.CompareAndSwap(nil, &closed)
	l.work.Broadcast()
	l.mu.Unlock()
	<-l.writerDone
	l.maintainerStop.Store(true)
	notify.Send(l.kick)
	<-l.maintainerDone
	return errors.Join(l.saveCleanWatermark(), l.closeFiles())
}

func (l *Log) saveCleanWatermark() error {
	l.mu.Lock()
	fault := l.fatal
	l.mu.Unlock()
	if fault != nil {
		return fault
	}
	if err := l.watermark.save(watermark{seq: l.durable, first: l.watermark.current.first, clean: true}); err != nil {
		return fmt.Errorf("writing the log watermark: %w", err)
	}
	return nil
}

func (l *Log) closeFiles() error {
	errs := []error{l.watermark.f.Close()}
	for _, s := range l.allSegments() {
		errs = append(errs, s.f.Close())
	}
	return errors.Join(errs...)
}

package storage

import (
	"bytes"
	"fmt"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/op"
	"kahuna/internal/storage/liveindex"
)

// livePrefixes are the rows that the live index covers. Timers and new leaders scan them, and nearly all of them are
// soon deleted. Dead spans suit them poorly, because each new name is a hole until the span is learned again.
var livePrefixes = [][]byte{
	{byte(KindIntent)},
	{byte(KindCurrent), byte(op.SpaceLease)},
	{byte(KindCurrent), byte(op.SpaceHold)},
	{byte(KindCurrent), byte(op.SpaceLock)},
	{byte(KindRecord)},
}

// hasLivePrefix is a fast test for livePrefixes.
func hasLivePrefix(key []byte) bool {
	if Kind(key[0]) == KindCurrent && len(key) > 1 {
		sp := op.Space(key[1])
		return sp == op.SpaceLock || sp == op.SpaceHold || sp == op.SpaceLease
	}
	return Kind(key[0]) == KindIntent || Kind(key[0]) == KindRecord
}

// liveKeys maintains the store's liveindex.Index. Every commit updates the index, and every view takes its state, under
// the lock of the write buffer. The index therefore needs to know nothing of partitions, splits or Raft snapshots.
type liveKeys struct {
	store     *Store
	tombstone func(value []byte) (op.Timestamp, bool)
	bytesMax  int
	// extensible wakes extendLoop.
	extensible chan struct{}
	// index has no prefixes before open, and without Options.Tombstone. writeBuffer.mu guards it.
	index *liveindex.Index
	// savedChanges is index.Changes as of the file. checkpointer.running guards it.
	savedChanges uint64
}

func newLiveKeys(s *Store, o Options) *liveKeys {
	return &liveKeys{store: s, tombstone: o.Tombstone, bytesMax: o.LiveIndexBytesMax, extensible: make(chan struct{}, 1), index: liveindex.New(0)}
}

// open loads or begins the index. It must precede all commits under livePrefixes.
func (l *liveKeys) open() error {
	if l.tombstone == nil {
		return nil
	}
	if err := l.load(); err != nil {
		return err
	}
	for range livePrefixes { // This completes the index of a small store.
		if _, err := l.extend(); err != nil {
			return err
		}
	}
	return nil
}

func (l *liveKeys) isLive(key, value []byte, deleted bool) bool {
	if !deleted && Kind(key[0]) == KindCurrent {
		_, deleted = l.tombstone(value)
	}
	return !deleted
}

// committing records the writes of a commit. The caller holds the write buffer's lock.
func (l *liveKeys) committing(writes []write) {
	if l.tombstone == nil {
		return
	}
	before := l.index.Bytes()
	for i := range writes {
		if w := &writes[i]; hasLivePrefix(w.key) && !isLegacy(w.key) {
			l.index.Set(w.key, l.isLive(w.key, w.value, w.deleted))
		}
	}
	if l.index.Bytes() != before && l.index.Extensible() {
		notify.Send(l.extensible)
	}
}

// extendLoop completes the index whenever it has room, until the store closes or fails.
func (l *liveKeys) extendLoop() {
	for {
		more, err := l.extend()
		if err != nil {
			return
		}
		if more {
			continue
		}
		select {
		case <-l.extensible:
		case <-l.store.ended:
			return
		}
	}
}

// extend reads a few thousand rows beyond a frontier, and reports whether it has raised that.
func (l *liveKeys) extend() (more bool, err error) {
	mu := &l.store.buffer.mu
	mu.Lock()
	e := l.index.BeginExtension()
	mu.Unlock()
	if e == nil {
		return false, nil
	}
	snap := l.store.Snapshot()
	defer snap.Close()
	var live [][]byte
	next, rows := e.Hi, 0
	err = snap.rows(span{lo: e.Lo, hi: e.Hi, markers: true}, func(key, value []byte, marker bool) ([]byte, bool, error) {
		if rows == learnRows {
			next = bytes.Clone(key)
			return nil, false, nil
		}
		rows++
		if l.isLive(key, value, marker) {
			live = append(live, bytes.Clone(key))
		}
		return nil, true, nil
	})
	if err != nil {
		return false, err
	}
	mu.Lock()
	defer mu.Unlock()
	return l.index.EndExtension(e, live, next), nil
}

// LiveIndexBytes returns the memory of the live index.
func (s *Store) LiveIndexBytes() int {
	s.buffer.mu.RLock()
	defer s.buffer.mu.RUnlock()
	return s.buffer.live.index.Bytes()
}

// LiveIndexCovers reports whether the live index has all live keys of a range.
func (s *Store) LiveIndexCovers(r KeyRange) bool {
	snap := s.Snapshot()
	defer snap.Close()
	for prefix, frontier := range snap.view.live.Ranges() {
		if bytes.HasPrefix(r.Lo, prefix) {
			return bytes.Compare(r.Hi, frontier) <= 0
		}
	}
	return false
}

// CheckLiveIndex compares the live index with a scan of all rows that it covers.
func (v *Snapshot) CheckLiveIndex() error {
	for lo, hi := range v.view.live.Ranges() {
		c, from := v.view.live.Cursor(lo), lo
		if c == nil {
			continue
		}
		expect := func(stored []byte) error {
			indexed, _ := c.Seek(from)
			from = append(bytes.Clone(stored), 0)
			if !bytes.Equal(indexed, stored) {
				return fmt.Errorf("the live index continues with %q, but the store with %q", indexed, stored)
			}
			return nil
		}
		err := v.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
			if !v.s.buffer.live.isLive(key, value, false) {
				return true, nil
			}
			return true, expect(key)
		})
		if err == nil {
			err = expect(hi)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

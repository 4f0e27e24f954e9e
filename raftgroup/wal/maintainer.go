package wal

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kahuna/internal/base/fs/fsync"
)

// maintainer is the maintenance loop. It does the disk work that no call waits for: it preallocates
// the next segment, removes dead segments and advances the watermark. Only a writer that has filled
// its segment waits for it.
type maintainer struct {
	log *Log
	// These are the earliest times for the next watermark write, preallocation and removal.
	watermarkAfter, retryAfter, dropAfter time.Time
	// fullLogged is set while the last log message has reported a full disk.
	fullLogged bool
}

// run performs jobs until the log closes or fails.
func (m *maintainer) run() {
	defer close(m.log.maintainerDone)
	for job := m.nextJob(); job != nil; job = m.nextJob() {
		if err := job(); err != nil {
			m.log.failStop(err)
			return
		}
	}
}

// nextJob returns the next job, or nil if the maintainer must stop. If no work is due, the job sleeps
// until some is or the maintainer is woken.
func (m *maintainer) nextJob() func() error {
	m.log.mu.Lock()
	defer m.log.mu.Unlock()
	m.log.watermarkCurrent = m.log.durable == m.log.watermark.current.seq
	var waits []time.Duration
	due := func(at time.Time) bool {
		wait := time.Until(at)
		waits = append(waits, wait)
		return wait <= 0
	}
	switch {
	case m.log.maintainerStop.Load() || m.log.fatal != nil:
		return nil
	case len(m.log.dead) > 0 && due(m.dropAfter): // first, because it frees space
		return m.removeDead
	case m.log.next == nil && (m.log.tried < m.log.wanted || due(m.retryAfter)):
		return m.makeNext
	case m.log.durable > m.log.watermark.current.seq && due(m.watermarkAfter):
		return func() error { return m.saveWatermark(m.log.watermark.current.first) }
	}
	var next <-chan time.Time
	if len(waits) > 0 {
		next = time.After(slices.Min(waits))
	}
	return func() error {
		select {
		case <-m.log.kick:
		case <-next:
		}
		return nil
	}
}

// makeNext preallocates the next segment. A full disk is not an error: the maintainer retries
// later, or at once when the writer needs the segment.
func (m *maintainer) makeNext() error {
	m.log.mu.Lock()
	m.log.tries++
	o := m.log.o
	if m.log.tries > 1 && !m.fullLogged { // Otherwise the current segment may be nearly full.
		o.afterFill = m.pacer(m.log.stats.Bytes)
	}
	number := m.log.segs[len(m.log.segs)-1].number + 1
	m.log.mu.Unlock()
	var seg *segment
	var err error
	if check := m.log.o.CheckSpace; check != nil {
		err = check()
	}
	if err == nil {
		seg, err = createSegment(o, number)
	}
	full := err != nil && isNoSpace(err)
	m.log.mu.Lock()
	m.log.tried = m.log.tries
	if err == nil {
		m.log.next = seg
		m.log.mayCollect = true
		m.log.work.Signal()
	}
	if full {
		m.log.nextErr = classify(err)
		m.retryAfter = time.Now().Add(retryInterval)
	}
	m.log.ready.Broadcast()
	m.log.mu.Unlock()
	switch {
	case full && !m.fullLogged:
		m.log.o.Logger.Warn().Err(err).Msg("cannot preallocate the next write-ahead log segment; free disk space")
	case err == nil && m.fullLogged:
		m.log.o.Logger.Info().Uint64("segment", number).Msg("disk space for the write-ahead log is available again")
	case err != nil && !full:
		return err
	}
	m.fullLogged = full
	return nil
}

// pacer returns an Options.afterFill that spreads the zeros over time, so that they leave the disk's bandwidth to the
// writer's syncs. It pauses only while the zeros stay well ahead of what the log has written since startBytes.
func (m *maintainer) pacer(startBytes uint64) func(*os.File, int64) error {
	return func(f *os.File, filled int64) error {
		l := m.log
		l.mu.Lock()
		ahead := uint64(filled) > 4*(l.stats.Bytes-startBytes)
		awaited := l.tried < l.wanted || l.maintainerStop.Load()
		watermarkDue := l.durable > l.watermark.current.seq && !time.Now().Before(m.watermarkAfter)
		l.mu.Unlock()
		if !ahead || awaited {
			return nil
		}
		if err := fsync.WriteBack(f); err != nil {
			return err
		}
		select {
		case <-time.After(fillPause):
		case <-l.kick:
		}
		if watermarkDue {
			return m.saveWatermark(l.watermark.current.first)
		}
		return nil
	}
}

// saveWatermark advances the watermark to the last durable batch and records first as the oldest
// segment.
func (m *maintainer) saveWatermark(first uint64) error {
	m.log.mu.Lock()
	durable := m.log.durable
	m.log.mu.Unlock()
	m.watermarkAfter = time.Now().Add(watermarkInterval)
	m.checkNames()
	err := m.log.watermark.save(watermark{seq: durable, first: first})
	if err != nil && isNoSpace(err) {
		m.log.o.Logger.Warn().Err(err).Msg("cannot update the write-ahead log watermark; free disk space")
		return nil
	}
	return err
}

// checkNames sets Stats.MissingFile. It does not stop the log, because the open files may be the only copy of the
// data, and a running node can still make a backup.
func (m *maintainer) checkNames() {
	m.log.mu.Lock()
	segments, known := slices.Clone(m.log.segs), m.log.stats.MissingFile != ""
	m.log.mu.Unlock()
	if known {
		return
	}
	paths := []string{filepath.Join(m.log.o.Dir, watermarkName)}
	for _, s := range segments {
		paths = append(paths, segmentPath(m.log.o.Dir, s.number))
	}
	for _, path := range paths {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			m.log.o.Logger.Error().Str("file", path).Msg("a file of the write-ahead log was removed, so the node cannot restart; make a backup now, and then replace the node")
			m.log.mu.Lock()
			m.log.stats.MissingFile = filepath.Base(path)
			m.log.mu.Unlock()
			return
		}
	}
}

// removeDead removes the dead segments, after the watermark says that the log starts after them.
func (m *maintainer) removeDead() error {
	m.log.mu.Lock()
	dead := m.log.dead
	m.log.mu.Unlock()
	first := dead[len(dead)-1].number + 1
	m.dropAfter = time.Now().Add(retryInterval) // reset below on success
	if err := m.saveWatermark(first); err != nil || m.log.watermark.current.first != first {
		return err
	}
	for _, s := range dead {
		if err := removeFile(segmentPath(m.log.o.Dir, s.number)); err != nil {
			return err
		}
	}
	if err := m.log.o.syncDir(); err != nil {
		return err
	}
	m.log.mu.Lock()
	m.log.dead = m.log.dead[len(dead):]
	m.log.mu.Unlock()
	m.dropAfter = time.Time{}
	for _, s := range dead {
		s.f.Close() // The file is only read by now, and a late reader retries its lookup.
	}
	return nil
}

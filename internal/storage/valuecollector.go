package storage

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"time"

	"kahuna/internal/storage/history"
)

const (
	// valueCheckInterval is how often the collector checks whether a round is due.
	valueCheckInterval = time.Second
	// A round is due when garbage may take 1/valueGarbageShare of the value files and tables. It leaves half as much.
	valueGarbageShare = 4
	// A file stays while less than 1/fileGarbageShare of it is garbage, which would not be worth moving the rest.
	fileGarbageShare = 16
	// A round moves at most 1/movedShare of the files, because it frees their space only at its end.
	movedShare = 16
	// smallFilesMax is the number of small files from which a round joins them. Each Open may leave two.
	smallFilesMax = 8
	// scannedRowBytes is what a row adds to the cost of a scan, besides its key and value.
	scannedRowBytes = 100
	// pageBytes is the cost of a scan, or the size of moved chunks, between two pauses.
	pageBytes = 256 << 10
)

// errNoRoom ends a round that the disk has no room for. The chunks that it has moved stay moved.
var errNoRoom = errors.New("no room to move chunks")

// valueCollector frees the space of deleted chunks in the value files. A round has these steps:
//
//  1. It scans the pointers to count the live bytes of each file, and picks the files with the most garbage.
//  2. It seals these files, so that no new pointer can lead to them.
//  3. It scans the pointers again, and moves the chunks that it finds in these files.
//  4. It removes the files after a checkpoint.
//
// Only the second scan is needed for safety. It begins after the seal, so it meets every pointer into the files.
// A snapshot keeps the mappings of the files that its pointers lead to.
type valueCollector struct {
	*valueFiles
	history *historyFiles
	// moved takes the moved chunks. They have outlived their neighbours, and would be moved again if they shared files with new chunks.
	moved *history.Appender
	// garbage is the sum of measuredFile.garbage as of the last round.
	garbage int64
}

func newCollector(s *Store) *valueCollector {
	return &valueCollector{valueFiles: s.buffer.values, history: s.history, moved: s.history.fileDir.NewAppender(nil)}
}

// run collects until the store is closed or fails. The first round rebuilds what is only in memory.
func (c *valueCollector) run() {
	for due := c.bytes() > 0; ; due = c.isDue() {
		if due {
			err := c.round()
			if err != nil && !errors.Is(err, ErrClosed) && !errors.Is(err, errNoRoom) {
				_ = c.fatal.raise(err)
			}
		}
		if !c.pause(valueCheckInterval) {
			return
		}
	}
}

// isDue reports whether the deletions since the last round may have raised the garbage above its limit.
func (c *valueCollector) isDue() bool {
	garbage := min(c.garbage+c.sizes.largest(c.deletions.Load()), c.bytes())
	return garbage >= c.garbageMin() && garbage >= c.garbageMax()
}

// garbageMin returns the garbage that never causes a round.
func (c *valueCollector) garbageMin() int64 { return c.space.memtableBytes / 2 }

// garbageMax returns the garbage from which a round is due. It includes a share of the tables, because a scan also reads
// the chunks that older formats have left there.
func (c *valueCollector) garbageMax() int64 {
	if !c.history.HasSpareRoom(0) {
		return c.garbageMin()
	}
	tables, _ := c.treeBytes() // A store that has failed refuses the round too.
	return max((c.bytes()+tables)/valueGarbageShare, c.garbageMin())
}

func (c *valueCollector) round() error {
	c.deletions.Store(0)
	if err := c.buffer.flush(); err != nil { // The scan must see the deletions that were counted.
		return err
	}
	files, err := c.measure()
	if err != nil {
		return err
	}
	c.garbage = 0
	for _, f := range files {
		c.garbage += f.garbage()
	}
	picked, left := c.pick(files)
	if len(picked) > 0 {
		err = c.free(picked)
	}
	if err == nil {
		c.garbage = left
	}
	return err
}

// measuredFile is a value file with the size of its live chunks.
type measuredFile struct {
	history.ValueFile
	live int64
}

func (f measuredFile) liveShare() float64 { return float64(f.live) / float64(f.Bytes) }

// garbage returns the garbage that is worth collecting.
func (f measuredFile) garbage() int64 {
	if dead := f.Bytes - f.live; dead >= f.Bytes/fileGarbageShare {
		return dead
	}
	return 0
}

// measure returns the value files, and renews the sample of the chunks. Chunks that are flushed meanwhile may count as live bytes
// beyond the size of their file.
func (c *valueCollector) measure() (files []measuredFile, err error) {
	var sample keySample
	listed := c.beginCount(&sample)
	live, lengths := map[uint64]int64{}, map[uint64]int64{}
	for _, f := range listed {
		lengths[f.ID] = f.Bytes
	}
	err = c.scan(func(_ view, key []byte, p history.Pointer) (cost int64, err error) {
		live[p.File()] += p.Bytes()
		if p.Offset() < lengths[p.File()] { // A flush has counted any later chunk.
			c.count(&sample, key, p.Bytes())
		}
		return 0, nil
	}, nil)
	if err != nil {
		return nil, err
	}
	c.endCount()
	for _, f := range listed {
		files = append(files, measuredFile{f, live[f.ID]})
	}
	return files, nil
}

// beginCount makes flushes count their chunks in a new sample too, and returns the files with the earlier chunks.
func (c *valueCollector) beginCount(sample *keySample) []history.ValueFile {
	c.buffer.writing.lock()
	defer c.buffer.writing.unlock()
	c.sizes.clear()
	c.nextSample = sample
	set, _ := c.history.Current()
	defer set.Release()
	return set.ValueFiles()
}

// endCount replaces the sample by the new one.
func (c *valueCollector) endCount() {
	c.buffer.writing.lock()
	defer c.buffer.writing.unlock()
	c.sample.replace(c.nextSample)
	c.nextSample = nil
}

// pick returns the files to free, and the garbage in the others. It takes those without a live chunk, which need no room, and
// then the emptiest ones.
func (c *valueCollector) pick(files []measuredFile) (picked []history.ValueFile, left int64) {
	left = c.garbage
	smallBytes, smallFiles := c.fileBytesMin()/4, 0
	for _, f := range files {
		if f.Bytes < smallBytes {
			smallFiles++
		}
	}
	slices.SortStableFunc(files, func(a, b measuredFile) int { return cmp.Compare(a.liveShare(), b.liveShare()) })
	tolerated, movedMax := c.garbageMax()/2, c.fileBytes()
	if share := c.bytes() / movedShare; c.history.HasSpareRoom(share) {
		movedMax = max(movedMax, share)
	}
	var moved int64
	for _, f := range files {
		frees := f.garbage() > 0 && left > tolerated
		joins := f.Bytes < smallBytes && smallFiles >= smallFilesMax
		wanted := (frees || joins) && moved < movedMax
		if f.live > 0 && (!wanted || !c.history.HasRoom(moved+f.live)) {
			continue
		}
		picked = append(picked, f.ValueFile)
		moved += f.live
		left -= f.garbage()
	}
	return picked, left
}

// free moves the live chunks out of some files, and removes the files.
func (c *valueCollector) free(files []history.ValueFile) error {
	ids := map[uint64]bool{}
	c.buffer.writing.lock()
	for _, f := range files {
		c.flushed.Seal(f.ID)
		c.moved.Seal(f.ID)
		ids[f.ID] = true
	}
	c.buffer.writing.unlock()
	var page []movedChunk
	read := func(v view, key []byte, p history.Pointer) (cost int64, err error) {
		if !ids[p.File()] {
			return 0, nil
		}
		value, err := c.resolve(v, key, p)
		page = append(page, movedChunk{bytes.Clone(key), bytes.Clone(p), value})
		return p.Bytes(), err
	}
	err := c.scan(read, func() error {
		defer func() { page = nil }()
		return c.move(page)
	})
	if err != nil {
		return err
	}
	return c.history.compactor.RemoveValueFiles(files)
}

// movedChunk is a chunk with the pointer under which a scan has found it.
type movedChunk struct{ key, pointer, value []byte }

// move writes chunks to another file, and replaces those pointers that no flush has changed since the scan. That changes
// no value, so it need not pass the write buffer.
func (c *valueCollector) move(chunks []movedChunk) error {
	if len(chunks) == 0 {
		return nil
	}
	var values [][]byte
	var size int64
	for _, chunk := range chunks {
		values = append(values, chunk.value)
		size += int64(len(chunk.value))
	}
	release, ok := c.history.Claim(size)
	if !ok {
		return errNoRoom
	}
	pointers, writes, err := c.append(c.moved, values)
	release()
	if lacksSpace(err) {
		return errNoRoom
	}
	if err != nil {
		return err
	}
	c.buffer.writing.lock()
	defer c.buffer.writing.unlock()
	v := c.buffer.newView()
	defer c.releaseView(v)
	for i, chunk := range chunks {
		now, _, err := c.getBase(v.base, chunk.key)
		if err != nil {
			return err
		}
		if bytes.Equal(now, chunk.pointer) {
			writes = append(writes, newRunEntry(&write{key: chunk.key, value: pointers[i]}))
		}
	}
	if err := c.writeAll(writes); err != nil { // The file's record comes first.
		return err
	}
	return c.buffer.renewBase()
}

// pointerFunc is the callback of scan. It returns the bytes that it has read. Its arguments are valid only during the call.
type pointerFunc = func(v view, key []byte, p history.Pointer) (cost int64, err error)

// scan calls fn for the pointers in Badger, a page at a time, and afterPage after each page unless that is nil. It keeps to
// pacedRate, but does not count what fn reads while the space is needed urgently.
func (c *valueCollector) scan(fn pointerFunc, afterPage func() error) error {
	for from := chunkPrefix; from != nil; {
		page, err := c.scanPage(from, fn)
		if err == nil && afterPage != nil {
			err = afterPage()
		}
		if err != nil {
			return err
		}
		from = page.next
		cost := page.scanned
		if page.read > 0 && c.garbage < c.bytes()/2 && c.history.HasSpareRoom(0) {
			cost += page.read
		}
		if !c.pause(pacedTime(cost)) {
			return cmp.Or(c.fatal.check(), ErrClosed)
		}
	}
	return nil
}

// scannedPage is the result of scanPage.
type scannedPage struct {
	// next is the first key of the next page, or nil at the end.
	next []byte
	// scanned is the cost of the rows, and read that of the callback.
	scanned, read int64
}

func (c *valueCollector) scanPage(from []byte, fn pointerFunc) (page scannedPage, failed error) {
	v := c.buffer.newView()
	defer c.releaseView(v)
	err := c.walkStored(v.base, from, PrefixEnd(nil, chunkPrefix), func(row storedRow) bool {
		if page.scanned+page.read >= pageBytes {
			page.next = bytes.Clone(row.key)
			return false
		}
		page.scanned += int64(len(row.key) + len(row.value) + scannedRowBytes)
		if !isPointer(row.key, row.value) {
			return true
		}
		var cost int64
		cost, failed = fn(v, row.key, row.value)
		page.read += cost
		return failed == nil
	})
	return page, cmp.Or(err, failed)
}

package history

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"syscall"
)

const (
	// mergeRuns adjacent runs of one level are merged into one run of the next level. If the size
	// limit of a run allows fewer, mergeRunsMin are enough.
	mergeRuns    = 16
	mergeRunsMin = 4
	// A merged run holds at most 1/runShare of the history, so that its rows expire close together. A
	// compaction replaces at most runFilesMax files, so that the change of the catalog fits in one commit.
	runShare    = 8
	runFilesMax = 400
	// Files are rewritten while hidden rows take 1/garbageShare of the history. In a steady state the
	// files expire whole before that. A disk without spare room tolerates only 1/lowDiskGarbageShare.
	garbageShare        = 4
	lowDiskGarbageShare = 16
	// A merge of at most 1/smallMergeShare of the file size needs no spare room. Every checkpoint adds a
	// file, also on a nearly full disk, and a process can map only so many.
	smallMergeShare = 4
	// For the same reason, a file grows to 1/fileShare of the history.
	fileShare = 32
)

// Store is what a Compactor needs from the store.
type Store interface {
	// Current returns the committed files and floors. The caller must release the set.
	Current() (*Set, Floors)
	// Commit applies a change durably.
	Commit(Change) error
	// HasRoom reports whether the disk can take a file without delaying other work.
	HasRoom(bytes int64) bool
	// HasSpareRoom is HasRoom for files that free no space.
	HasSpareRoom(bytes int64) bool
	// Claim is HasRoom, but keeps other work from taking the room until the caller calls release.
	Claim(bytes int64) (release func(), ok bool)
	// Err returns an error once the store is closing or has failed.
	Err() error
}

// Compactor deletes hidden rows and merges runs. Only one goroutine may call Compact.
type Compactor struct {
	store        Store
	dir          *Dir
	fileBytes    int64
	fileBytesMax int64
	deleted      atomic.Uint64
}

// NewCompactor returns a compactor that writes files of about fileBytes, and in a large history of up
// to fileBytesMax.
func NewCompactor(store Store, dir *Dir, fileBytes, fileBytesMax int64) *Compactor {
	return &Compactor{store: store, dir: dir, fileBytes: fileBytes, fileBytesMax: fileBytesMax}
}

// Deleted returns the number of rows that the compactor has deleted.
func (c *Compactor) Deleted() uint64 { return c.deleted.Load() }

// errNoRoom ends a compaction that the disk has no room for. It has changed nothing.
var errNoRoom = errors.New("no room for a history file")

// Compact does the most urgent work. It returns false if there is none that the disk has room for.
func (c *Compactor) Compact() (worked bool, err error) { return c.compactBelow(math.MaxUint64) }

// compactBelow is Compact for the runs below a level.
func (c *Compactor) compactBelow(below uint64) (worked bool, err error) {
	set, floors := c.store.Current()
	defer set.Release()
	change, err := c.compact(set, floors, below)
	if errors.Is(err, errNoRoom) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return false, c.store.Err()
	}
	if err != nil || change.Empty() {
		return false, err
	}
	return true, c.commit(change)
}

func (c *Compactor) compact(set *Set, floors Floors, below uint64) (Change, error) {
	g, err := findGarbage(set, floors, below)
	if err != nil || len(g.dead) > 0 {
		return Change{removed: g.dead}, err
	}
	if g.worst != nil && c.exceedsShare(g.bytes, set.bytes) && c.store.HasRoom(g.worst.bytes()) {
		r := newRun([]*file{g.worst})
		return c.rewrite([]*run{r}, floors, r.level)
	}
	runs := c.pickMerge(set, below)
	if len(runs) == 0 {
		return Change{}, nil
	}
	return c.rewrite(runs, floors, runs[0].level+1)
}

// exceedsShare reports whether hidden rows take enough of the history for a rewrite.
func (c *Compactor) exceedsShare(hidden, total int64) bool {
	return hidden >= total/garbageShare || hidden >= total/lowDiskGarbageShare && !c.store.HasSpareRoom(0)
}

// pickMerge returns the oldest runs below a level that should be merged and that the disk has room for.
// The store reads its directory to measure the room, so after a refusal only much smaller merges ask again.
func (c *Compactor) pickMerge(set *Set, below uint64) []*run {
	limit, small := max(set.bytes/runShare, c.fileBytes), c.fileBytes/smallMergeShare
	askBelow := int64(math.MaxInt64)
	for i := range set.runs {
		runs, bytes := mergeable(set.runs[i:], limit)
		switch {
		case len(runs) == 0 || runs[0].level >= below || bytes >= askBelow:
		case bytes > small && !c.store.HasSpareRoom(bytes):
			askBelow = max(bytes/2, small+1)
		case bytes <= small && !c.store.HasRoom(bytes):
			askBelow = bytes / 2
		default:
			return runs
		}
	}
	return nil
}

// garbage describes the hidden rows of a set.
type garbage struct {
	// dead holds files without a visible row, and at most runFilesMax.
	dead []*file
	// bytes estimates the hidden rows, and worst is the file with the most of them.
	bytes int64
	worst *file
}

// findGarbage examines the files below a level.
func findGarbage(set *Set, floors Floors, below uint64) (g garbage, err error) {
	var worstBytes int64
	for _, f := range set.files {
		if f.level >= below || len(g.dead) == runFilesMax {
			continue
		}
		hidden := 0
		for _, row := range f.samples {
			if floors.hidesIn(f.runID, row.key, row.replaced) {
				hidden++
			}
		}
		bytes := int64(hidden) * f.sampleBytes()
		g.bytes += bytes
		if bytes > worstBytes {
			g.worst, worstBytes = f, bytes
		}
		if hidden < len(f.samples) {
			continue
		}
		dead, err := isDead(f, floors)
		if err != nil {
			return garbage{}, err
		}
		if dead {
			g.dead = append(g.dead, f)
		}
	}
	return g, nil
}

// isDead reports whether all rows of a file are hidden. If the floors have passed the file, that takes
// a few seeks.
func isDead(f *file, floors Floors) (bool, error) {
	it := newIterator([]*run{newRun([]*file{f})}, floors, nil, nil, false)
	defer it.Close()
	key, _, err := it.Peek()
	return key == nil, err
}

// mergeable returns the first of some runs and their size, if they should be merged. limit bounds
// that size.
func mergeable(runs []*run, limit int64) (inputs []*run, bytes int64) {
	files := 0
	for i, r := range runs {
		files += len(r.files)
		full := bytes+r.bytes > limit || files > runFilesMax
		switch {
		case r.level != runs[0].level, full && i < mergeRunsMin:
			return nil, 0
		case full:
			return runs[:i], bytes
		}
		bytes += r.bytes
		if i+1 == mergeRuns {
			return runs[:mergeRuns], bytes
		}
	}
	return nil, 0
}

// rewrite writes the visible rows of some runs as files of the newest one. A Clear that is committed
// meanwhile covers that run, and so the new files.
func (c *Compactor) rewrite(runs []*run, floors Floors, level uint64) (change Change, err error) {
	var bytes int64
	for _, r := range runs {
		change.removed = append(change.removed, r.files...)
		bytes += r.bytes
	}
	size := min(bytes+bytes/4, c.outputBytes())
	it := newIterator(runs, floors, nil, nil, false)
	defer it.Close()
	for {
		f, err := c.writeFile(it, runs[len(runs)-1].id, level, size)
		if err == nil && f == nil {
			return change, nil
		}
		if err == nil {
			change.added = append(change.added, f)
			_, err = c.compactBelow(runs[0].level) // Lower levels must not pile up during a long merge.
		}
		if err != nil {
			return Change{}, errors.Join(err, c.discard(change.added))
		}
	}
}

// outputBytes returns the size at which a new file is full.
func (c *Compactor) outputBytes() int64 {
	set, _ := c.store.Current()
	defer set.Release()
	return max(c.fileBytes, min(set.bytes/fileShare, c.fileBytesMax))
}

// writeFile writes the next rows of an iterator to a file of at most about size bytes. It returns nil if there are none.
func (c *Compactor) writeFile(it *Iterator, runID, level uint64, size int64) (*file, error) {
	key, value, err := it.Peek()
	if key == nil {
		return nil, cmp.Or(err, c.store.Err())
	}
	b := c.dir.newBuilder(runID, level, size)
	for key != nil && !b.full() {
		b.add(key, value)
		it.Next()
		key, value, err = it.Peek()
	}
	if err == nil {
		err = c.store.Err()
	}
	if err != nil {
		b.discard()
		return nil, err
	}
	content := b.finish()
	release, ok := c.store.Claim(int64(len(content)))
	if !ok {
		return nil, errNoRoom
	}
	defer release()
	return c.dir.create(c.dir.lastID.Add(1), b.info, content)
}

// discard removes files that were never in the catalog.
func (c *Compactor) discard(files []*file) (err error) {
	for _, f := range files {
		c.dir.release(f)
		err = errors.Join(err, c.dir.remove(f.name()))
	}
	return err
}

// commit makes a change durable and then removes the files that it replaces.
func (c *Compactor) commit(change Change) error {
	if err := c.store.Commit(change); err != nil {
		return err
	}
	var rows uint64
	for _, f := range change.removed {
		if err := c.dir.remove(f.name()); err != nil {
			return err
		}
		rows += f.rows
	}
	for _, f := range change.added {
		rows -= f.rows
	}
	c.deleted.Add(rows)
	for _, f := range change.freed {
		if err := c.dir.remove(f.name()); err != nil {
			return err
		}
	}
	return nil
}

// RemoveValueFiles durably removes sealed value files to which no pointer leads. It may run beside Compact.
func (c *Compactor) RemoveValueFiles(files []ValueFile) error {
	for part := range slices.Chunk(files, runFilesMax) {
		if err := c.commit(Change{freed: part}); err != nil {
			return err
		}
	}
	return nil
}

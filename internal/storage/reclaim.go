package storage

import (
	"slices"
	"sync"
	"time"

	badger "github.com/dgraph-io/badger/v4"
)

// Deleting a key writes a marker, and the space of both is free only when compaction has carried the marker down to where the key
// is. Badger compacts a level when it is too large, and markers are small: of values of 1 KiB, markers for all of them take no
// more than the level above may have, so that everything can be deleted and nothing gets free. Who has deleted much therefore
// calls Reclaim, which carries all levels down to the last one.

// reclaiming is the one reclaim that may be under way, or an ingestion in its place: both stop Badger's compactions, and start them again.
type reclaiming struct {
	mu    sync.Mutex
	done  chan struct{} // closed at its end; nil: there was none
	ended bool          // none begins any more
}

// reclaimCloseWait is how long Close waits for a reclaim, which Badger can't be told to stop.
const reclaimCloseWait = 2 * time.Second

// Reclaim begins to give the space of deleted keys back to the disk, in the background. It rewrites most of the store once. It is
// false, and nothing was begun, while one or an ingestion is under way, and when the store closes.
func (s *Store) Reclaim() bool {
	if s.faults.check() != nil {
		return false
	}
	done, ok := s.reclaiming.begin()
	if ok {
		go s.flatten(done)
	}
	return ok
}

// begin tells whether the caller is the one, who then closes done at his end.
func (r *reclaiming) begin() (done chan struct{}, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return nil, false
	}
	if r.done != nil {
		select {
		case <-r.done:
		default:
			return nil, false
		}
	}
	r.done = make(chan struct{})
	return r.done, true
}

func (s *Store) flatten(done chan struct{}) {
	defer close(done)
	var err error
	defer s.recoverPanic(nil, &err)
	before, _ := s.Size()
	if err = s.turnMemtables(); err == nil {
		err = s.db.Flatten(1)
	}
	if err != nil {
		// There was nothing to compact, a compaction was in the way, or the store closes. Nothing is lost but time.
		s.faults.log.Debug().Err(err).Msg("the store's space was not reclaimed to the end")
	}
	after, _ := s.Size()
	s.faults.log.Info().Int64("before_bytes", before).Int64("after_bytes", after).Msg("the space of deleted keys was reclaimed")
}

// endReclaim lets none begin any more, and waits for the one under way. It is false when that takes too long: Badger must not be
// closed then.
func (s *Store) endReclaim() bool {
	r := &s.reclaiming
	r.mu.Lock()
	r.ended = true
	done := r.done
	r.mu.Unlock()
	if done == nil {
		return true
	}
	late := time.NewTimer(reclaimCloseWait)
	defer late.Stop()
	select {
	case <-done:
		return true
	case <-late.C:
		return false
	}
}

// fillKey is what a memtable is filled up with. It is there for moments only.
var fillKey = []byte{byte(KindFormat), 2}

// turnMemtables makes tables of all that is in memory, and such that they will be carried down: Badger takes tables that are all on the first
// level for flat, unless there are so many that they are due.
func (s *Store) turnMemtables() error {
	for {
		if err := s.turnMemtable(); err != nil {
			return err
		}
		levels := s.db.Levels()
		below := slices.ContainsFunc(levels[1:], func(l badger.LevelInfo) bool { return l.NumTables > 0 })
		if first := levels[0].NumTables; first == 0 || below || first > s.db.Opts().NumLevelZeroTables {
			return nil
		}
	}
}

// turnMemtable fills up the memtable, so that Badger makes a table of it and takes another: few markers in it may stand for much.
// Badger has no call for that.
func (s *Store) turnMemtable() error {
	if err := s.flush(); err != nil {
		return err
	}
	full, err := s.newestMem()
	if err != nil {
		return err
	}
	for now := full; now == full; {
		if err := s.writeFill(&write{key: fillKey, value: make([]byte, s.limits.valueBytes)}); err != nil {
			return err
		}
		if now, err = s.newestMem(); err != nil {
			return err
		}
	}
	if err := s.writeFill(&write{key: fillKey, deleted: true}); err != nil {
		return err
	}
	// Badger keeps what a reader may still see, and the base began before all of this was written.
	if err := s.renewBase(nil); err != nil {
		return err
	}
	return s.awaitTable(full)
}

// writeFill writes to Badger at once, unless the store closes.
func (s *Store) writeFill(w *write) error {
	if err := s.admit(s.writes); err != nil {
		return err
	}
	defer s.writes.end()
	if err := s.writeThrough(run{place(w)}); err != nil {
		return s.faults.raise(err)
	}
	return nil
}

func (s *Store) newestMem() (id int, err error) {
	mems, _, err := listFiles(s.dir)
	for _, m := range mems {
		id = max(id, int(m.id))
	}
	return id, err
}

// awaitTable waits until a memtable has become a table, whose file goes then; not for ever, as a reader may hold on to it.
func (s *Store) awaitTable(id int) error {
	for range memtableLooks {
		mems, _, err := listFiles(s.dir)
		if err != nil || !slices.ContainsFunc(mems, func(m memFile) bool { return int(m.id) == id }) {
			return err
		}
		if err := s.pause(); err != nil {
			return err
		}
	}
	return nil
}

// pause is between two looks at a memtable. An error says that the store has ended.
func (s *Store) pause() error {
	again := time.NewTimer(memtableInterval)
	defer again.Stop()
	select {
	case <-again.C:
		return s.faults.check()
	case <-s.ended:
		return ErrClosed
	}
}

const (
	memtableInterval = 50 * time.Millisecond
	memtableLooks    = 200
)

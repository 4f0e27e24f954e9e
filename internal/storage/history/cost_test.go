package history

import "testing"

// Checkpoints add tiny files on a nearly full disk too. They must not pile up, also behind runs that
// are too large to merge.
func TestTinyFilesAreMergedOnLowDisk(t *testing.T) {
	const large = 3 * mergeRuns
	s := newTestStore(t)
	s.lowDisk, s.compactor.fileBytes = true, 128<<10
	s.fill(large)
	s.compact()
	if len(s.set.runs) != large || s.refusals != 1 {
		t.Errorf("%d of %d large runs are left, and the room was measured %d times", len(s.set.runs), large, s.refusals)
	}
	for range 4 * mergeRuns {
		s.flush(s.replace(1))
		s.compact()
	}
	s.checkAll()
	if s.filesOnDisk() > large+mergeRuns {
		t.Errorf("%d files exist", s.filesOnDisk())
	}
}

// The rows of a removed replica are not worth a rewrite, unless the disk is nearly full.
func TestLowDiskReclaimsClearedRange(t *testing.T) {
	s := newTestStore(t)
	s.fill(3)
	s.edit(0, 1, Edit{Clear: true})
	for _, low := range []bool{false, true} {
		s.lowDisk = low
		s.compact()
		s.checkAll()
		if deleted := s.compactor.Deleted(); (deleted > 0) != low {
			t.Errorf("low disk %t: %d rows were deleted", low, deleted)
		}
	}
}

// After a snapshot has replaced a range, a read of one name does not step over its cleared versions.
func TestClearedRunsStayUnread(t *testing.T) {
	s := newTestStore(t)
	s.fill(5)
	s.edit(0, 1, Edit{Clear: true})
	s.fill(1)
	name := testName(0)
	for _, reverse := range []bool{false, true} {
		it := s.set.NewIterator(s.floors, name, afterName(name), reverse)
		rows, err := readSome(it, 9)
		if len(rows) != 1 || err != nil {
			t.Errorf("reverse %t: read %d rows: %v", reverse, len(rows), err)
		}
		for i, c := range it.kept[:5] {
			if c != nil {
				t.Errorf("reverse %t: the cleared run %d was read", reverse, i)
			}
		}
		it.Close()
	}
}

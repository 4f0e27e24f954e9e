package fsm

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// A replica's data is compared with State.Live before a snapshot, a backup or a recovery copies it. The
// store fails a read of a damaged table, so this second check is for a replica that has lost records in
// another way, for example through an incomplete snapshot from an earlier release.

// ErrMiscounted reports that a replica's data disagrees with its counters.
var ErrMiscounted = fmt.Errorf("%w: the data disagrees with the partition's counters", mvcc.ErrDamaged)

// countedSpaces are the spaces that are compared, with the names of their records.
var countedSpaces = [...]struct {
	space op.Space
	noun  string
}{{op.SpaceKey, "keys"}, {op.SpaceLock, "locks"}, {op.SpaceSeq, "sequences"}}

// liveTally counts records as State.Live does.
type liveTally [spaces]int64

// add counts a stored pair if it is a live current record.
func (t *liveTally) add(key, value []byte) {
	if len(key) > 1 && isCurrent(key) && int(key[1]) < spaces && mvcc.IsLive(value) {
		t[key[1]]++
	}
}

// hasExactCounters reports whether Live must agree with the data. Before cluster version 3 it may include
// legacy names, which scans omit.
func (s *State) hasExactCounters() bool { return !s.Uncounted && !s.Empty && s.Version >= op.V3 }

// compare returns ErrMiscounted if the tally of all of a partition's records differs from its counters.
func (t *liveTally) compare(s *State) error {
	if !s.hasExactCounters() {
		return nil
	}
	for _, c := range countedSpaces {
		if t[c.space] != s.Live[c.space] {
			return fmt.Errorf("%w: found %d %s instead of %d", ErrMiscounted, t[c.space], c.noun, s.Live[c.space])
		}
	}
	return nil
}

// CheckCounts scans a replica in a storage snapshot, and returns ErrMiscounted if its keys, locks or
// sequences differ from its counters.
func CheckCounts(r mvcc.Reader, id uint32) error {
	s, found, err := LoadState(r, id)
	if err != nil || !found || !s.hasExactCounters() {
		return err
	}
	var t liveTally
	for _, c := range countedSpaces {
		t[c.space], err = mvcc.CountCurrent(r, c.space, s.From, s.To)
		if err != nil {
			return err
		}
	}
	return t.compare(&s)
}

// CheckSnapshot returns the State of a snapshot stream, or ErrMiscounted if the stream's records differ
// from its counters. It reads only the header if the records were compared before: by Ingest, or by the
// sender, which does so from cluster version 4 on.
func CheckSnapshot(r io.Reader) (State, error) {
	in := newStreamReader(r)
	s, err := in.header()
	if err != nil || in.ingested || s.Version >= op.V4 {
		return s, err
	}
	for key, _ := in.pair(); len(key) > 0; {
		key, _ = in.pair()
	}
	if err := in.end(); err != nil {
		return s, err
	}
	return s, in.live.compare(&s)
}

// miscountedCopy explains why a partition was not copied.
func miscountedCopy(id uint32, err error) error {
	return fmt.Errorf("partition %d: %w; run PARTITION CHECK %d, and see \"A partition has lost records\" in the runbook", id, err, id)
}

// exportCheck runs CheckCounts once for each backup, before the replica's first page. A scan may outlast
// the request that started it, and the retry then finds its result.
type exportCheck struct {
	mu sync.Mutex
	// passed is the timestamp of the latest backup whose check has passed.
	passed op.Timestamp
}

// checkExport returns an error if o is part of a backup and the replica has lost records.
func (m *Machine) checkExport(r mvcc.Reader, at op.Timestamp, o op.Op) error {
	if kind := o.Kind(); kind != op.KindExport && kind != op.KindExportVersions || at == mvcc.Latest {
		return nil
	}
	c := &m.exports
	c.mu.Lock()
	defer c.mu.Unlock()
	if at <= c.passed {
		return nil
	}
	err := CheckCounts(r, m.id)
	switch {
	case err == nil:
		c.passed = at
	case errors.Is(err, ErrMiscounted):
		err = miscountedCopy(m.id, err)
	}
	return err
}

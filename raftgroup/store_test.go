package raftgroup

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/testutil/disktest"
)

// newStore returns a closed store with a snapshot of term 3 at an index, or none for 0, and with entries.
func newStore(t *testing.T, snapshot uint64, log ...*raft.Log) *store {
	t.Helper()
	b, l := newMemoryLog()
	s := &store{log: l, votes: &voteStore{keys: b, unstable: &l.unstable}, cfg: &GroupConfig{Dir: disktest.Dir(t), Machine: &memoryMachine{}}}
	err := b.StoreLogs(log)
	if snapshot > 0 {
		m := snapshotMeta{index: snapshot, term: 3, configuration: testConfiguration()}
		err = errors.Join(err, os.WriteFile(filepath.Join(s.cfg.Dir, metaFileName), m.encode(), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func openStore(t *testing.T, snapshot uint64, log ...*raft.Log) *store {
	t.Helper()
	s := newStore(t, snapshot, log...)
	if err := s.open(); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestLogMustReachTheAppliedIndex(t *testing.T) {
	for name, tc := range map[string]struct {
		log              []*raft.Log
		durable, applied uint64
		want             error
	}{
		"all entries applied":         {log: entries(6, 7), applied: 7},
		"outdated log":                {log: entries(6, 7), applied: 8, want: ErrLostState},
		"outdated empty log":          {applied: 6, want: ErrLostState},
		"snapshot ahead of its index": {log: entries(6, 7), durable: 9, applied: 9},
	} {
		s := newStore(t, 0, tc.log...)
		m := snapshotMeta{index: 5, term: 3, durable: tc.durable, configuration: testConfiguration()}
		if err := os.WriteFile(filepath.Join(s.cfg.Dir, metaFileName), m.encode(), 0o600); err != nil {
			t.Fatal(err)
		}
		s.cfg.Machine = &memoryMachine{state: machineState{Index: tc.applied}}
		if err := s.open(); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
	}
}

// The log must continue the snapshot without a gap.
func TestLogMustMeetTheSnapshot(t *testing.T) {
	for _, tc := range []struct {
		first, last uint64
		want        error
	}{{6, 7, nil}, {7, 8, ErrLostState}, {2, 5, nil}, {2, 4, ErrLostState}} {
		if err := newStore(t, 5, entries(tc.first, tc.last)...).open(); !errors.Is(err, tc.want) {
			t.Errorf("%+v with a snapshot at 5: %v", tc, err)
		}
	}
}

// A replica that has a term, an entry or a snapshot has been a member, and must not start the group again.
func TestOnlyANewReplicaBootstraps(t *testing.T) {
	withTerm := newStore(t, 0)
	if err := withTerm.votes.raiseTerm(4); err != nil {
		t.Fatal(err)
	}
	for s, want := range map[*store]logPosition{newStore(t, 0): {1, 1}, withTerm: {}, newStore(t, 0, entries(1, 1)...): {3, 1}, newStore(t, 5): {3, 5}} {
		s.cfg.Bootstrap = []Peer{{ID: "a", Addr: "a", Voter: true}}
		if err := s.open(); err != nil || s.lastPosition() != want {
			t.Errorf("the log ends at %v, want %v: %v", s.lastPosition(), want, err)
		}
	}
}

// The end of a dropped log is kept unless the snapshot proves that it was never committed.
func TestDiscardedLogIsRecorded(t *testing.T) {
	for _, tc := range []struct{ snapshot, want logPosition }{
		{logPosition{3, 2}, logPosition{3, 8}},
		{logPosition{3, 6}, logPosition{3, 8}},
		{logPosition{4, 6}, logPosition{}},
		{logPosition{3, 8}, logPosition{}},
	} {
		s := openStore(t, 4, entries(5, 8)...)
		err := s.recordDiscardedLog(&snapshotMeta{term: tc.snapshot.term, index: tc.snapshot.index})
		if stored, _ := loadDiscardedEnd(s.votes); err != nil || stored != tc.want || *s.discardedEnd.Load() != tc.want {
			t.Errorf("%+v: recorded %v: %v", tc, stored, err)
		}
	}
}

// Destroy keeps the most up-to-date position that any replica here has reached.
func TestDestroyKeepsTheLongestEnd(t *testing.T) {
	for _, tc := range []struct {
		s            *store
		before, want logPosition
	}{
		{newStore(t, 0), logPosition{}, logPosition{}},
		{newStore(t, 5), logPosition{2, 9}, logPosition{3, 5}},
		{newStore(t, 5, entries(6, 7)...), logPosition{3, 6}, logPosition{3, 7}},
		{newStore(t, 5, entries(6, 7)...), logPosition{4, 1}, logPosition{4, 1}},
	} {
		log := boundedDeleter{tc.s.votes.keys}
		_, err := saveDiscardedEnd(log, tc.before)
		err = errors.Join(err, Destroy(log, tc.s.cfg.Dir))
		if got, _ := loadDiscardedEnd(log); err != nil || got != tc.want {
			t.Errorf("after %v, the end is %v, want %v: %v", tc.before, got, tc.want, err)
		}
	}
}

// boundedDeleter limits a deletion to the stored entries, because raft.InmemStore visits every index.
type boundedDeleter struct{ LogStore }

func (b boundedDeleter) DeleteRange(low, high uint64) error {
	last, _ := b.LastIndex()
	return b.LogStore.DeleteRange(low, min(high, last))
}

func TestUnreadableDiscardedEndIsAnError(t *testing.T) {
	b, _ := newMemoryLog()
	_ = b.Set([]byte(keyDiscardedEnd), make([]byte, 17))
	if _, err := loadDiscardedEnd(b); !errors.Is(err, ErrCorrupt) {
		t.Errorf("with a wrong length: %v", err)
	}
	b.err = errTest
	if _, err := loadDiscardedEnd(b); !errors.Is(err, errTest) {
		t.Errorf("with a failing disk: %v", err)
	}
}

func TestEntriesByType(t *testing.T) {
	s := openStore(t, 1, entries(2, 2)[0], &raft.Log{Index: 3, Type: raft.LogNoop}, configurationEntry(4, 3, "a"), &raft.Log{Index: 5, Type: raft.LogBarrier})
	for index, want := range map[uint64]uint64{1: 1, 2: 2, 3: 2, 4: 4, 5: 4} {
		if got, err := s.lastForMachine(index), s.checkNoConfigChangeAfter(index); got != want || (err == nil) != (index >= 4) {
			t.Errorf("up to %d, the state machine last sees %d, want %d; later membership changes: %v", index, got, want, err)
		}
	}
}

// receive writes a snapshot of term 4 at index 9 to a store, without completing it.
func receive(t *testing.T, s *store) (raft.SnapshotSink, error) {
	t.Helper()
	k, err := s.snapshots.Create(1, 9, 4, testConfiguration(), 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	_, err = k.Write([]byte("state"))
	return k, err
}

// A spool exists only for a complete snapshot, and an ingestion never runs beside an earlier spool.
func TestSpoolIsCompleteOrAbsent(t *testing.T) {
	s, ingested := openStore(t, 0), ""
	s.cfg.Ingest = func(stream io.Reader, spool io.Writer) error {
		b, err := io.ReadAll(io.TeeReader(stream, spool))
		ingested += string(b)
		return err
	}
	expect := func(when, wantIngested string, files int) {
		t.Helper()
		if found, _ := os.ReadDir(s.cfg.Dir); len(found) != files || ingested != wantIngested {
			t.Errorf("%s: the files are %v, and %q was ingested", when, found, ingested)
		}
	}
	k, _ := receive(t, s)
	_ = k.Cancel()
	if _, err := k.Write([]byte("more")); err == nil {
		t.Error("a cancelled snapshot takes more data")
	}
	expect("cancelled", "state", 0)
	for range 2 {
		k, err := receive(t, s)
		if err = errors.Join(err, k.Close()); err != nil {
			t.Fatal(err)
		}
		expect("complete", "statestate", 1)
	}
	s.snapshots.admitSpool = func(uint32, int64) error { return errTest }
	k, err := receive(t, s)
	if _ = k.Cancel(); !errors.Is(err, errTest) {
		t.Errorf("with a full disk: %v", err)
	}
}

func TestTruncatedOrExtendedFilesAreCorrupt(t *testing.T) {
	meta, path := (&snapshotMeta{index: 5, configuration: testConfiguration()}).encode(), filepath.Join(disktest.Dir(t), "file")
	if err := os.WriteFile(path, append(meta, 0), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := readSnapshotMeta(path); !errors.Is(err, ErrCorrupt) {
		t.Errorf("metadata with a trailing byte: %v", err)
	}
	if _, err := openSpool(path); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a spool without a trailer: %v", err)
	}
}

func TestStoredLog(t *testing.T) {
	old := &raft.Log{Index: 4, Term: 2, Type: raft.LogCommand}
	for name, tc := range map[string]struct {
		log      []*raft.Log
		spool    bool
		commands []uint64
		end      logPosition
		members  int
		err      error
	}{
		"empty":                  {end: logPosition{3, 5}, members: 1},
		"before the snapshot":    {log: []*raft.Log{old}, commands: []uint64{4}, end: logPosition{3, 5}, members: 1},
		"after the snapshot":     {log: append(entries(6, 6), configurationEntry(7, 4, "a", "b")), commands: []uint64{6}, end: logPosition{4, 7}, members: 2},
		"gap":                    {log: entries(7, 7), end: logPosition{3, 5}, members: 1, err: ErrLostState},
		"during an installation": {log: entries(6, 6), spool: true, end: logPosition{4, 9}, members: 1},
	} {
		s := newStore(t, 5, tc.log...)
		if tc.spool {
			err := s.open()
			k, writeErr := receive(t, s)
			if err = errors.Join(err, writeErr, k.Close()); err != nil {
				t.Fatal(err)
			}
		}
		stored, err := OpenStoredLog(s.cfg.Dir, s.votes.keys)
		if err != nil {
			t.Fatal(err)
		}
		restored := false
		if err := stored.FinishInstall(func(io.Reader) error { restored = true; return nil }); err != nil || restored != tc.spool {
			t.Errorf("%s: restored: %t, %v", name, restored, err)
		}
		var commands []uint64
		end, err := stored.Scan(func(e Entry) error { commands = append(commands, e.Index); return nil })
		if !errors.Is(err, tc.err) || !slices.Equal(commands, tc.commands) || (logPosition{end.Term, end.Index}) != tc.end || len(end.Members) != tc.members {
			t.Errorf("%s: commands %v, end %+v: %v", name, commands, end, err)
		}
	}
	var data []byte
	s := newStore(t, 0, append(entries(1, 3), configurationEntry(4, 3, "a"))...)
	if err := ScanCommands(s.votes.keys, 1, func(b []byte) error { data = append(data, b...); return nil }); err != nil || !slices.Equal(data, []byte{2, 3}) {
		t.Errorf("the commands after the first are %v: %v", data, err)
	}
}

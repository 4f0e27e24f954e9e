package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/fsync"
)

const (
	metaFileName = "marker"
	spoolName    = "install"
)

// snapshotStore is the snapshot store that Raft is given. It holds one marker and, while a snapshot is being installed, a spool.
type snapshotStore struct {
	dir         string
	machine     StateMachine
	admit       func(io.Reader) error // may be nil
	startIngest func(spool io.Writer) *ingestion
	current     atomic.Pointer[snapshotMeta]

	writing sync.Mutex     // held while the marker is replaced
	streams sync.WaitGroup // goroutines that feed a stream
}

// openSnapshots reads the marker. What was not complete is removed.
func openSnapshots(dir string, machine StateMachine, admit func(io.Reader) error, preload func(io.Writer) *ingestion) (*snapshotStore, error) {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	if err := fsync.Sync(filepath.Dir(dir)); err != nil { // a marker is lost with its directory
		return nil, err
	}
	s := &snapshotStore{dir: dir, machine: machine, admit: admit, startIngest: preload}
	for _, path := range []string{s.metaPath(), s.spoolPath()} {
		if err := remove(path + tmpSuffix); err != nil {
			return nil, err
		}
	}
	m, err := readSnapshotMeta(s.metaPath())
	if m != nil {
		s.current.Store(m)
	}
	return s, err
}

func (s *snapshotStore) metaPath() string  { return filepath.Join(s.dir, metaFileName) }
func (s *snapshotStore) spoolPath() string { return filepath.Join(s.dir, spoolName) }

// index is the marker's, 0 when there is none.
func (s *snapshotStore) index() uint64 {
	if m := s.current.Load(); m != nil {
		return m.index
	}
	return 0
}

// set replaces the marker, never by an older one: a snapshot that was begun before another was installed is late.
func (s *snapshotStore) set(m *snapshotMeta) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if old := s.current.Load(); old != nil && old.index > m.index {
		return fmt.Errorf("%w: the snapshot at index %d is newer than index %d", ErrNothingToCompact, old.index, m.index)
	}
	if err := writeSnapshotMeta(s.metaPath(), m); err != nil {
		return err
	}
	s.current.Store(m)
	return nil
}

// Create begins either a marker (machineSnapshot.Persist) or, when the stream is written to it, a spool.
func (s *snapshotStore) Create(_ raft.SnapshotVersion, index, term uint64, c raft.Configuration, configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	return &sink{snapshots: s, snapMeta: &snapshotMeta{index: index, term: term, configuration: c, configurationIndex: configurationIndex}}, nil
}

// List gives the marker, if there is one.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	m := s.current.Load()
	if m == nil {
		return nil, nil
	}
	return []*raft.SnapshotMeta{m.meta()}, nil
}

// Open gives the state as a stream, which begins to flow when it is read, with the marker of now: that it may be a later one than
// was listed does no harm. A spool is restored from its file, and gives nothing here.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if strings.HasPrefix(id, installPrefix) {
		return &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, ID: id}, io.NopCloser(eof{}), nil
	}
	m := s.current.Load()
	if m == nil {
		return nil, nil, errors.New("no snapshot exists")
	}
	return m.meta(), &stream{snapshots: s}, nil
}

// installPrefix begins the ids of snapshots that were received.
const installPrefix = "install-"

type eof struct{}

func (eof) Read([]byte) (int, error) { return 0, io.EOF }

// stream is the state machine's snapshot, made while it is read, by one goroutine.
type stream struct {
	snapshots *snapshotStore
	pipe      *io.PipeReader
}

func (t *stream) Read(b []byte) (int, error) {
	if t.pipe == nil {
		r, w := io.Pipe()
		t.pipe = r
		t.snapshots.streams.Go(func() { w.CloseWithError(t.produce(w)) })
	}
	return t.pipe.Read(b)
}

func (t *stream) produce(w io.Writer) error {
	_, err := t.snapshots.machine.Snapshot(w)
	return err
}

func (t *stream) Close() error {
	if t.pipe != nil {
		return t.pipe.Close()
	}
	return nil
}

// sink is where Raft writes a snapshot to.
type sink struct {
	snapshots *snapshotStore
	snapMeta  *snapshotMeta
	spool     *spoolWriter
	ingestion *ingestion // nil: the stream goes to the spool as it is
	done      bool
}

func (k *sink) ID() string {
	if k.spool != nil {
		return installPrefix + k.snapMeta.id()
	}
	return k.snapMeta.id()
}

// saveMeta makes a marker of it.
func (k *sink) saveMeta(durable uint64) error {
	k.done = true
	k.snapMeta.durable = durable
	return k.snapshots.set(k.snapMeta)
}

func (k *sink) Write(b []byte) (int, error) {
	if err := k.open(); err != nil {
		return 0, err
	}
	if k.ingestion != nil {
		return k.ingestion.Write(b)
	}
	return k.spool.Write(b)
}

func (k *sink) open() (err error) {
	if k.done {
		return errors.New("snapshot is closed")
	}
	if k.spool != nil {
		return nil
	}
	if k.spool, err = createSpool(k.snapshots.spoolPath(), k.snapMeta); err == nil {
		k.ingestion = k.snapshots.startIngest(k.spool)
	}
	return err
}

func (k *sink) Close() error {
	if k.done {
		return nil
	}
	if err := k.open(); err != nil {
		return err
	}
	k.done = true
	if err := k.ingestion.end(nil); err != nil {
		k.spool.cancel()
		return err
	}
	return k.spool.finish(k.snapshots.admit)
}

func (k *sink) Cancel() error {
	if k.spool != nil && !k.done {
		_ = k.ingestion.end(errStreamCut)
		k.spool.cancel()
	}
	k.done = true
	return nil
}

// ingestion is a stream on its way through GroupConfig.Preload to the spool.
type ingestion struct {
	*io.PipeWriter
	ended chan error
}

// end ends the stream, which is whole unless there is a cause, and waits for Preload. p may be nil.
func (p *ingestion) end(cause error) error {
	if p == nil {
		return nil
	}
	_ = p.CloseWithError(cause)
	return <-p.ended
}

// startIngest begins that, if the replica is blank; else it is nil. Raft asks on its main goroutine, which takes no entries until the stream has ended.
func (s *store) startIngest(spool io.Writer) *ingestion {
	if s.cfg.Preload == nil || !s.blank() {
		return nil
	}
	if _, err := os.Stat(s.snapshots.spoolPath()); !errors.Is(err, fs.ErrNotExist) {
		return nil // one that was left may count on what was preloaded for it
	}
	r, w := io.Pipe()
	p := &ingestion{w, make(chan error, 1)}
	go func() {
		err := catchPanic(func() error { return s.cfg.Preload(r, spool) })
		_ = r.CloseWithError(err)
		p.ended <- err
	}()
	return p
}
